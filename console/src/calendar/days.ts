/** Arranges the days of a schedule as months. Dates are texts such as "2026-11-21". */

import type { CalendarDay } from "../api/types"
import { number } from "../parts/text"

const STATES = [
  "failed",
  "missing",
  "running",
  "outdated",
  "waiting",
  "succeeded",
  "planned",
] as const

export type DayState = (typeof STATES)[number] | "none"

/** The worst outcome of the day. `planned` is a day on which no date was due. */
export function stateOf(day: CalendarDay): DayState {
  return STATES.find((state) => day[state] > 0) ?? "none"
}

const OUTCOMES = ["succeeded", "running", "waiting", "failed", "missing"] as const

/** As "succeeded", or "22 succeeded, 2 failed" for a day with several ticks. */
export function describeDay(day: CalendarDay): string {
  const outcomes = describeOutcomes(day)
  if (outcomes === "waiting" && day.cause) return day.cause
  if (day.outdated === 0) return outcomes
  if (outcomes === "succeeded") return `outdated: ${day.cause}`
  return `${outcomes}; ${number(day.outdated)} outdated: ${day.cause}`
}

function describeOutcomes(day: CalendarDay): string {
  const found = OUTCOMES.filter((outcome) => day[outcome] > 0)
  const [first] = found
  if (!first) return day.planned > 0 ? "not run" : "not scheduled"
  if (found.length === 1 && day[first] === 1) return first
  return found.map((outcome) => `${number(day[outcome])} ${outcome}`).join(", ")
}

export interface Month {
  /** As "November 2026". */
  title: string
  /** Number of empty cells before its first day, in weeks that begin on Monday. */
  indent: number
  days: CalendarDay[]
}

// Not by `Intl`, whose first use delays a new page: it loads locales.
const MONTHS =
  "January February March April May June July August September October November December".split(" ")
const MAX_MONTHS = 12

/** Returns the last twelve months. The browser's time zone plays no part. */
export function toMonths(days: CalendarDay[]): Month[] {
  const months = new Map<string, Month>()
  for (const day of days) {
    const [key, date] = [day.date.slice(0, 7), new Date(`${day.date}T00:00Z`)]
    const month = months.get(key)
    if (month) month.days.push(day)
    else
      months.set(key, {
        title: `${MONTHS[date.getUTCMonth()]} ${date.getUTCFullYear()}`,
        indent: (date.getUTCDay() + 6) % 7,
        days: [day],
      })
  }
  return [...months.values()].slice(-MAX_MONTHS)
}

export type Range = [first: string, last: string]

/** A click selects one day, and the next one extends that to a range. */
export function select(range: Range | null, date: string): Range | null {
  if (!range || range[0] !== range[1]) return [date, date]
  if (date === range[0]) return null
  return date < range[0] ? [date, range[0]] : [range[0], date]
}

/** From the first to the last day with a failed or missing tick; null if there is none. */
export function gapsOf(days: CalendarDay[]): Range | null {
  const gaps = days.filter(({ failed, missing }) => failed + missing > 0)
  const [first, last] = [gaps[0], gaps.at(-1)]
  return first && last ? [first.date, last.date] : null
}
