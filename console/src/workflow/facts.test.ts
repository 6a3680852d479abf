import { expect, test } from "vitest"
import type { RunBrief } from "../api/types"
import { describeDeadline, describeSuccesses, localTime, usualDuration } from "./facts"

test.each([
  [{ by: "06:30" }, "late after 06:30"],
  [{ after: 7_200_000 }, "late if a run takes over 2 h"],
  [
    { by: "30 6 * * 1-5", after: 5_400_000, tz: "Europe/Paris" },
    "late after cron 30 6 * * 1-5, Europe/Paris, or if a run takes over 1 h 30 m",
  ],
])("the deadline %j is %s", (deadline, text) => expect(describeDeadline(deadline)).toBe(text))

const run = (state: RunBrief["state"], seconds: number): RunBrief => ({
  id: "a",
  seq: 1,
  trial: false,
  workflow: "orders",
  state,
  created: "2026-01-15T02:00:00Z",
  started: "2026-01-15T02:00:00Z",
  ended: `2026-01-15T02:00:0${seconds}Z`,
})

test("duration and share are those of runs that count", () => {
  const runs = [run("SUCCEEDED", 1), run("FAILED", 9), run("SUCCEEDED", 3), run("CANCELLED", 8)]
  expect(usualDuration([...runs, run("SUCCEEDED", 2)])).toBe(2_000)
  expect(describeSuccesses(runs)).toBe("2 of 3 succeeded")
  expect([usualDuration([]), describeSuccesses([run("CANCELLED", 1)])]).toEqual([null, null])
})

test.each([
  ["2026-11-21T06:00:00+01:00", "2026-11-21 06:00"],
  ["2026-11-21T06:00:30+01:00", "2026-11-21 06:00:30"],
  ["later", "later"],
])("the tick %s is at %s", (local, text) => expect(localTime(local)).toBe(text))

test("trials say nothing about the published workflow", () => {
  const runs = [{ ...run("FAILED", 1), trial: true }, run("SUCCEEDED", 2)]
  expect(describeSuccesses(runs)).toBe("1 of 1 succeeded")
})
