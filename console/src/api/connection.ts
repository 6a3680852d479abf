/** Whether the server answers, since when it does not, and whether its answers are outdated. */

import { useSyncExternalStore } from "react"
import { serverNow } from "./server_time"

export interface Connection {
  /** Time in ms of the last answer before the connection was lost; null while it works. */
  lostSince: number | null
  /** Age in ms of the answers of a server without a majority; null if they are current. */
  outdatedBy: number | null
}

/** Pauses after the first failed attempt, the second one and so on. */
const RETRY_AFTER_MS = [1_000, 2_000, 5_000, 10_000]
/** A page sends several requests at once. Those that fail within this time are one attempt. */
const SAME_ATTEMPT_MS = 500
/** One per page: a pause that changed with each failure would keep restarting other timers. */
const JITTER = 0.8 + 0.4 * Math.random()

let state: Connection = { lostSince: null, outdatedBy: null }
let lastAnswer = serverNow()
let lastFailure = 0
/** Number of attempts since the last answer that have failed. */
let failures = 0
/** Pause before the next attempt, in ms. */
let retryAfter = 0
const listeners = new Set<() => void>()

function change(next: Partial<Connection>): void {
  state = { ...state, ...next }
  for (const listener of listeners) listener()
}

export const connection = {
  answered(): void {
    lastAnswer = serverNow()
    failures = 0
    if (state.lostSince !== null) change({ lostSince: null })
  },
  failed(): void {
    const now = Date.now()
    if (failures === 0 || now - lastFailure > SAME_ATTEMPT_MS) {
      const pause = RETRY_AFTER_MS[failures] ?? 10_000
      retryAfter = pause * JITTER
      failures += 1
      lastFailure = now
    }
    change({ lostSince: state.lostSince ?? lastAnswer })
  },
  /** `header` is that of an answer that was read without a majority, or null. */
  outdated(header: string | null): void {
    const age = header === null ? null : Number(header)
    if (age !== state.outdatedBy) change({ outdatedBy: age })
  },
  /**
   * Time in ms until the next request, for something that is read every `interval` ms. It changes
   * only after an attempt: a timer starts again when its time changes, and pages are drawn each
   * second.
   */
  pause(interval: number): number {
    return state.lostSince === null ? interval : Math.max(interval, retryAfter)
  },
}

function subscribe(listener: () => void): () => void {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

export function useConnection(): Connection {
  return useSyncExternalStore(subscribe, () => state)
}

/** Returns false while no server could confirm a change, so that buttons wait. */
export function useMayChange(): boolean {
  const { lostSince, outdatedBy } = useConnection()
  return lostSince === null && outdatedBy === null
}
