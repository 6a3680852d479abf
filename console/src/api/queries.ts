/** Reads of the API that pages repeat while they are visible. */

import {
  keepPreviousData,
  QueryClient,
  queryOptions,
  type UseQueryResult,
  useQueries,
  useQuery,
} from "@tanstack/react-query"
import { useEffect, useRef } from "react"
import { connection } from "./connection"
import { type Problem, read } from "./http"
import { shareUnchanged } from "./names"

/** How often pages ask, in ms: for what runs now, and for the rest. */
export const LIVE_MS = 1_000
export const CALM_MS = 5_000

export const queries = new QueryClient({
  defaultOptions: {
    queries: {
      structuralSharing: shareUnchanged,
      // The next read is the retry, after the pause that `connection` gives.
      retry: false,
      staleTime: 500,
      refetchOnWindowFocus: true,
      networkMode: "always",
    },
    mutations: { retry: false, networkMode: "always" },
  },
})

type Every = number | false

export interface Reading<T> {
  /** Reads again after so many ms; false reads once. It can depend on what was read last. */
  every?: Every | ((data: T | undefined) => Every)
  /** The answer never changes, and is read once for all pages. */
  isFixed?: boolean
  /** Keeps the data of the address before, until that of the new one has arrived. */
  keep?: boolean
}

/** Options of a query that reads `path` of the API, or nothing while it is null. */
export function readOptions<T>(path: string | null, reading: Reading<T> = {}) {
  const { every = CALM_MS } = reading
  return queryOptions<T, Problem>({
    queryKey: [path],
    queryFn: ({ signal }) => read<T>(path as string, signal),
    enabled: path !== null,
    refetchInterval: ({ state }) => {
      const interval = typeof every === "function" ? every(state.data) : every
      // What has been deleted does not come back.
      return interval === false || state.error?.status === 404 ? false : connection.pause(interval)
    },
    ...(reading.isFixed && { staleTime: Number.POSITIVE_INFINITY, refetchInterval: false }),
    ...(reading.keep && { placeholderData: keepPreviousData }),
  })
}

/** Reads `path` of the API, or nothing while it is null. A hidden page does not ask. */
export const useRead = <T>(
  path: string | null,
  reading: Reading<T> = {},
): UseQueryResult<T, Problem> => useQuery<T, Problem>(readOptions(path, reading))

/** Reads several paths, and returns what is known of each. */
export function useReads<T>(paths: string[], every: number): (T | undefined)[] {
  return useQueries({
    queries: paths.map((path) => ({
      queryKey: [path],
      queryFn: ({ signal }: { signal: AbortSignal }) => read<T>(path, signal),
      refetchInterval: () => connection.pause(every),
    })),
    combine: (results) => results.map(({ data }) => data),
  })
}

/** Reads everything again whose address begins with `start`, after a change. */
export function refresh(start = ""): Promise<void> {
  return queries.invalidateQueries({
    predicate: ({ queryKey }) => typeof queryKey[0] === "string" && queryKey[0].startsWith(start),
  })
}

/**
 * Reads everything again whose address begins with `start` when `state` has changed. Answers come
 * at different times: without this, a task would go on for seconds after the end of its run.
 */
export function useRefreshAfter(state: string | undefined, start: string): void {
  const before = useRef({ state, start })
  useEffect(() => {
    const last = before.current
    before.current = { state, start }
    if (last.start === start && last.state && last.state !== state) void refresh(start)
  }, [state, start])
}
