/** How each state of a run, task, attempt or dataset looks and what it is called. */

/** Group of states with the same colour and shape. */
export type Tone = "ok" | "bad" | "run" | "warn" | "wait" | "cut" | "off"

interface Look {
  tone: Tone
  word: string
}

const LOOKS: Record<string, Look> = {
  SUCCEEDED: { tone: "ok", word: "succeeded" },
  FAILED: { tone: "bad", word: "failed" },
  TIMED_OUT: { tone: "bad", word: "timed out" },
  RUNNING: { tone: "run", word: "running" },
  STARTING: { tone: "run", word: "starting" },
  CANCELLING: { tone: "run", word: "cancelling" },
  RETRYING: { tone: "warn", word: "retrying" },
  UNREACHABLE: { tone: "warn", word: "worker unreachable" },
  LOST: { tone: "warn", word: "lost" },
  ADVICE: { tone: "warn", word: "to do" },
  LATE: { tone: "warn", word: "late" },
  PAUSED: { tone: "warn", word: "paused" },
  WAITING: { tone: "wait", word: "waiting" },
  READY: { tone: "wait", word: "ready" },
  QUEUED: { tone: "wait", word: "queued" },
  UPSTREAM_FAILED: { tone: "cut", word: "not reached" },
  SKIPPED: { tone: "cut", word: "skipped" },
  CANCELLED: { tone: "off", word: "cancelled" },
  CURRENT: { tone: "ok", word: "current" },
  REJECTED: { tone: "bad", word: "rejected" },
  INCOMPLETE: { tone: "warn", word: "incomplete" },
  MISSING: { tone: "warn", word: "dates missing" },
  UPDATING: { tone: "run", word: "updating" },
  OUTDATED: { tone: "warn", word: "outdated" },
  EMPTY: { tone: "wait", word: "not written yet" },
}

/** States that do not change any more, unless somebody runs the task again. */
const FINAL = new Set([
  "SUCCEEDED",
  "FAILED",
  "TIMED_OUT",
  "UPSTREAM_FAILED",
  "SKIPPED",
  "CANCELLED",
  "LOST",
])

/** An unknown state is shown as its word: the server can be newer than this page. */
export const tone = (state: string): Tone => LOOKS[state]?.tone ?? "wait"
export const word = (state: string): string =>
  LOOKS[state]?.word ?? state.toLowerCase().replaceAll("_", " ")
export const isFinal = (state: string): boolean => FINAL.has(state)

/** Order in which the parts of a bar are drawn. */
export const TONES: Tone[] = ["bad", "ok", "run", "warn", "wait", "cut", "off"]

/** Adds up numbers of tasks by tone. */
export function byTone(counts: Record<string, number>): Map<Tone, number> {
  const found = new Map<Tone, number>()
  for (const [state, count] of Object.entries(counts)) {
    found.set(tone(state), (found.get(tone(state)) ?? 0) + count)
  }
  return found
}

/** A run in which nothing runs, but something could, waits, although its state is RUNNING. */
export function shownState(run: { state: string; counts: Record<string, number> }): string {
  const { RUNNING, READY, RETRYING, WAITING } = run.counts
  const waits = !RUNNING && (READY || RETRYING || WAITING)
  return run.state === "RUNNING" && waits ? "WAITING" : run.state
}
