import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { ModelVersionDetail, Service } from "../api/types"
import { exampleHash, fileHash, fromExample, fromSignature, type Input } from "./example"
import { tensorsOf } from "./present"

const HUGGING_FACE_FILE = "grampus/huggingface.json"
const CHAT_LIBRARY = "transformers[serving]"

function useModelFile<T>(hash: string | null | undefined) {
  return useRead<T>(hash ? address(["model-files", hash]) : null, { isFixed: true })
}

/** The inputs of a service's model, with example values. `inputs` is empty if they aren't known. */
export function useModelInputs({ name, live_model, ready }: Service) {
  const [model = "", version = ""] = live_model.split("@")
  const path = live_model ? address(["models", model, "versions", version]) : null
  const manifest = useRead<ModelVersionDetail>(path, { isFixed: true }).data?.manifest
  const hash = manifest && exampleHash(manifest)
  const example = useModelFile<{ inputs: Input[] }>(hash)
  const described = useModelFile<{ task?: string }>(
    manifest && fileHash(manifest, HUGGING_FACE_FILE),
  )
  // Only a replica knows the inputs of a pickle.
  const isAsked = manifest && !hash && ready > 0
  const asked = useRead<{ inputs: Input[] }>(
    isAsked ? address(["services", name, "example"]) : null,
    { every: false },
  )
  let inputs: Input[] = []
  if (manifest && example.data) inputs = fromExample(example.data.inputs, manifest)
  else if (asked.data?.inputs.length) inputs = asked.data.inputs
  else if (manifest) inputs = fromSignature(tensorsOf(manifest, "inputs"))
  if (manifest?.format === "huggingface") inputs = inputs.map(asHuggingFaceInput)
  // Only a model's authors may read its files, but everyone sees its packages.
  const packages = manifest?.requires as string[] | undefined
  const generates = described.data
    ? described.data.task === "text-generation"
    : packages?.some((each) => each.startsWith(CHAT_LIBRARY))
  return {
    manifest,
    inputs,
    example,
    /** Other files, such as GGUF, are served by the user's own program, which usually chats. */
    mayChat: generates || manifest?.format === "files",
    isLoading: example.isLoading || asked.isLoading || described.isLoading,
  }
}

/** These models take files in every input but `text`, which a sleeping service can't tell us. */
const asHuggingFaceInput = (input: Input): Input =>
  input.name === "text" ? input : { ...input, parameters: { content_type: "base64" } }
