/** Places runs in the plot of a score against a param, without React. */

import { type Axis, extent, linearAxis, logAxis, tickTexts, valueText } from "../tracking/scale"
import { asNumber, type Row } from "./rows"

/** Numbers that span this factor get a logarithmic axis, as learning rates do. */
const LOG_SPAN = 50
/** A param with more values is cut into so many groups to measure its effect. */
const GROUPS = 6
/** The effects are estimated from so many runs. */
const SAMPLE = 1_000

export interface Across {
  /** From 0 to 1. */
  place: (value: string) => number
  ticks: { label: string; at: number }[]
}

function numberAxis(numbers: number[], count: number): Axis {
  const [low, high] = extent([numbers])
  return (low > 0 && high / low >= LOG_SPAN ? logAxis : linearAxis)(low, high, count)
}

const thin = <T>(ticks: T[], most: number) =>
  ticks.filter((_, at) => at % Math.ceil(ticks.length / (most + 1)) === 0)

/** An axis for the values of a param. Unless all are numbers, each gets a place of its own. */
export function paramAxis(values: string[], count: number): Across {
  const distinct = [...new Set(values)]
  const numbers = distinct.map(asNumber)
  if (numbers.length > 1 && numbers.every(Number.isFinite)) {
    const axis = numberAxis(numbers, count)
    const labels = tickTexts(axis.ticks, valueText)
    const ticks = axis.ticks.map((tick, at) => ({ label: labels[at] ?? "", at: axis.place(tick) }))
    return { place: (value) => axis.place(Number(value)), ticks: thin(ticks, count) }
  }
  distinct.sort((a, b) => asNumber(a) - asNumber(b) || a.localeCompare(b, "en", { numeric: true }))
  const places = new Map(distinct.map((value, at) => [value, (at + 0.5) / distinct.length]))
  return {
    place: (value) => places.get(value) ?? Number.NaN,
    ticks: thin(
      [...places].map(([label, at]) => ({ label, at })),
      2 * count,
    ),
  }
}

/** The share of the score's variance that a param explains, less what chance would explain. */
function effect(rows: Row[], param: string, score: string): number {
  const pairs = rows.flatMap(({ params, metrics }) => {
    const [value, result] = [params.get(param), metrics.get(score) ?? Number.NaN]
    return value !== undefined && Number.isFinite(result) ? [{ value, result }] : []
  })
  const values = [...new Set(pairs.map(({ value }) => value))]
  const isNumeric =
    values.length > GROUPS && values.every((each) => Number.isFinite(asNumber(each)))
  if (isNumeric) values.sort((a, b) => Number(a) - Number(b))
  const groupOf = new Map(
    values.map((value, at) => [value, isNumeric ? Math.floor((at * GROUPS) / values.length) : at]),
  )
  const groups = new Map<number | undefined, number[]>()
  for (const { value, result } of pairs) {
    const group = groups.get(groupOf.get(value)) ?? []
    group.push(result)
    groups.set(groupOf.get(value), group)
  }
  const total = squares(pairs.map(({ result }) => result))
  if (groups.size < 2 || groups.size === pairs.length || total === 0) return -1
  const within = [...groups.values()].reduce((sum, group) => sum + squares(group), 0)
  return 1 - within / (pairs.length - groups.size) / (total / (pairs.length - 1))
}

function squares(numbers: number[]): number {
  const mean = numbers.reduce((a, b) => a + b, 0) / numbers.length
  return numbers.reduce((sum, each) => sum + (each - mean) ** 2, 0)
}

/** Sorts params by how much the score depends on them, without those that have only one value. */
export function byEffect(rows: Row[], params: string[], score: string): string[] {
  const scored = rows.filter(({ metrics }) => metrics.has(score))
  function varies(name: string): boolean {
    const first = scored.find(({ params }) => params.has(name))?.params.get(name)
    return scored.some(({ params }) => (params.get(name) ?? first) !== first)
  }
  const every = Math.ceil(rows.length / SAMPLE)
  const sample = rows.filter((_, at) => at % every === 0)
  return params
    .filter(varies)
    .map((name) => ({ name, share: effect(sample, name, score) }))
    .sort((a, b) => b.share - a.share)
    .map(({ name }) => name)
}
