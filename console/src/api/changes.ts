/** Changes of runs. Each returns after the page has read the new state. */

import type { SameTick } from "../run/tick"
import { connection } from "./connection"
import { address, Problem, read, send } from "./http"
import { refresh } from "./queries"

const RETRY_MS = 1_000
/** Returns true if the change may have happened although there was no answer. */
const isUnknown = (error: unknown): error is Problem =>
  error instanceof Problem && (error.status === 504 || error.status === 0)

/** Reads a run until the server answers. Returns false if there is no such run. */
async function lookAt(run: string): Promise<boolean> {
  for (;;) {
    try {
      await read(address(["runs", run]))
      return true
    } catch (error) {
      if (error instanceof Problem && error.status === 404) return false
      await new Promise((resolve) => setTimeout(resolve, connection.pause(RETRY_MS)))
    }
  }
}

/**
 * Sends a change of a run. Throws a Problem; if the outcome is unknown, only after the run has been
 * read again, so that nobody repeats what has happened.
 */
async function change<T>(run: string, path: string, body?: unknown): Promise<T> {
  try {
    return await send<T>(path, { body })
  } catch (error) {
    if (!isUnknown(error)) throw error
    await lookAt(run)
    const detail = `${error.message}. The run has been reloaded, so you see its current state.`
    throw new Problem(error.status, error.kind, detail)
  } finally {
    await refresh()
  }
}

/** Does `action` with a run, as `pause`. */
export const changeRun = (
  run: string,
  action: "pause" | "resume" | "cancel" | "retry",
  query: { from?: string; now?: boolean; dependents?: boolean } = {},
): Promise<unknown> => change(run, address(["runs", run, action], query))

/** Gives up the attempt of a task on an unreachable worker, so that it starts again elsewhere. */
export const declareLost = (run: string, task: string): Promise<unknown> =>
  change(run, address(["runs", run, "tasks", task, "declare-lost"]))

/** Ends one task of a run. */
export const cancelTask = (run: string, task: string): Promise<unknown> =>
  change(run, address(["runs", run, "tasks", task, "cancel"]))

export type SettableState = "SUCCEEDED" | "SKIPPED" | "FAILED"

/** Says how a task has ended, instead of running it. */
export const setTask = (
  run: string,
  task: string,
  state: SettableState,
  value?: unknown,
): Promise<unknown> => change(run, address(["runs", run, "tasks", task, "set"]), { state, value })

/** Answers the question that the person has read. Without `fields`, it declines. */
export const answerQuestion = (
  { run, task, id }: { run: string; task: string; id: number },
  reason: string,
  fields?: Record<string, unknown>,
): Promise<unknown> =>
  change(run, address(["runs", run, "tasks", task, "answer"]), {
    approve: fields !== undefined,
    question: id,
    reason,
    fields,
  })

/** Starts the run `id`. If the response is lost but the run exists, that is a success. */
async function start(id: string, request: object): Promise<void> {
  try {
    await send(address(["runs"]), { body: { ...request, id } })
  } catch (error) {
    if (!isUnknown(error) || !(await lookAt(id))) throw error
  } finally {
    await refresh()
  }
}

/** Starts the run whose plan was made for `request`. */
export const startRerun = (id: string, request: object): Promise<unknown> => start(id, request)

/** Starts a run with the ID `id`. Without `when`, its tick is now. */
export const startRun = (
  id: string,
  workflow: string,
  params: Record<string, unknown>,
  when: SameTick = {},
): Promise<unknown> => start(id, { workflow, params, ...when })
