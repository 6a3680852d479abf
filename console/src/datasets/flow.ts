/** Turns the graph of all datasets into rows that the graph of a run can draw. */

import type { DataNode } from "../api/types"
import type { GraphRow } from "../run/graph_datasets"

/** From the worst to the best. */
export const STATES = [
  "rejected",
  "failed",
  "late",
  "incomplete",
  "missing",
  "outdated",
  "updating",
  "empty",
  "current",
] as const
/** A larger graph folds each workflow's datasets, and leaves unconnected ones to the list. */
export const MANY_NODES = 40

/** A model, its service and a dataset can all have the same name. */
export const idOf = ({ kind, name }: DataNode): string =>
  kind === "dataset" ? name : `${kind}/${name}`
/** The server's state only speaks of the writers, so this one adds the missing dates. */
export const shownState = ({ state, gaps }: DataNode) =>
  gaps && (state === "current" || state === "outdated" || state === "missing")
    ? "incomplete"
    : state
export const stateOf = (node: DataNode): string => shownState(node)?.toUpperCase() ?? ""
export const urgencyOf = (node: DataNode): number => STATES.indexOf(shownState(node) ?? "current")

function targetsOf(nodes: DataNode[]): number[][] {
  const targets: number[][] = nodes.map(() => [])
  for (const [at, { sources }] of nodes.entries()) for (const up of sources) targets[up]?.push(at)
  return targets
}

/** Returns the positions that can be reached, the nearest first. */
function reach(starts: number[], next: (at: number) => number[] | undefined): Set<number> {
  const found = new Set(starts)
  for (const at of found) for (const other of next(at) ?? []) found.add(other)
  return found
}

/** Returns the positions of some nodes, of all that they come from, and of all that they feed. */
export function withLineage(nodes: DataNode[], starts: number[]): number[] {
  const targets = targetsOf(nodes)
  const before = reach(starts, (at) => nodes[at]?.sources)
  return [...new Set([...before, ...reach(starts, (at) => targets[at])])]
}

/** Returns the connected parts of the graph, beginning with the one in the worst state. */
function partsOf(nodes: DataNode[], shown: number[]): number[][] {
  const [targets, left] = [targetsOf(nodes), new Set(shown)]
  const beside = (at: number) =>
    [...(nodes[at]?.sources ?? []), ...(targets[at] ?? [])].filter((other) => left.has(other))
  const urgencies = nodes.map(urgencyOf)
  const parts: number[][] = []
  for (const start of shown.toSorted((a, b) => (urgencies[a] ?? 0) - (urgencies[b] ?? 0))) {
    if (!left.has(start)) continue
    const part = [...reach([start], beside)].sort((a, b) => a - b)
    for (const at of part) left.delete(at)
    parts.push(part)
  }
  return parts
}

/** Returns the sources of each node, without the edges that would close a cycle. */
function withoutCycles(nodes: DataNode[], shown: number[]): Map<number, number[]> {
  const targets = targetsOf(nodes)
  const sources = new Map<number, number[]>(shown.map((at) => [at, []]))
  const [seen, onPath] = [new Set<number>(), new Set<number>()]
  const roots = shown.filter((at) => nodes[at]?.sources.length === 0)
  for (const start of [...roots, ...shown]) {
    const path = seen.has(start) ? [] : [start]
    for (let at = path.at(-1); at !== undefined; at = path.at(-1)) {
      seen.add(at)
      onPath.add(at)
      const next = targets[at]?.pop()
      if (next === undefined) {
        onPath.delete(at)
        path.pop()
      } else if (sources.has(next) && !onPath.has(next)) {
        sources.get(next)?.push(at)
        if (!seen.has(next)) path.push(next)
      }
    }
  }
  return sources
}

/** `wanted` has the positions of the nodes to draw. */
export function toRows(nodes: DataNode[], wanted: number[]): GraphRow[] {
  const isLarge = wanted.length > MANY_NODES
  const parts = partsOf(nodes, wanted).filter((part) => !isLarge || part.length > 1)
  const shown = parts.flat()
  const sources = withoutCycles(nodes, shown)
  const indexes = new Map(shown.map((at, index) => [at, index]))
  const writerOf = (at: number) => nodes[at]?.writers[0] ?? ""
  const written = new Map<string, number>()
  for (const writer of shown.map(writerOf)) written.set(writer, (written.get(writer) ?? 0) + 1)
  // One or two folded nodes would show no flow at all.
  const isFolded = shown.length > MANY_NODES && written.size > 2
  return shown.flatMap((at, index) => {
    const node = nodes[at]
    if (!node) return []
    const isGrouped = isFolded && (written.get(writerOf(at)) ?? 0) > 1
    return {
      id: idOf(node),
      name: node.name,
      index,
      // A kind of its own keeps it from being folded with others.
      kind: idOf(node),
      operator: node.kind,
      note: shownState(node) === "current" ? "" : (shownState(node) ?? node.kind),
      caption: node.writers.join(", "),
      task_group: isGrouped ? writerOf(at) : "",
      after: (sources.get(at) ?? []).flatMap((up) => indexes.get(up) ?? []),
      rules: [],
      state: stateOf(node),
      started: null,
      ended: null,
      bars: [],
    }
  })
}
