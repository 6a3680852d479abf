/** The inputs and results of a mapped task as the columns of a table. */

import { writeJson } from "../api/json"
import type { Element } from "../api/types"

type Side = "input" | "result"
export type Item = Pick<Element, Side>

export interface Column<T = Item> {
  title: string
  value: (item: T) => unknown
}

const MAX_COLUMNS = 12

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value)

/** One column for each key if all values are objects, else one for the whole value. */
export function columnsOf(items: Item[], side: Side): Column[] {
  const values = items.map((item) => item[side]).filter((value) => value != null)
  const keys = [...new Set(values.filter(isObject).flatMap(Object.keys))]
  if (!values.every(isObject) || keys.length > MAX_COLUMNS) {
    return [{ title: side, value: (item) => item[side] }]
  }
  return keys.map((key) => ({
    title: `${side}.${key}`,
    value: (item) => new Map(Object.entries(item[side] ?? {})).get(key),
  }))
}

export const cellText = (value: unknown): string =>
  value == null ? "" : typeof value === "string" ? value : writeJson(value)

/** Like `cellText`, with six significant digits for a fraction. */
export function roundedText(value: unknown): string {
  if (typeof value !== "number" || Number.isInteger(value)) return cellText(value)
  return String(Number(Math.abs(value) < 1e4 ? value.toPrecision(6) : value.toFixed(2)))
}

/** As `lr=0.1 seed=2` for an object. */
export function shortText(value: unknown): string {
  if (!isObject(value)) return roundedText(value)
  return Object.entries(value)
    .map(([name, field]) => `${name}=${field === null ? "null" : roundedText(field)}`)
    .join(" ")
}

/** As `lr=0.1 seed=2 → 0.93`. A result has its arrow even if the input isn't known. */
export const describeItem = ({ input, result }: Item): string =>
  [shortText(input), shortText(result) && `→ ${shortText(result)}`].filter(Boolean).join(" ")

/** Also for texts such as "3e-4", which `submit --each` passes on as they were typed. */
const isNumber = (value: unknown) =>
  typeof value === "string"
    ? value.trim() !== "" && Number.isFinite(Number(value))
    : typeof value === "number" || typeof value === "bigint"

/** Sorts numbers by their value and the rest as text. Items without a value always come last. */
export function sortBy<T>(items: T[], { value }: Column<T>, isDescending: boolean): T[] {
  return [...items].sort((first, second) => {
    const [a, b] = [value(first), value(second)]
    if (a == null || b == null) return Number(a == null) - Number(b == null)
    const order =
      isNumber(a) && isNumber(b)
        ? Number(a) - Number(b)
        : cellText(a).localeCompare(cellText(b), "en", { numeric: true })
    return isDescending ? -order : order
  })
}
