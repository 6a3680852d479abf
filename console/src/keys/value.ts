/** Values of keys are bytes. Most of them are JSON or text. */

import { parseValue, writeJson } from "../api/json"

export interface Value {
  kind: "JSON" | "text" | "bytes"
  /** As it is shown: JSON with line breaks, bytes in hexadecimal. */
  text: string
  /** The value itself, for editing; null for bytes. */
  raw: string | null
  /** In bytes. */
  size: number
}

const BYTES_A_LINE = 16
/** Control characters, except tab and line breaks, do not occur in text. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
const CONTROL = /[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]/

export function decodeValue(base64: string): Value {
  const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0))
  const size = bytes.length
  const raw = decodeText(bytes)
  if (raw === null) return { kind: "bytes", text: toHex(bytes), raw, size }
  const json = formatJson(raw)
  return json === null
    ? { kind: "text", text: raw, raw, size }
    : { kind: "JSON", text: json, raw, size }
}

export function encodeValue(text: string): string {
  const bytes = new TextEncoder().encode(text)
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""))
}

const LINE_BREAK = /\r\n|\r|\n/g

/**
 * A text field turns every line break into LF. This gives the lines that you didn't touch their own
 * break again, and the others that of the first line.
 */
export function withLineBreaksOf(original: string, edited: string): string {
  const breaks = original.match(LINE_BREAK) ?? []
  const before = original.split(LINE_BREAK)
  const lines = edited.split(LINE_BREAK)
  const added = lines.length - before.length
  const ended = lines.slice(0, -1).map((line, at) => {
    const old = [at, at - added].find((place) => before[place] === line) ?? 0
    return line + (breaks[old] ?? breaks[0] ?? "\n")
  })
  return ended.join("") + lines.at(-1)
}

function decodeText(bytes: Uint8Array): string | null {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes)
    return CONTROL.test(text) ? null : text
  } catch {
    return null
  }
}

/** Returns an object or a list with line breaks; null for anything else. */
function formatJson(text: string): string | null {
  if (!/^\s*[[{]/.test(text)) return null
  try {
    return writeJson(parseValue(text), 2)
  } catch {
    return null
  }
}

function toHex(bytes: Uint8Array): string {
  const lines: string[] = []
  for (let start = 0; start < bytes.length; start += BYTES_A_LINE) {
    const line = Array.from(bytes.subarray(start, start + BYTES_A_LINE))
    lines.push(line.map((byte) => byte.toString(16).padStart(2, "0")).join(" "))
  }
  return lines.join("\n")
}
