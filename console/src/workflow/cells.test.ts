import { expect, test } from "vitest"
import type { Grid } from "../api/types"
import { byDate, move, readCell, toRows, withoutGoodTasks } from "./cells"

const grid: Grid = {
  tasks: ["extract", "check"],
  runs: [],
  cells: ["SF", "s-", "SS"],
  legend: { S: "SUCCEEDED", F: "FAILED" },
  outdated: {},
}

test("a row has the newest run last", () => {
  expect(toRows(grid, 60)).toEqual(["SsS", "S-F"])
  expect(toRows(grid, 2)).toEqual(["sS", "-F"])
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
  expect(move(toRows(grid, 60), { row: 0, column: 1 }, key)).toEqual(place)
})

test("tasks that have never failed can be left out", () => {
  expect(withoutGoodTasks(grid)).toMatchObject({ tasks: ["check"], cells: ["F", "-", "S"] })
})

test("a backfill's runs stand before a later date that started earlier", () => {
  const details = [
    { id: "backfill", tick: "2026-12-03T00:00:00.000Z" },
    { id: "nightly", tick: "2026-12-27T00:00:00.000Z" },
  ]
  const sorted = byDate({ runs: details, cells: ["S", "F"] } as unknown as Grid, details)
  expect(sorted.runs.map(({ id }) => id)).toEqual(["nightly", "backfill"])
  expect(sorted.cells).toEqual(["F", "S"])
})
