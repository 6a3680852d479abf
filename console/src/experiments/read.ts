/** Reads the views of `experiments/views/` on the server. */

import { useQueries, useQuery } from "@tanstack/react-query"
import { useRef } from "react"
import { connection } from "../api/connection"
import { address, type Problem, send } from "../api/http"
import type { Extremes } from "../comparison/extremes"
import { useSettled } from "../parts/settled"
import { useWantedCharts } from "../tracking/charts"
import { type Curves, loggedValue } from "../tracking/curves"
import type { LoggedRow, Value } from "./present"

/** The first request starts MLflow on the server. */
export const TIMEOUT_MS = 120_000
/** How often a page asks: while runs log, and otherwise. */
export const LOGGING_MS = 5_000
export const RESTING_MS = 30_000

type Query = Record<string, string | number | undefined>

const viewAddress = (view: string, query: Query) => address(["mlflow", "console", view], query)
const ask = <T>(path: string, signal: AbortSignal) =>
  send<T>(path, { method: "GET", signal, timeoutMs: TIMEOUT_MS })

/** Reads a view, and again after the time in ms that `every` returns. */
export function useExperimentView<T>(
  view: string,
  query: Query | null,
  every: (data: T | undefined) => number = () => RESTING_MS,
) {
  const path = query && viewAddress(view, query)
  return useQuery<T, Problem>({
    queryKey: [path],
    queryFn: ({ signal }) => ask<T>(path as string, signal),
    enabled: path !== null,
    structuralSharing: false,
    refetchInterval: ({ state }) => connection.pause(every(state.data)),
  })
}

interface ExtremesPage {
  runs: Record<string, [least: number, greatest: number]>
  next: string | null
}

async function readExtremes(query: Query, signal: AbortSignal) {
  const extremes: Extremes = new Map()
  let pages = 0
  for (let start: string | null = ""; start !== null; pages++) {
    const page: ExtremesPage = await ask(viewAddress("extremes", { ...query, start }), signal)
    for (const [id, values] of Object.entries(page.runs)) extremes.set(id, values)
    start = page.next
  }
  return { extremes, pages }
}

/** Reads the extremes of a metric, and again after `every` ms for each page that they fill. */
export function useExtremes(query: Query | null, every: number) {
  const { data, error, isLoading } = useQuery({
    queryKey: ["extremes", query],
    queryFn: ({ signal }) => readExtremes(query ?? {}, signal),
    enabled: query !== null,
    structuralSharing: false,
    refetchInterval: ({ state }) => connection.pause(every * (state.data?.pages ?? 1)),
  })
  return { extremes: data?.extremes, error, isLoading }
}

interface CurvesAnswer {
  curves: Record<string, [step: number, at: number, value: Value][]>
  has_more: boolean
}

/** The server reads one run at a time. More requests would only take the page's connections. */
let lastRead: Promise<unknown> = Promise.resolve()

async function readCurves(path: string, signal: AbortSignal) {
  const reading = lastRead.then(() => ask<CurvesAnswer>(path, signal))
  lastRead = reading.catch(() => undefined)
  const answer = await reading
  const curves: Curves = new Map()
  for (const [name, points] of Object.entries(answer.curves)) {
    curves.set(
      name,
      points.map(([step, at, value]) => ({
        step,
        at,
        value: loggedValue(Number(value)),
        attempt: 1,
      })),
    )
  }
  return { curves, hasMore: answer.has_more }
}

type Answer = Awaited<ReturnType<typeof readCurves>>

/** The curves that the address asks for, of each run as it arrives. `leading` are read first. */
export function useLoggedCurves(runs: LoggedRow[], leading: string[]) {
  const { find, limit, axis } = useWantedCharts()
  const settled = useSettled(find)
  const results = useQueries({
    queries: runs.map(({ id, status, metrics }) => {
      const hasAll = Object.keys(metrics).length <= limit
      const choice = hasAll ? {} : { find: settled, axis, leading: JSON.stringify(leading) }
      const path = viewAddress("curves", { run: id, limit, ...choice })
      return {
        // A script can still log to a run that has ended.
        queryKey: ["logged curves", path, status === "RUNNING" || metrics],
        queryFn: ({ signal }: { signal: AbortSignal }) => readCurves(path, signal),
        structuralSharing: false,
        staleTime: RESTING_MS,
        refetchInterval: () => status === "RUNNING" && connection.pause(LOGGING_MS),
      }
    }),
  })
  // A run keeps its charts, and the field that finds them, until its next answer arrives.
  const shown = useRef(new Map<string, Answer | undefined>())
  const answers = runs.map(({ id }, at) => results[at]?.data ?? shown.current.get(id))
  shown.current = new Map(runs.map(({ id }, at) => [id, answers[at]]))
  return {
    curves: answers.map((answer) => answer?.curves),
    hasMore: answers.some((answer) => answer?.hasMore),
    isReading: results.some(({ isPending }) => isPending),
    error: results.find(({ error }) => error)?.error,
  }
}
