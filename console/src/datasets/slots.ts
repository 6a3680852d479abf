/** Lines up the partitions of a table, with the dates that the server has found missing. */

import type { PartitionStrip } from "../api/types"
import type { Range } from "../calendar/days"
import {
  DAY_MS,
  numberOf,
  type Period,
  readLocal,
  readPeriod,
  textOf,
  timeOf,
  type Unit,
} from "./periods"

/** A period with all of its partitions, or a single partition that has no date. */
export interface Slot {
  /** The number of the period, or the name of the partition. */
  key: number | string
  size: number
  partitions: number
  /** A missing period can have partitions, if several schedules load the table. */
  isMissing?: boolean
  isOutdated: boolean
}

export interface Slots {
  /** Null if the names aren't dates. */
  unit: Unit | null
  slots: Slot[]
  /** By how many periods a tick follows the partition that it writes. */
  lag: number
}

/** The first and the last of some slots, by position. */
export type Span = [first: number, last: number]

function unitOf(periods: Period[]): Unit {
  if (periods.some(({ unit }) => unit === "hour")) return "hour"
  if (periods.every(({ unit }) => unit === "month")) return "month"
  const times = [...new Set(periods.map(({ time }) => time))]
  const dayOfMonth = (time: number) => new Date(time).getUTCDate()
  const isSameDay = new Set(times.map(dayOfMonth)).size === 1
  const isLastDay = times.every((time) => dayOfMonth(time + DAY_MS) === 1)
  return times.length > 2 && (isSameDay || isLastDay) ? "month" : "day"
}

export function toSlots({ sizes, outdated, missing, loader }: PartitionStrip): Slots {
  const stale = new Set(outdated)
  const all = Object.entries(sizes).map(([key, size]) => ({
    period: readPeriod(key),
    slot: { key, size, partitions: 1, isOutdated: stale.has(key) },
  }))
  const byName = (): Slots => {
    const { compare } = new Intl.Collator("en", { numeric: true })
    const slots = all.map(({ slot }) => slot).sort((a, b) => compare(a.key, b.key))
    return { unit: null, slots, lag: 0 }
  }
  const periods = all.flatMap(({ period }) => period ?? [])
  if (periods.length <= all.length / 2) return byName()

  const unit = unitOf(periods)
  const gap = (key: number): Slot => ({ key, size: 0, partitions: 0, isOutdated: false })
  const present = new Map<number, Slot>()
  for (const { period, slot } of all) {
    if (!period) continue
    const number = numberOf(unit, period.time)
    const sum = present.get(number) ?? gap(number)
    sum.size += slot.size
    sum.partitions += 1
    sum.isOutdated ||= slot.isOutdated
    present.set(number, sum)
  }
  for (const period of missing.flatMap((text) => readPeriod(text) ?? [])) {
    const number = numberOf(unit, period.time)
    present.set(number, { ...(present.get(number) ?? gap(number)), isMissing: true })
  }
  const slots = [...present].sort(([a], [b]) => a - b).map(([, slot]) => slot)
  const example = loader && readPeriod(loader.partition)
  const lag =
    example && loader.tick
      ? numberOf(unit, readLocal(loader.tick)) - numberOf(unit, example.time)
      : 0
  const undated = all.flatMap(({ period, slot }) => (period ? [] : slot))
  return { unit, slots: [...slots, ...undated], lag }
}

export function findGaps(slots: Slot[]): Span[] {
  const gaps: Span[] = []
  for (const [at, { isMissing }] of slots.entries()) {
    if (!isMissing) continue
    const open = gaps.at(-1)
    if (open?.[1] === at - 1) open[1] = at
    else gaps.push([at, at])
  }
  return gaps
}

/** Divides a span into at most so many bars. */
export function toBars([first, last]: Span, most: number): Span[] {
  const step = Math.ceil((last - first + 1) / most)
  const bars: Span[] = []
  for (let at = first; at <= last; at += step) bars.push([at, Math.min(last, at + step - 1)])
  return bars
}

export function sumUp(slots: Slot[], [first, last]: Span) {
  const some = slots.slice(first, last + 1)
  const missing = some.filter(({ isMissing }) => isMissing).length
  const filled = some.filter(({ partitions }) => partitions > 0).length
  const size = some.reduce((sum, slot) => sum + slot.size, 0)
  return {
    size,
    mean: size / Math.max(1, filled),
    missing,
    partitions: some.reduce((sum, slot) => sum + slot.partitions, 0),
    outdated: some.filter(({ isOutdated }) => isOutdated).length,
  }
}

export function nameOf({ unit, slots }: Slots, span: Span): string {
  const names = [...new Set(span)].map((at) => {
    const key = slots[at]?.key
    return unit && typeof key === "number" ? textOf(unit, timeOf(unit, key)) : key
  })
  return names.join(" to ")
}

/** Returns the days or hours whose ticks write these slots, or null if they have no dates. */
export function rangeOf({ unit, slots, lag }: Slots, span: Span): Range | null {
  const [first, last] = span.map((at) => slots[at]?.key)
  if (!unit || typeof first !== "number" || typeof last !== "number") return null
  const write = (time: number) => textOf(unit === "hour" ? unit : "day", time).replace(" ", "T")
  return [write(timeOf(unit, first + lag)), write(timeOf(unit, last + lag + 1) - 1)]
}
