/** Builds an example request for a model service, without React. */

import { writeJson } from "../api/json"
import { type Tensor, tensorsOf } from "./present"

/** An input of the Open Inference Protocol. `data` is flat or nested. */
export interface Input {
  name: string
  shape: number[]
  datatype: string
  data: unknown[]
  parameters?: { content_type?: string } | null
}

export const isFile = ({ parameters }: Input): boolean => parameters?.content_type === "base64"

/** Up to this many values are written out. Nobody reads or edits more. */
export const MAX_VALUES = 400

export const sizeOf = (shape: number[]): number => shape.reduce((all, one) => all * one, 1)

export const countValues = (inputs: Input[]): number =>
  inputs.reduce((all, { shape }) => all + sizeOf(shape), 0)

/** The hash of a small file of a version, which has one part, or null. */
export function fileHash(manifest: Record<string, unknown>, wanted: unknown): string | null {
  const files = manifest.files as { path: string; parts: string[] }[]
  return files.find(({ path }) => path === wanted)?.parts[0] ?? null
}

export const exampleHash = (manifest: Record<string, unknown>): string | null =>
  fileHash(manifest, manifest.example)

/** The example of a version. A long one is cut to its first row, if all inputs have rows. */
export function fromExample(given: Input[], manifest: Record<string, unknown>): Input[] {
  const inputs = given.map((each) => ({ ...each, data: each.data.flat(32) }))
  const rows = inputs[0]?.shape[0] ?? 0
  const hasRows =
    inputs.every(({ shape }) => shape[0] === rows) &&
    tensorsOf(manifest, "inputs").every(({ shape }) => (shape[0] ?? -1) < 0)
  if (rows <= 2 || !hasRows) return inputs
  return inputs.map((each) => {
    const shape = [1, ...each.shape.slice(1)]
    return { ...each, shape, data: each.data.slice(0, sizeOf(shape)) }
  })
}

const PLACEHOLDERS: Record<string, unknown> = { BOOL: false, BYTES: "text" }

/** One row of placeholders for a signature. The data is left out if it would be too long. */
export function fromSignature(tensors: Tensor[]): Input[] {
  return tensors.map(({ name, datatype, shape: sizes }) => {
    const shape = sizes.length > 0 ? sizes.map(Math.abs) : [1]
    const size = sizeOf(shape)
    const data = Array(size > MAX_VALUES ? 0 : size).fill(PLACEHOLDERS[datatype] ?? 0)
    return { name, shape, datatype, data }
  })
}

const quoted = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`

/** A `curl` command with the token of the service. `url` is the address of the service. */
export function curl(service: string, url: string, inputs: Input[]): string {
  const address = new URL(`../../v2/models/${service}/infer`, url)
  const lines = [
    `curl ${address.protocol === "https:" ? "--cacert ca.pem " : ""}${quoted(address.href)}`,
    `-H "Authorization: Bearer $(grampus service token ${service})"`,
    ...(inputs.some(isFile)
      ? inputs.map((each) =>
          isFile(each)
            ? `-F ${quoted(`${each.name}=@FILE`)}`
            : `--form-string ${quoted(`${each.name}=${each.data[0]}`)}`,
        )
      : ["-H 'Content-Type: application/json'", `-d ${quoted(writeJson({ inputs }))}`]),
  ]
  return lines.join(" \\\n  ")
}

function literal(value: unknown, datatype: string): string {
  if (value === null) return datatype.startsWith("FP") ? 'float("nan")' : "None"
  if (typeof value === "boolean") return value ? "True" : "False"
  const text = writeJson(value)
  return datatype.startsWith("FP") && /^-?\d+$/.test(text) ? `${text}.0` : text
}

function nested(values: string[], [length, ...inner]: number[]): string {
  if (length === undefined) return values[0] ?? ""
  const size = sizeOf(inner)
  const parts = Array.from({ length }, (_, at) =>
    nested(values.slice(at * size, (at + 1) * size), inner),
  )
  return `[${parts.join(", ")}]`
}

/** A Python program that sends the inputs. Long ones become arrays of zeros. */
export function python(service: string, inputs: Input[]): string {
  const isLong = ({ shape, datatype }: Input) => sizeOf(shape) > MAX_VALUES && datatype !== "BYTES"
  const lines = inputs.map((each) => {
    const { name, shape, datatype, data } = each
    if (isFile(each)) return `    ${writeJson(name)}: [open("FILE", "rb").read()],`
    const values = isLong(each)
      ? `np.zeros(${writeJson(shape)}, "${datatype.toLowerCase().replace("fp", "float")}")`
      : nested(
          data.map((value) => literal(value, datatype)),
          shape,
        )
    return `    ${writeJson(name)}: ${values},`
  })
  return [
    ...(inputs.some(isLong) ? ["import numpy as np"] : []),
    "from grampus import Client",
    "",
    "inputs = {",
    ...lines,
    "}",
    "with Client() as client:",
    `    print(client.models.predict("${service}", inputs))`,
  ].join("\n")
}
