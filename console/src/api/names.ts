// Users choose the names of metrics, params and fields. A plain object already has some of them,
// such as `constructor` and `__proto__`, so `record[name]` isn't safe for such names.

import { replaceEqualDeep } from "@tanstack/react-query"

/** Looks up a name, and ignores what every object inherits. */
export const own = <T>(record: Record<string, T>, name: string): T | undefined =>
  Object.hasOwn(record, name) ? record[name] : undefined

/** Returns an empty record in which any name can be set. */
export const emptyRecord = <T>(): Record<string, T> => Object.create(null)

/** Reuses the unchanged parts of a response, unless it has a name that would break the comparison. */
export const shareUnchanged = (before: unknown, after: unknown): unknown =>
  before === after || hasSpecialName(before) || hasSpecialName(after)
    ? after
    : replaceEqualDeep(before, after)

function hasSpecialName(data: unknown): boolean {
  const left = [data]
  while (left.length > 0) {
    const value = left.pop()
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) continue
    if (Object.hasOwn(value, "__proto__") || Object.hasOwn(value, "constructor")) return true
    for (const each of Object.values(value)) left.push(each)
  }
  return false
}
