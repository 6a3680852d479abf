import { expect, test } from "vitest"
import type { Grid } from "../api/types"
import { move, readCell, toColumns, toRows, withoutGoodTasks } from "./cells"

const grid: Grid = {
  tasks: ["extract", "check"],
  runs: [],
  cells: ["SF", "s-", "SS"],
  legend: { S: "SUCCEEDED", F: "FAILED" },
  outdated: {},
  details: [],
  earlier: {},
  skipped: [],
}
const rows = toRows(
  grid.tasks,
  grid.cells.toReversed().map((letters) => ({ letters })),
)

test("a row has the newest run last", () => {
  expect(rows).toEqual(["SsS", "S-F"])
})

test("a small letter means more than one attempt, and unknown letters stay", () => {
  expect(readCell("s", grid.legend)).toEqual({ state: "SUCCEEDED", isRepeated: true })
  expect(readCell("F", grid.legend)).toEqual({ state: "FAILED", isRepeated: false })
  expect(readCell("Z", grid.legend)).toEqual({ state: "Z", isRepeated: false })
  expect(readCell("-", grid.legend)).toBeNull()
})

test.each([
  ["ArrowRight", { row: 0, column: 2 }],
  ["ArrowDown", { row: 1, column: 1 }],
  ["ArrowUp", { row: 0, column: 1 }],
  ["Home", { row: 0, column: 0 }],
  ["End", { row: 0, column: 2 }],
  ["PageDown", { row: 1, column: 1 }],
  ["a", null],
])("%s leads from the middle to %j", (key, place) => {
  expect(move(rows, { row: 0, column: 1 }, key)).toEqual(place)
})

test("tasks that have never failed can be left out", () => {
  expect(withoutGoodTasks(grid)).toMatchObject({ tasks: ["check"], cells: ["F", "-", "S"] })
})

test("runs and skipped ticks stand in the order of their dates", () => {
  const at = (day: string) => `2026-12-${day}T00:00:00.000Z`
  const runs = ["03", "27"].map((id) => ({ id, tick: at(id), tick_local: at(id) }))
  const skipped = [{ schedule: "load", tick: at("10"), local: at("10") }]
  const columns = toColumns({ ...grid, runs, details: runs, skipped } as unknown as Grid)
  expect(columns.map(({ date, letters }) => [date.slice(8, 10), letters])).toEqual([
    ["03", "SF"],
    ["10", ""],
    ["27", "s-"],
  ])
})
