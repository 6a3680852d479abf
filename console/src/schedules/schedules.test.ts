import { expect, test } from "vitest"
import type { Tick, UpcomingTick } from "../api/types"
import { DAY_MS, hours, lanes, ticksOfEach } from "./time_axis"
import { troubles } from "./troubles"

const HOUR = 3_600_000
const START = new Date(2026, 0, 15, 21, 30).getTime()
const at = (after: number) => new Date(START + after).toISOString()

const upcoming = (name: string, after: number): UpcomingTick => ({
  name,
  workflow: name,
  tick: at(after),
  local: at(after),
  paused: false,
})

test("ticks are placed on the lane of their schedule", () => {
  const ticks = [upcoming("a", 0), upcoming("b", 6 * HOUR), upcoming("a", 12 * HOUR)]
  const found = lanes(ticks, 3, START)
  expect(found.get("a")).toEqual({ marks: [0, 0.5], from: null })
  expect(found.get("b")).toEqual({ marks: [0.25], from: null })
  expect(lanes(ticks, 2, START).get("a")).toEqual({ marks: [], from: 0 })
})

test("all schedules together get no more ticks than one answer has", () => {
  expect(ticksOfEach(0)).toBe(200)
  expect(ticksOfEach(300)).toBe(3)
  expect(ticksOfEach(5_000)).toBe(1)
})

test("hours are those of the browser, and midnight names the day", () => {
  const found = hours(START, 6)
  expect(found.map(({ text }) => text)).toEqual(["Fri", "06:00", "12:00", "18:00"])
  expect(found[0]?.place).toBeCloseTo((2.5 * HOUR) / DAY_MS)
})

const past = (outcome: Tick["outcome"], before: number, count = 1): Tick => ({
  tick: at(-before),
  local: at(-before),
  last: at(-before),
  count,
  outcome,
  run: null,
  reason: `${outcome} ${before / HOUR}`,
  at: at(-before),
  event: null,
  topic: "",
  outdated: "",
  why: "",
  by_overlap: false,
  kept: false,
  group: "",
})

test("ticks without a run are added up by outcome, with the newest reason", () => {
  const ticks = [
    past("run", HOUR),
    past("skipped", 2 * HOUR),
    past("missed", 3 * HOUR, 12),
    past("skipped", 4 * HOUR),
    past("paused", 5 * HOUR),
    past("missed", 25 * HOUR),
  ]
  const found = troubles(ticks, START)
  expect(found.map(({ outcome, count, newest }) => [outcome, count, newest.reason])).toEqual([
    ["skipped", 2, "skipped 2"],
    ["missed", 12, "missed 3"],
  ])
})
