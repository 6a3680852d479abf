/** What a person asks first about a workflow: when it runs, how long it takes, how often it fails. */

import type { RunBrief } from "../api/types"
import { duration, ms } from "../parts/time"
import type { Deadline, Definition } from "./definition"

/** A duration without parts that are zero, as in "15 m 00 s". */
const plain = (length: number): string => duration(length).replace(/\.0(?= s$)| 00 [smh]$/, "")

/** Full names of the schedules of a workflow: its own name, or "report/eu" if it has several. */
export function scheduleNames(name: string, definition: Partial<Definition> = {}): string[] {
  if (definition.schedule) return [name]
  return Object.keys(definition.schedules ?? {})
    .sort()
    .map((each) => `${name}/${each}`)
}

/** As "late after 06:30, Europe/Paris, or if a run takes over 2 h". */
export function describeDeadline({ by, after, tz }: Deadline): string {
  const isTime = by !== undefined && /^\d/.test(by) && by.includes(":")
  const parts = [
    by !== undefined && `after ${isTime ? by : `cron ${by}`}${tz ? `, ${tz}` : ""}`,
    after !== undefined && `if a run takes over ${plain(after)}`,
  ]
  return `late ${parts.filter(Boolean).join(", or ")}`
}

/** The median duration in ms of the runs that have succeeded; null if none has. */
export function usualDuration(runs: RunBrief[]): number | null {
  const lengths = runs
    .filter(({ state, started, ended }) => state === "SUCCEEDED" && started && ended)
    .map(({ started, ended }) => ms(ended ?? "") - ms(started ?? ""))
    .sort((a, b) => a - b)
  return lengths[Math.floor(lengths.length / 2)] ?? null
}

/** As "42 of 56 succeeded"; null if none has ended. Trials and cancelled runs do not count. */
export function describeSuccesses(runs: RunBrief[]): string | null {
  const succeeded = runs.filter(({ state, trial }) => !trial && state === "SUCCEEDED").length
  const failed = runs.filter(({ state, trial }) => !trial && state === "FAILED").length
  return succeeded + failed > 0 ? `${succeeded} of ${succeeded + failed} succeeded` : null
}

/** As "2026-11-21 06:00", or with seconds if there are any: the time in the zone of the schedule. */
export function localTime(local: string): string {
  const [, day, minute, second] = /^(.{10})T(.{5}):(\d\d)/.exec(local) ?? []
  if (!day) return local
  return second === "00" ? `${day} ${minute}` : `${day} ${minute}:${second}`
}
