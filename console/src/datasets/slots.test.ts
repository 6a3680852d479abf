import { expect, test } from "vitest"
import type { PartitionStrip } from "../api/types"
import { findGaps, nameOf, rangeOf, toBars, toSlots } from "./slots"

const tableOf = (names: string[], loader: PartitionStrip["loader"] = null) =>
  toSlots({ sizes: Object.fromEntries(names.map((name) => [name, 1])), outdated: [], loader })

function gapsOf(names: string[]) {
  const table = tableOf(names)
  return findGaps(table.slots).map((gap) => nameOf(table, gap))
}

test.each([
  ["day=2024-02-28 day=2024-03-02", ["2024-02-29 to 2024-03-01"]],
  ["year=2026/month=3/day=11 year=2026/month=3/day=9", ["2026-03-10"]],
  ["dt=20260301 dt=20260303 dt=__HIVE_DEFAULT_PARTITION__", ["2026-03-02"]],
  ["city=a/day=2026-03-01 city=b/day=2026-03-01 city=a/day=2026-03-03", ["2026-03-02"]],
  ["day=2026-03-01/shop=5 day=2026-03-02/shop=7", []],
  ["day=2026-03-01/hour=23 day=2026-03-02/hour=1", ["2026-03-02 00:00"]],
  ["at=2026-03-01T05%3A00 at=2026-03-01T07%3A00", ["2026-03-01 06:00"]],
  ["2025/12 2026/02", ["2026-01"]],
  ["day=2026-01-01 day=2026-02-01 day=2026-04-01", ["2026-03"]],
  ["day=2026-01-31 day=2026-02-28 day=2026-04-30", ["2026-03"]],
  ["day=2026-01-15 day=2026-02-15 day=2026-04-15", ["2026-03"]],
  ["shop=2001 shop=2005 shop=20269999", []],
])("%s lacks %j", (names, gaps) => expect(gapsOf(names.split(" "))).toEqual(gaps))

test("a table of weekdays isn't missing its weekends", () => {
  const days = [9, 10, 11, 12, 13, 16, 17, 19, 20, 23, 24, 25, 26, 27]
  expect(gapsOf(days.map((day) => `day=2026-03-${day}`))).toEqual(["2026-03-18"])
})

test("an hourly table of weekdays isn't missing its weekends", () => {
  const days = [9, 10, 11, 12, 13, 16, 17, 18, 19, 20, 23, 24, 25, 26, 27]
  const names = days.flatMap((day) => [9, 10, 11].map((hour) => `day=2026-03-${day}/hour=${hour}`))
  expect(gapsOf(names.filter((name) => name !== "day=2026-03-18/hour=10"))).toEqual([
    "2026-03-18 10:00",
  ])
})

test("several partitions of one day don't make a monthly table", () =>
  expect(tableOf(["a", "b", "c"].map((shop) => `day=2026-03-01/shop=${shop}`)).unit).toBe("day"))

test("a missing hour is filled without the rest of its day", () => {
  const table = tableOf(["day=2026-03-01/hour=4", "day=2026-03-01/hour=6"])
  expect(rangeOf(table, [1, 1])).toEqual(["2026-03-01T05:00", "2026-03-01T05:59"])
})

test("a tick that loads the day before fills the gaps of the day before", () => {
  const table = tableOf(["day=2026-03-01", "day=2026-03-03"], {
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

test.each([
  ["Europe/Berlin", "2026-03-29", 0],
  ["America/New_York", "2026-03-08", 0],
  ["Europe/Berlin", "2026-10-25", 1],
  ["UTC", "2026-03-29", 1],
  ["Unknown/Zone", "2026-03-29", 1],
])("in %s, %s without its hour 2 has %i gaps", (tz, day, gaps) => {
  const loader = { schedule: "load", tz, partition: "", tick: null, last: null }
  expect(findGaps(tableOf([`${day}/hour=1`, `${day}/hour=3`], loader).slots)).toHaveLength(gaps)
})
