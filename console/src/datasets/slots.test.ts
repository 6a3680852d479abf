import { expect, test } from "vitest"
import type { PartitionStrip } from "../api/types"
import { findGaps, nameOf, rangeOf, sumUp, toBars, toSlots } from "./slots"

const tableOf = (
  names: string[],
  missing: string[] = [],
  loader: PartitionStrip["loader"] = null,
) =>
  toSlots({
    sizes: Object.fromEntries(names.map((name) => [name, 1])),
    outdated: [],
    missing,
    loader,
  })

test.each([
  ["day=2024-02-28 day=2024-03-02", "2024-02-29,2024-03-01"],
  ["year=2026/month=3/day=11 year=2026/month=3/day=9", "2026-03-10"],
  ["dt=20260301 dt=20260303 dt=__HIVE_DEFAULT_PARTITION__", "2026-03-02"],
  ["day=2026-03-01/hour=23 day=2026-03-02/hour=1", "2026-03-02 00:00"],
  ["at=2026-03-01T05%3A00 at=2026-03-01T07%3A00", "2026-03-01 06:00"],
  ["2025/12 2026/02", "2026-01"],
  ["day=2025-12-31 day=2026-02-28 day=2026-03-31", "2026-01"],
])("%s has a place for %s", (names, missing) => {
  const table = tableOf(names.split(" "), missing.split(","))
  const gaps = findGaps(table.slots).map((gap) => [gap[0], nameOf(table, gap)])
  expect(gaps).toEqual([[1, missing.replace(",", " to ")]])
})

test("several partitions of one day don't make a monthly table", () =>
  expect(tableOf(["a", "b", "c"].map((shop) => `day=2026-03-01/shop=${shop}`)).unit).toBe("day"))

test("a missing hour is filled without the rest of its day", () => {
  const table = tableOf(["day=2026-03-01/hour=4", "day=2026-03-01/hour=6"], ["2026-03-01 05:00"])
  expect(rangeOf(table, [1, 1])).toEqual(["2026-03-01T05:00", "2026-03-01T05:59"])
})

test("a tick that loads the day before fills the gaps of the day before", () => {
  const missing = ["2026-03-02", "2026-03-04", "2026-03-05"]
  const table = tableOf(["day=2026-03-01", "day=2026-03-03"], missing, {
    schedule: "load",
    tz: "Asia/Tokyo",
    partition: "day=2026-03-03",
    tick: "2026-03-04T02:00:00+09:00",
    last: "2026-03-06T02:00:00+09:00",
  })
  const days = findGaps(table.slots).map((gap) => rangeOf(table, gap)?.join(" "))
  expect(days).toEqual(["2026-03-03 2026-03-03", "2026-03-05 2026-03-06"])
})

test("bars cover each slot once", () =>
  expect(toBars([3, 12], 4).join(" ")).toBe("3,5 6,8 9,11 12,12"))

test("a date is a gap if one schedule's part of it is missing", () => {
  const sizes = { "day=2026-03-01/region=eu": 2, "day=2026-03-02/region=eu": 4 }
  const { slots } = toSlots({ sizes, outdated: [], missing: ["2026-03-02"], loader: null })
  expect(findGaps(slots)).toEqual([[1, 1]])
  expect(sumUp(slots, [0, 1])).toMatchObject({ missing: 1, mean: 3 })
})
