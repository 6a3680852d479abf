/** The rows and columns of a comparison, without React. A row is a task or an experiment's run. */

import { cutMiddle } from "../parts/text"
import { valueText } from "../tracking/scale"
import { byInterest } from "../tracking/scores"

/** Anybody can set the tag that names a parent, so a chain of parents may have no end. */
const MAX_DEPTH = 20

export interface Row {
  id: string
  name: string
  /** The route of its page. */
  path: string
  state: string
  /** The ID of the row in which it is nested. */
  parent?: string | undefined
  /** In ms. */
  started?: number | undefined
  params: Map<string, string>
  metrics: Map<string, number>
  /** Further columns, which are shown on request. */
  tags: Map<string, string>
  /** True if it only sums up the rows that are nested in it. */
  isGroup?: boolean
}

export interface Column {
  /** Such as `metrics.loss`. */
  id: string
  kind: "params" | "metrics" | "tags" | "started"
  name: string
}

export const column = (kind: Column["kind"], name: string): Column => ({
  id: `${kind}.${name}`,
  kind,
  name,
})
export const STARTED: Column = { id: "started", kind: "started", name: "Started" }

export const cellOf = (row: Row, { kind, name }: Column): string | number | undefined =>
  kind === "started" ? row.started : row[kind].get(name)

/** Returns NaN for a text that is no number. */
export const asNumber = (text: string): number => (text.trim() ? Number(text) : Number.NaN)

/** Shortens a param for a narrow place. A sampled one has 17 digits. */
export function paramText(value: string, length: number): string {
  return /^-?\d*\.\d{7,}(e-?\d+)?$/.test(value)
    ? valueText(Number(value))
    : cutMiddle(value, length)
}

/** How many rows have each name. */
export function countNames(rows: Row[], kind: "params" | "metrics" | "tags"): Map<string, number> {
  const counts = new Map<string, number>()
  for (const row of rows) {
    for (const name of row[kind].keys()) counts.set(name, (counts.get(name) ?? 0) + 1)
  }
  return counts
}

/** Those with several values come first, then those that only some rows have. */
export function differingParams(rows: Row[]): string[] {
  const first = new Map<string, string>()
  const varying = new Set<string>()
  for (const { params } of rows) {
    for (const [name, value] of params) {
      if (!first.has(name)) first.set(name, value)
      else if (first.get(name) !== value) varying.add(name)
    }
  }
  // The parent of a sweep lacks the params of its trials, which says nothing about them.
  const parents = new Set(rows.map(({ parent }) => parent))
  const leaves = rows.filter(({ id }) => !parents.has(id))
  const counts = countNames(leaves.length > 1 ? leaves : rows, "params")
  const all = leaves.length > 1 ? leaves.length : rows.length
  const partial = [...counts].filter(([name, count]) => count < all && !varying.has(name))
  return [
    ...[...first.keys()].filter((name) => varying.has(name)),
    ...partial.map(([name]) => name),
  ]
}

/** The likeliest score comes first. */
export const metricNames = (rows: Row[]): string[] => byInterest(countNames(rows, "metrics"))

export interface Sort {
  column: Column
  isDescending: boolean
}

/** A row at its place in the table. */
export interface Placed {
  row: Row
  depth: number
  /** The number of rows that are nested directly in it. */
  nested: number
}

type Key = number | string | undefined

function keyOf(row: Row, by: Column): Key {
  const found = cellOf(row, by)
  if (typeof found !== "string") return Number.isNaN(found) ? undefined : found
  return Number.isNaN(asNumber(found)) ? found : asNumber(found)
}

/** Numbers come before texts. What has no value, or NaN, comes last in both directions. */
function compare(a: Key, b: Key, isDescending: boolean): number {
  if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined)
  if (typeof a !== typeof b) return typeof a === "number" ? -1 : 1
  const order = Number(a > b) - Number(a < b)
  return isDescending ? -order : order
}

/** Groups rows by parent. Under "" are those whose parent is missing or is their own descendant. */
function groupByParent(rows: Row[]): Map<string, Row[]> {
  const byId = new Map(rows.map((row) => [row.id, row]))
  const groups = new Map<string, Row[]>()
  for (const row of rows) {
    let top: Row | undefined = row
    for (let depth = 0; top && depth < MAX_DEPTH; depth++) top = byId.get(top.parent ?? "")
    const parent = !top && row.parent && byId.has(row.parent) ? row.parent : ""
    const group = groups.get(parent) ?? []
    group.push(row)
    groups.set(parent, group)
  }
  return groups
}

/**
 * Puts nested rows below their parents, and sorts each level. A parent without a value takes the
 * place of its first nested row. `isOpen` says whether the rows in a parent are listed.
 */
export function arrange(rows: Row[], sort: Sort | undefined, isOpen: (id: string) => boolean) {
  const groups = groupByParent(rows)
  function level(parent: string, depth: number): { key: Key; placed: Placed[] } {
    const entries = (groups.get(parent) ?? []).map((row) => {
      const below = groups.has(row.id) ? level(row.id, depth + 1) : undefined
      const own = { row, depth, nested: groups.get(row.id)?.length ?? 0 }
      // A group without a mean, such as one with a diverged run, mustn't rank by its best member.
      const inherited = row.isGroup && sort?.column.kind === "metrics" ? undefined : below?.key
      return {
        key: sort && (keyOf(row, sort.column) ?? inherited),
        placed: below && isOpen(row.id) ? [own, ...below.placed] : [own],
      }
    })
    if (sort) entries.sort((a, b) => compare(a.key, b.key, sort.isDescending))
    return { key: entries[0]?.key, placed: entries.flatMap(({ placed }) => placed) }
  }
  return level("", 0).placed
}

/** Returns the finished row with the best value. What has crashed or still runs doesn't count. */
export function bestRow(rows: Row[], metric: string, isDescending: boolean): Row | undefined {
  const by = column("metrics", metric)
  let best: Row | undefined
  for (const row of rows) {
    if (row.state !== "SUCCEEDED" || keyOf(row, by) === undefined) continue
    const order = best ? compare(keyOf(row, by), keyOf(best, by), isDescending) : -1
    // A parent often repeats the value of its best trial, which has the params.
    if (order < 0 || (order === 0 && row.parent === best?.id)) best = row
  }
  return best
}
