/** What the pages about models say, without React, for tests. */

import { own } from "../api/names"
import type { ModelVersion } from "../api/types"

/** As "auc 0.912, brier 0.1". */
export const describeMetrics = (metrics: Record<string, number>): string =>
  Object.entries(metrics)
    .map(([name, value]) => `${name} ${metric(value)}`)
    .join(", ")

let digits: Intl.NumberFormat | undefined

/** Four digits that count, as 0.9123 or 12,340. The format is made late: that loads locales. */
function fourDigits(value: number): string {
  digits ??= new Intl.NumberFormat("en-US", { maximumSignificantDigits: 4 })
  return digits.format(value)
}

export const metric = (value: number): string =>
  value !== 0 && (Math.abs(value) < 1e-4 || Math.abs(value) >= 1e9)
    ? value.toExponential(3)
    : fourDigits(value)

/** Trainers log these beside the scores, but they say nothing about a model's quality. */
const BOOKKEEPING = /(^|[_/])(runtime|per_second|flos|epoch|steps?|learning_rate|grad_norm)$/

/**
 * Metrics that any of the versions has. Those that help to choose come first: scores that differ,
 * and among them those of most versions.
 */
export function metricNames(versions: ModelVersion[]): string[] {
  const found = new Map<string, number>()
  for (const { metrics } of versions) {
    for (const name of Object.keys(metrics)) found.set(name, (found.get(name) ?? 0) + 1)
  }
  const rank = (name: string) => {
    const values = new Set(versions.map(({ metrics }) => own(metrics, name)))
    return BOOKKEEPING.test(name) ? 2 : values.size > 1 ? 0 : 1
  }
  return [...found]
    .map(([name, count]) => ({ name, count, rank: rank(name) }))
    .sort((a, b) => a.rank - b.rank || b.count - a.count)
    .map(({ name }) => name)
}

export interface Tensor {
  name: string
  datatype: string
  shape: number[]
}

export function tensorsOf(manifest: Record<string, unknown>, side: "inputs" | "outputs") {
  const signature = manifest.signature as Record<string, Tensor[] | undefined> | undefined
  return signature?.[side] ?? []
}

/** The inputs or outputs of a manifest, each as "X FP32 [n, 3]". */
export function describeTensors(manifest: Record<string, unknown>, side: "inputs" | "outputs") {
  return tensorsOf(manifest, side).map(({ name, datatype, shape }) => {
    const sizes = shape.map((size, place) => (size >= 0 ? size : place === 0 ? "n" : "any"))
    return `${name} ${datatype} [${sizes.join(", ")}]`
  })
}
