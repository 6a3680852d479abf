import { expect, test } from "vitest"
import type { DataNode } from "../api/types"
import { layoutGraph } from "../run/graph_layout"
import { toRows, withLineage } from "./flow"

const nodesOf = (sources: number[][]): DataNode[] =>
  sources.map((sources, at) => ({
    kind: "dataset",
    name: `d${at}`,
    sources,
    state: "current",
    latest: null,
    writers: [`w${Math.floor(at / 10)}`],
    troubles: [],
    gaps: null,
  }))

const draw = (nodes: DataNode[]) => layoutGraph(toRows(nodes, [...nodes.keys()]))?.nodes

test("a table with gaps doesn't look current, and a failure comes first", () => {
  const gaps = { unit: "day" as const, missing: 2, newest: [] }
  const [table] = nodesOf([[]]) as [DataNode]
  const shown = (node: DataNode) => toRows([node], [0]).map(({ state, note }) => [state, note])
  expect(shown(table)).toEqual([["CURRENT", ""]])
  expect(shown({ ...table, gaps })).toEqual([["INCOMPLETE", "incomplete"]])
  expect(shown({ ...table, gaps, state: "failed" })).toEqual([["FAILED", "failed"]])
})

test("a lineage has no siblings", () =>
  expect(withLineage(nodesOf([[], [0], [0], [1, 4], []]), [1]).sort()).toEqual([0, 1, 3]))

test("a cycle loses only the edge that leads back", () =>
  expect(draw(nodesOf([[3, 2], [0], [1], []]))?.map(({ rank }) => rank)).toEqual([1, 2, 3, 0]))

test("a large graph has a node for each workflow, and none for unconnected datasets", () => {
  const sources = Array.from({ length: 500 }, (_, at) => (at >= 10 && at < 400 ? [at - 10] : []))
  expect(draw(nodesOf(sources))).toHaveLength(40)
})
