/** Turns the metrics streams of attempts into curves, by the rules of `domain/tracking/metric_lines.py`. */

export interface Point {
  step: number
  value: number
  /** When it was logged, in ms; null if its line doesn't say. */
  at: number | null
  attempt: number
}

export type Curves = Map<string, Point[]>

/** Names of the worker's own samples begin with this. */
export const SYSTEM = "system/"
const MAX_NAMES = 200
const MAX_NAME_LENGTH = 250
const NOT_FINITE = ["NaN", "Infinity", "-Infinity"]
/** A string, or one of these words without quotes, as Python writes them. */
const BARE = /"(?:[^"\\]|\\.)*"|(NaN|-?Infinity)/g

export function numberOf(value: unknown): number | null {
  if (typeof value === "number") return value
  return typeof value === "string" && NOT_FINITE.includes(value) ? Number(value) : null
}

function wholeOf(value: unknown): number | null {
  const number = numberOf(value)
  return number !== null && Math.abs(number) < 2 ** 53 ? Math.trunc(number) : null
}

function fieldsOf(line: string): Record<string, unknown> {
  if (!line.trimStart().startsWith("{")) return {}
  try {
    const isPlain = !line.includes("NaN") && !line.includes("Infinity")
    return JSON.parse(isPlain ? line : line.replace(BARE, (all, bare) => (bare ? `"${all}"` : all)))
  } catch {
    return {}
  }
}

/** Collects the points of one attempt from pieces of its stream. */
export class StreamReader {
  readonly curves: Curves = new Map()
  /** The names whose steps count from the end of the earlier attempts' curve. */
  readonly continued = new Set<string>()
  private isResumed = false
  /** The beginning of a line whose end has not arrived. */
  private rest = ""

  constructor(private readonly attempt: number) {}

  /** `isAfterGap`: bytes are missing before this text. */
  add(text: string, isAfterGap = false): void {
    const lines = ((isAfterGap ? "" : this.rest) + text).split("\n")
    this.rest = lines.pop() ?? ""
    for (const line of lines) this.addLine(line)
  }

  private addLine(line: string): void {
    const { step, at, ...values } = fieldsOf(line)
    if (values.resumed_metrics === true) this.isResumed = true
    if (typeof values.resumed_metrics === "string") this.continued.add(values.resumed_metrics)
    for (const [name, given] of Object.entries(values)) {
      const value = numberOf(given)
      if (value === null || !name || name.length > MAX_NAME_LENGTH) continue
      if (!this.curves.has(name) && this.curves.size < MAX_NAMES) this.curves.set(name, [])
      const points = this.curves.get(name)
      if (this.isResumed && points?.length === 0 && wholeOf(step) === null) this.continued.add(name)
      points?.push({
        step: wholeOf(step) ?? (points.at(-1)?.step ?? -1) + 1,
        value,
        at: wholeOf(at),
        attempt: this.attempt,
      })
    }
  }
}

/** An attempt that goes back to an earlier step replaces what came after that step. */
export function joinAttempts(oldestFirst: StreamReader[]): Curves {
  const joined: Curves = new Map()
  for (const { curves, continued } of oldestFirst) {
    for (const [name, points] of curves) {
      let added = points.toSorted((a, b) => a.step - b.step)
      if (continued.has(name) && !name.startsWith(SYSTEM)) {
        const next = (joined.get(name)?.at(-1)?.step ?? -1) + 1
        added = added.map((point) => ({ ...point, step: next + point.step }))
      }
      const first = name.startsWith(SYSTEM) ? Number.POSITIVE_INFINITY : (added[0]?.step ?? 0)
      joined.set(name, (joined.get(name) ?? []).filter(({ step }) => step < first).concat(added))
    }
  }
  return joined
}

/** Returns the time of the earliest point, in ms. */
export function beginOf(curves: Curves): number {
  let begin = Number.POSITIVE_INFINITY
  for (const points of curves.values()) {
    for (const { at } of points) if (at !== null && at < begin) begin = at
  }
  return begin
}

/**
 * Returns the value of a curve at a step, or NaN outside its steps. It interpolates between points,
 * because metrics are logged at different rates, and long curves are thinned.
 */
export function valueAt(points: Point[], step: number): number {
  let [low, high] = [0, points.length]
  while (low < high) {
    const middle = (low + high) >> 1
    if ((points[middle] as Point).step <= step) low = middle + 1
    else high = middle
  }
  const [before, after] = [points[low - 1], points[low]]
  if (before?.step === step) return before.value
  if (!before || !after) return Number.NaN
  return (
    before.value +
    ((after.value - before.value) * (step - before.step)) / (after.step - before.step)
  )
}

/** An exponential moving average without the pull towards 0 at its start. NaN stays a gap. */
export function smooth(values: number[], weight: number): number[] {
  let sum = 0
  let total = 0
  return values.map((value) => {
    if (!Number.isFinite(value)) return value
    sum = sum * weight + value
    total = total * weight + 1
    return sum / total
  })
}

/** MLflow stores infinity as the largest number, which would flatten all curves of a chart. */
export const loggedValue = (stored: number): number =>
  Math.abs(stored) === Number.MAX_VALUE ? stored * Number.POSITIVE_INFINITY : stored
