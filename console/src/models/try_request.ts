/** Turns the form that tries a model into a request, and its response into text, without React. */

import { parseJson, writeJson } from "../api/json"
import { readInteger, readNumber } from "../parts/numbers"
import { type Input, isFile, sizeOf } from "./example"

export type FieldKind = "file" | "text" | "number" | "boolean" | "json"

/** The request may have 16 MiB, and base64 makes a file a third larger. */
export const MAX_FILE_BYTES = 11 << 20

export function kindOf(input: Input): FieldKind {
  if (isFile(input)) return "file"
  if (sizeOf(input.shape.slice(1)) !== 1 || input.data.length === 0) return "json"
  if (input.datatype === "BOOL" || typeof input.data[0] === "boolean") return "boolean"
  return input.datatype === "BYTES" || typeof input.data[0] === "string" ? "text" : "number"
}

function nest(values: unknown[], [length = 0, ...inner]: number[]): unknown[] {
  if (inner.length === 0) return values
  const size = sizeOf(inner)
  return Array.from({ length }, (_, at) => nest(values.slice(at * size, (at + 1) * size), inner))
}

/** What a field contains at first: the first row of the example. */
export function initialText(input: Input): string {
  const { data, shape } = input
  const kind = kindOf(input)
  if (kind === "json") return data.length > 0 ? writeJson(nest(data, shape).slice(0, 1)) : ""
  return kind === "file" ? "" : String(data[0] ?? "")
}

function shapeOf(value: unknown): number[] {
  return Array.isArray(value) ? [value.length, ...shapeOf(value[0])] : []
}

function readRows(name: string, text: string): unknown {
  try {
    return parseJson(text)
  } catch {
    throw new Error(`${name} has to be a JSON list with one entry for each row`)
  }
}

/** Many models take a boolean column as 0 and 1. */
function toNumber(name: string, text: string): number | bigint | null {
  if (text === "" || text === "null") return null
  if (text === "true" || text === "false") return Number(text === "true")
  const value = readInteger(text) ?? readNumber(text)
  if (value === null) throw new Error(`${name} has to be a number, such as 0.5`)
  return value
}

/** Returns the input for what a field contains; for a file, that is base64. Throws an Error. */
export function toInput(input: Input, text: string): Input {
  const kind = kindOf(input)
  if (kind === "json") {
    const rows = readRows(input.name, text)
    const data = Array.isArray(rows) ? rows : [rows]
    return { ...input, shape: shapeOf(data), data: data.flat(32) }
  }
  let value: unknown = text
  if (kind === "boolean") value = text === "true"
  if (kind === "number") value = toNumber(input.name, text.trim().toLowerCase())
  return { ...input, shape: input.shape.map(() => 1), data: [value] }
}

function parsed(body: string): Record<string, unknown> | null {
  try {
    const value = parseJson(body)
    return typeof value === "object" ? (value as Record<string, unknown> | null) : null
  } catch {
    return null
  }
}

/** The response with indentation, if it is JSON. */
export function formatted(body: string): string {
  const value = parsed(body)
  return value ? writeJson(value, 2) : body
}

/** The name and value of each output in a response of the Open Inference Protocol. */
export function outputsOf(body: string): [string, string][] {
  const outputs = parsed(body)?.outputs
  if (!Array.isArray(outputs)) return []
  return (outputs as Input[]).map(({ name, shape, data }) => {
    const rows = shape.length > 0 ? nest(data.flat(32), shape) : data
    const value = rows.length === 1 ? rows[0] : rows
    return [name, typeof value === "string" ? value : writeJson(value)]
  })
}

/** The text of a chat completion, or null if the response isn't one. */
export function chatReply(body: string): string | null {
  const choices = parsed(body)?.choices as { message?: { content?: unknown } }[] | undefined
  const content = choices?.[0]?.message?.content
  return typeof content === "string" ? content : null
}
