import { address, read } from "../api/http"
import type { MetricPage } from "../api/types"
import { type Curves, SYSTEM } from "./curves"
import type { CurveSource } from "./use_curves"

/** A table has at most so many rows, and reads at most so many runs that tasks have started. */
export const MAX_ROWS = 1_000
const MAX_SUB_RUNS = 200

export type Which = "last" | "least" | "greatest"

export interface TaskRow extends CurveSource {
  id: string
  /** The task, after those through which its run was started. */
  name: string
  state: string
  params: Map<string, string>
  metrics: Map<string, Record<Which, number>>
  /** False if attempts that run, or were lost, have values that only its curves show. */
  isComplete: boolean
}

/** Returns the row with the values of its curves. */
export function withCurves(row: TaskRow, curves: Curves): TaskRow {
  const metrics = new Map(row.metrics)
  for (const [name, points] of curves) {
    const last = points.at(-1)
    if (!last || name.startsWith(SYSTEM)) continue
    const values = { last: last.value, least: Number.NaN, greatest: Number.NaN }
    for (const { value } of points) {
      if (value < values.least || Number.isNaN(values.least)) values.least = value
      if (value > values.greatest || Number.isNaN(values.greatest)) values.greatest = value
    }
    metrics.set(name, values)
  }
  return { ...row, metrics }
}

export interface Table {
  rows: TaskRow[]
  isCut: boolean
}

/** Reads the rows of runs, and of the runs that their tasks have started. */
export async function readTable(runs: string[], task: string | undefined, signal: AbortSignal) {
  const table: Table = { rows: [], isCut: false }
  let subRuns = 0
  async function rowsOf(run: string, via: string[], given: [string, string][]): Promise<TaskRow[]> {
    const query = { task: via.length ? undefined : task, limit: MAX_ROWS }
    const page = await read<MetricPage>(address(["runs", run, "metrics"], query), signal)
    table.isCut ||= page.next !== null
    const parts = page.items.map(async (item): Promise<TaskRow[]> => {
      const own = Object.entries(item.params)
      if (item.sub_run) {
        if (++subRuns <= MAX_SUB_RUNS) return rowsOf(item.sub_run, [...via, item.task], own)
        table.isCut = true
        return []
      }
      const metrics = Object.entries(item.metrics).map(([name, { last, least, greatest }]) => {
        return [
          name,
          { last: Number(last), least: Number(least), greatest: Number(greatest) },
        ] as const
      })
      return [
        {
          id: `${page.run}/${item.task}`,
          run: page.run,
          task: item.task,
          name: [...via, item.task].join("/"),
          state: item.state,
          attempts: item.attempts,
          isLive: item.state === "RUNNING",
          isComplete: item.complete,
          params: new Map([...given, ...Object.entries(page.params), ...own]),
          metrics: new Map(metrics),
        },
      ]
    })
    return (await Promise.all(parts)).flat()
  }
  const rows = (await Promise.all(runs.map((run) => rowsOf(run, [], [])))).flat()
  const unique = [...new Map(rows.map((row) => [row.id, row])).values()]
  return { rows: unique.slice(0, MAX_ROWS), isCut: table.isCut || unique.length > MAX_ROWS }
}
