/** Writes the arguments of a Python task as Python. A definition stores references as templates. */

import { writeJson } from "../api/json"

/** A template that only names a value, as `{{ tasks.load.output[0] }}`. */
const REFERENCE = /\{\{\s*([A-Za-z_]\w*(?:\.\w+|\[[^\]{}]*\])*)\s*\}\}/g

/** The result of a task goes by the task's name, and a param by its own. */
const variable = (path: string) => path.replace(/^(?:tasks\.(\w+)\.output\b|params\.(\w+))/, "$1$2")

function stringText(text: string): string {
  // Plain text and references alternate.
  const parts = text.split(REFERENCE)
  if (parts.length === 3 && !parts[0] && !parts[2]) return variable(parts[1] ?? "")
  const hasBraces = parts.some((part, index) => index % 2 === 0 && /[{}]/.test(part))
  if (parts.length === 1 || hasBraces) return JSON.stringify(text)
  const inner = parts.map((part, index) =>
    index % 2 === 0 ? JSON.stringify(part).slice(1, -1) : `{${variable(part)}}`,
  )
  return `f"${inner.join("")}"`
}

export function pythonText(value: unknown): string {
  if (value === null) return "None"
  if (typeof value === "boolean") return value ? "True" : "False"
  if (typeof value === "string") return stringText(value)
  if (Array.isArray(value)) return `[${value.map(pythonText).join(", ")}]`
  if (typeof value !== "object") return writeJson(value)
  const pairs = Object.entries(value).map(
    ([key, each]) => `${stringText(key)}: ${pythonText(each)}`,
  )
  return `{${pairs.join(", ")}}`
}
