import { useMutation } from "@tanstack/react-query"
import { address, readFile } from "../api/http"
import { useRead } from "../api/queries"
import type { Result as ResultAnswer } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { bytes } from "../parts/text"
import { saveFile } from "./download"
import { describe, ResultPreview } from "./result_preview"
import { Values } from "./values"

/** The browser holds a download in memory. */
const MAX_DOWNLOAD_BYTES = 256 * 1024 * 1024

const FORMATS = {
  json: ["JSON", "json"],
  pickle: ["a Python object", "pickle"],
  notebook: ["in the notebook", "ipynb"],
  none: ["", ""],
}

/** What a task has returned. A Python object has a preview, and is offered as a file. */
export function Result({ run, task }: { run: string; task: string }) {
  const path = address(["runs", run, "tasks", task, "result"])
  const { data, error } = useRead<ResultAnswer>(path, { every: false })
  const save = useMutation({
    mutationFn: async () => {
      const file = await readFile(path, "application/octet-stream")
      saveFile(`${run}-${task}.${FORMATS[data?.encoding ?? "none"][1]}`, [file], file.type)
    },
  })
  // The notebook has a button of its own, and that of a failed task has no result.
  if (data?.encoding === "notebook" && (data.state !== "SUCCEEDED" || data.value === null)) {
    return null
  }
  const download = data?.encoding !== "notebook" && (
    <button
      type="button"
      className="button"
      disabled={save.isPending}
      onClick={() => save.mutate()}
    >
      {save.isPending ? "Downloading…" : "Download"}
    </button>
  )
  return (
    <div className="inspector-result">
      {data?.inline ? (
        <Values title="Result" values={{ result: data.value }} buttons={download} />
      ) : (
        data &&
        data.encoding !== "none" && (
          <>
            <span className="quiet">
              result: {data.preview ? describe(data.preview) : FORMATS[data.encoding][0]},{" "}
              {bytes(data.size)}
            </span>{" "}
            {data.size <= MAX_DOWNLOAD_BYTES && download}
            {data.preview && <ResultPreview preview={data.preview} />}
          </>
        )
      )}
      <ProblemText error={error ?? save.error} />
    </div>
  )
}
