/** Ranks runs by the best point of a curve instead of its last one, without React. */

import { loggedValue } from "../tracking/curves"
import type { Row } from "./rows"

/** The lowest and highest value of one metric, by run. */
export type Extremes = Map<string, [least: number, greatest: number]>

export const extremeName = (metric: string, isHigherBetter: boolean): string =>
  `${isHigherBetter ? "max" : "min"}(${metric})`

/** Adds the best value as a further metric. A row whose curve hasn't been read gets none. */
export function withExtreme(
  row: Row,
  extremes: Extremes,
  metric: string,
  isHigherBetter: boolean,
): Row {
  const found = extremes.get(row.id)
  if (!found) return row
  // The last value may be newer.
  const values = [...found.map(loggedValue), row.metrics.get(metric) ?? Number.NaN]
  const best = (isHigherBetter ? Math.max : Math.min)(
    ...values.filter((each) => !Number.isNaN(each)),
  )
  return { ...row, metrics: new Map(row.metrics).set(extremeName(metric, isHigherBetter), best) }
}
