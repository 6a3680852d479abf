/** Reads a CSV file, or what `mlflow.log_table` writes, as rows of text. */

import { parseJson, writeJson } from "../api/json"
import type { Table } from "../run/tables"

const SEPARATORS = [",", "\t", ";"]
/** A wider table is shown as text. */
const MAX_COLUMNS = 100

/** Returns null for a quote that is out of place. A last row without its end is left out. */
function readRows(text: string, separator: string, isWhole: boolean): string[][] | null {
  const cell = new RegExp(`(?:"((?:[^"]|"")*)"|([^"${separator}\r\n]*))(${separator}|\r?\n|$)`, "y")
  const rows: string[][] = []
  let row: string[] = []
  for (;;) {
    const at = cell.lastIndex
    const [, quoted, plain = "", end] = cell.exec(text) ?? []
    if (end === undefined) return !isWhole && /^"(?:[^"]|"")*$/.test(text.slice(at)) ? rows : null
    row.push(quoted?.replaceAll('""', '"') ?? plain)
    if (end === separator) continue
    const isBlank = row.length === 1 && row[0] === ""
    if (!isBlank && (end || isWhole)) rows.push(row)
    if (!end) return rows
    row = []
  }
}

function readLoggedTable(text: string): string[][] | null {
  try {
    const { columns, data, ...others } = parseJson(text) as Record<string, unknown[][]>
    if (!columns || !data || Object.keys(others).length > 0) return null
    return [columns, ...data].map((row) =>
      row.map((value) => (typeof value === "string" ? value : writeJson(value))),
    )
  } catch {
    return null
  }
}

/** Returns null unless all rows have the same columns. `isWhole` is false for a file's beginning. */
export function readFileTable(name: string, text: string, isWhole: boolean): Table | null {
  const readings = /\.[ct]sv$/i.test(name)
    ? SEPARATORS.map((separator) => readRows(text, separator, isWhole))
    : [/\.json$/i.test(name) ? readLoggedTable(text) : null]
  const rows = readings.find((rows) => {
    const width = rows?.[0]?.length ?? 0
    return width > 1 && width <= MAX_COLUMNS && rows?.every((row) => row.length === width)
  })
  if (!rows) return null
  return rows.map((row, at) => row.map((text) => ({ text, isHead: at === 0, columns: 1, rows: 1 })))
}
