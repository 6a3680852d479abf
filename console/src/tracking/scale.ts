/** Axes, labels and paths of the charts of metrics, without React. */

export interface Axis {
  /** Position of a value, from 0 to 1. NaN if the axis has no place for it. */
  place: (value: number) => number
  ticks: number[]
}

/** A value with four significant digits, and without zeros that say nothing. */
export function valueText(value: number): string {
  if (!Number.isFinite(value)) return Number.isNaN(value) ? "NaN" : value > 0 ? "∞" : "−∞"
  const size = Math.abs(value)
  if (size >= 1e7 || (size < 1e-3 && size > 0)) {
    return Number(value.toPrecision(4)).toExponential().replace("e+", "e")
  }
  return size >= 1000
    ? Math.round(value).toLocaleString("en-US")
    : `${Number(value.toPrecision(4))}`
}

/** A value with more digits than `valueText` gives it. Its whole part is never rounded. */
export function preciseText(value: number, digits = 6): string {
  if (!Number.isFinite(value)) return valueText(value)
  return `${Math.abs(value) >= 10 ** digits ? Math.round(value) : Number(value.toPrecision(digits))}`
}

/** Texts for values that stand side by side, with as many digits as it takes to tell them apart. */
export function distinctTexts(values: (number | undefined)[]): string[] {
  let texts = values.map((value) => (value === undefined ? "" : valueText(value)))
  for (let digits = 5; digits <= 17 && new Set(texts).size < new Set(values).size; digits++) {
    texts = values.map((value) => (value === undefined ? "" : preciseText(value, digits)))
  }
  return texts
}

/** The width of a character in the label of a tick, in px. */
const CHARACTER = 7

/** The width of the longest label, in px. */
export const widthOf = (labels: string[]): number =>
  CHARACTER * Math.max(0, ...labels.map(({ length }) => length))

/** Leaves out ticks whose labels would run into the one before. `at` is in px. */
export function spaced<T extends { label: string; at: number }>(ticks: T[]): T[] {
  const room = widthOf(ticks.map(({ label }) => label)) * 1.5
  let last = Number.NEGATIVE_INFINITY
  return ticks.filter(({ at }) => {
    if (at - last < room) return false
    last = at
    return true
  })
}

/** The label of a tick, which needs more digits if its neighbours are close. */
export function tickTexts(ticks: number[], format: (value: number) => string): string[] {
  const texts = ticks.map(format)
  return new Set(texts).size === texts.length ? texts : ticks.map(String)
}

const rounded = (value: number) => Number(value.toPrecision(12))

function multiples(low: number, high: number, step: number): number[] {
  const first = Math.ceil(low / step - 1e-9)
  const length = Math.min(50, Math.floor(high / step + 1e-9) - first + 1)
  return Array.from({ length }, (_, index) => rounded((first + index) * step))
}

/** The smallest of 1, 2 or 5 times a power of ten that is at least `least`. */
function niceStep(least: number): number {
  const power = 10 ** Math.floor(Math.log10(least))
  return ([1, 2, 5].find((factor) => factor * power >= least) ?? 10) * power
}

/** `step` gives the distance of ticks from the least one that leaves at most `count` intervals. */
export function linearAxis(low: number, high: number, count: number, step = niceStep): Axis {
  const margin = high > low ? 0 : Math.abs(low) / 10 || 1
  const from = low - margin
  const span = high + margin - from
  return {
    place: (value) => (value - from) / span,
    ticks: multiples(from, from + span, step(span / count)),
  }
}

export const stepAxis = (low: number, high: number, count: number): Axis =>
  linearAxis(low, high, count, (least) => Math.max(1, niceStep(least)))

const TIME_STEPS_S = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 43200]
const DAY_MS = 86_400_000

/** For times in ms. */
export const timeAxis = (low: number, high: number, count: number): Axis =>
  linearAxis(low, high, count, (least) => {
    if (least < 500) return Math.max(1, niceStep(least))
    const seconds = TIME_STEPS_S.find((each) => each * 1000 >= least)
    return seconds ? seconds * 1000 : niceStep(least / DAY_MS) * DAY_MS
  })

/** For bytes, whose units are powers of 1,024. */
export const sizeAxis = (high: number, count: number): Axis =>
  linearAxis(0, high, count, (least) => 2 ** Math.ceil(Math.log2(least)))

/** `low` must be above 0. */
export function logAxis(low: number, high: number, count: number): Axis {
  const powers = linearAxis(Math.log10(low), Math.log10(high), count, (least) => Math.ceil(least))
  const place = (value: number) => (value > 0 ? powers.place(Math.log10(value)) : Number.NaN)
  if (powers.ticks.length >= 3) return { place, ticks: powers.ticks.map((n) => rounded(10 ** n)) }
  const between = multiples(Math.log10(low) - 1, Math.log10(high), 1)
    .flatMap((power) => [1, 2, 5].map((factor) => rounded(factor * 10 ** power)))
    .filter((value) => value >= low && value <= high)
  return { place, ticks: between.length >= 3 ? between : linearAxis(low, high, count).ticks }
}

/**
 * An SVG path through points in px, with gaps where `y` is not finite. Of the points in one column
 * of pixels it keeps the first, the extremes and the last, so no spike disappears.
 */
export function linePath(xs: number[], ys: number[]): string {
  const parts: string[] = []
  let isDrawing = false
  for (let index = 0; index < xs.length; ) {
    const x = xs[index] as number
    const column: number[] = []
    while (Math.floor(xs[index] ?? Number.NaN) === Math.floor(x) && Number.isFinite(ys[index])) {
      column.push(ys[index++] as number)
    }
    if (column.length === 0) {
      isDrawing = false
      index += 1
      continue
    }
    // `h0` makes a dot of a point that has no neighbour.
    parts.push(`${isDrawing ? "L" : "M"}${x.toFixed(1)} ${column[0]?.toFixed(1)}h0`)
    if (column.length > 1) {
      const [low, high] = extent([column])
      parts.push(...[low, high, column.at(-1)].map((y) => `V${y?.toFixed(1)}`))
    }
    isDrawing = true
  }
  return parts.join("")
}

/** The least and the greatest finite number above `floor`; 1 twice if there is none. */
export function extent(lists: number[][], floor = Number.NEGATIVE_INFINITY): [number, number] {
  let low = Number.POSITIVE_INFINITY
  let high = Number.NEGATIVE_INFINITY
  for (const list of lists) {
    for (const value of list) {
      if (!Number.isFinite(value) || value <= floor) continue
      low = Math.min(low, value)
      high = Math.max(high, value)
    }
  }
  return low <= high ? [low, high] : [1, 1]
}
