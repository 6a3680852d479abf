import { expect, test } from "vitest"
import type { CalendarDay } from "../api/types"
import { describeDay, gapsOf, select, stateOf, toMonths } from "./days"

const COUNTS = {
  planned: 0,
  succeeded: 0,
  failed: 0,
  running: 0,
  waiting: 0,
  missing: 0,
  outdated: 0,
}
const NOTHING = { ...COUNTS, run: null, cause: "" }
const day = (date: string, fields: Partial<CalendarDay> = {}) => ({ ...NOTHING, date, ...fields })

test.each([
  [{}, "none", "not scheduled"],
  [{ planned: 1 }, "planned", "not run"],
  [{ planned: 1, succeeded: 1 }, "succeeded", "succeeded"],
  [{ planned: 1, succeeded: 1, outdated: 1, cause: "x" }, "outdated", "outdated: x"],
  [{ planned: 2, succeeded: 2, outdated: 1, cause: "x" }, "outdated", "2 succeeded; 1 outdated: x"],
  [{ planned: 24, succeeded: 23, missing: 1 }, "missing", "23 succeeded, 1 missing"],
  [{ planned: 3, running: 1, missing: 1, failed: 1 }, "failed", "1 running, 1 failed, 1 missing"],
])("the worst outcome marks the day: %j", (fields, state, text) => {
  const one = day("2026-01-01", fields)
  expect([stateOf(one), describeDay(one)]).toEqual([state, text])
})

test("weeks begin on Monday", () => {
  const months = toMonths(["2026-05-31", "2026-06-01", "2026-06-02"].map((date) => day(date)))
  expect(months.map(({ title, indent, days }) => [title, indent, days.length])).toEqual([
    ["May 2026", 6, 1],
    ["June 2026", 0, 2],
  ])
})

test("two clicks select a range in either order, and a third starts over", () => {
  const range = select(select(null, "2026-02-03"), "2026-01-30")
  expect(range).toEqual(["2026-01-30", "2026-02-03"])
  expect(select(range, "2026-03-01")).toEqual(["2026-03-01", "2026-03-01"])
  expect(select(select(null, "2026-03-01"), "2026-03-01")).toBeNull()
})

test("the gaps reach from the first failed or missing day to the last", () => {
  const days = [day("1"), day("2", { failed: 1 }), day("3"), day("4", { missing: 1 }), day("5")]
  expect(gapsOf(days)).toEqual(["2", "4"])
  expect(gapsOf([day("1")])).toBeNull()
})
