/** Reads the hours, days and months in the names of partitions. They have no time zone.
 * The server reads the same forms, in `domain/datasets/periods.py`. */

export type Unit = "hour" | "day" | "month"

export interface Period {
  unit: Unit
  /** Its beginning, in ms. */
  time: number
}

const HOUR_MS = 3_600_000
export const DAY_MS = 24 * HOUR_MS
const YEAR = String.raw`(?:^|[=/])([12]\d{3})`
const HOUR = String.raw`(?:(?:[T _-]|%20|/hour=|/hr=|/)(\d\d?)(?:(?::|%3A)[^/]*)?)?`
/** As `day=2026-03-01`, `year=2026/month=3/day=1/hour=5`, `2026/03` or `dt=20260301`. */
const FORMS = [
  new RegExp(String.raw`${YEAR}(?:-|/month=|/)(\d\d?)(?:(?:-|/day=|/)(\d\d?)${HOUR})?(?:$|/)`),
  new RegExp(String.raw`${YEAR}(\d\d)(\d\d)${HOUR}(?:$|/)`),
] as const

export function readPeriod(name: string): Period | null {
  const found = FORMS[0].exec(name) ?? FORMS[1].exec(name)
  if (!found) return null
  const [, year, month, day, hour] = found
  const time = Date.UTC(Number(year), Number(month) - 1, Number(day ?? 1), Number(hour ?? 0))
  if (new Date(time).getUTCMonth() !== Number(month) - 1 || Number(hour) > 23) return null
  return { unit: hour ? "hour" : day ? "day" : "month", time }
}

/** Takes a time such as `2026-03-01T02:00:00+01:00` as its own clock shows it. */
export const readLocal = (local: string): number => Date.parse(`${local.slice(0, 19)}Z`)

/** Numbers the periods, so that neighbours differ by one. */
export function numberOf(unit: Unit, time: number): number {
  if (unit !== "month") return Math.floor(time / (unit === "hour" ? HOUR_MS : DAY_MS))
  const date = new Date(time)
  return (date.getUTCFullYear() - 1970) * 12 + date.getUTCMonth()
}

export const timeOf = (unit: Unit, number: number): number =>
  unit === "month" ? Date.UTC(1970, number) : number * (unit === "hour" ? HOUR_MS : DAY_MS)

const LENGTHS = { hour: 16, day: 10, month: 7 }

export const textOf = (unit: Unit, time: number): string =>
  new Date(time).toISOString().slice(0, LENGTHS[unit]).replace("T", " ")
