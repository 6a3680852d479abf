/**
 * What the page "Now" shows, made from the overview and from what it has shown before. Nothing
 * moves under the mouse: what is there keeps its place.
 */

import type {
  Explanation,
  Failing,
  Overview,
  Reason,
  Run,
  RunBrief,
  WorkflowSummary,
} from "../api/types"
import { count } from "../parts/text"
import { moment, ms } from "../parts/time"
import { headline, type Named } from "./present_health"

/** A workflow that fails, or whose failed run runs again. */
export interface Trouble {
  name: string
  failing: Failing
  /** Present state of that run. */
  state: string
  history: RunBrief[]
}

export interface Present {
  trouble: Trouble[]
  others: WorkflowSummary[]
  /** Running runs. A run keeps its row; a row without a run is free for the next one. */
  running: (Run | null)[]
  waiting: { count: number; runs: Run[] }
}

export const NOTHING: Present = {
  trouble: [],
  others: [],
  running: [],
  waiting: { count: 0, runs: [] },
}

/** A run that has succeeded after a retry is shown for this time. */
const SHOW_MENDED_MS = 20_000
/** Between two tasks each run waits for a moment. Those are not listed. */
const MIN_WAIT_MS = 3_000

export function follow(before: Present, overview: Overview, now: number): Present {
  const found = new Map<string, Trouble>()
  for (const workflow of overview.workflows) {
    const old = before.trouble.find(({ name }) => name === workflow.name)
    const trouble = (old && retried(old, workflow, now)) ?? failing(workflow)
    if (trouble) found.set(workflow.name, trouble)
  }
  const names = before.trouble.map(({ name }) => name)
  const added = [...found.values()].filter(({ name }) => !names.includes(name))
  const kept = names.flatMap((name) => found.get(name) ?? [])
  const waiting = overview.waiting.runs.filter((run) => now - ms(run.created) > MIN_WAIT_MS)
  return {
    trouble: [...added, ...kept],
    others: overview.workflows.filter(({ name }) => !found.has(name)),
    running: keepRows(before.running, overview.running.runs),
    waiting: {
      count: overview.waiting.count - overview.waiting.runs.length + waiting.length,
      runs: waiting,
    },
  }
}

function failing({ name, failing, history }: WorkflowSummary): Trouble | null {
  return failing && { name, failing, state: "FAILED", history }
}

/** Returns the trouble with its new state if its run runs again, or has just succeeded. */
function retried(old: Trouble, workflow: WorkflowSummary, now: number): Trouble | null {
  const { run } = old.failing
  if (workflow.failing && workflow.failing.run.seq > run.seq) return null
  const present = workflow.history.find(({ id }) => id === run.id)
  if (!present || present.state === "FAILED" || present.state === "CANCELLED") return null
  if (present.ended && now - ms(present.ended) > SHOW_MENDED_MS) return null
  return { ...old, state: present.state, history: workflow.history }
}

/** Leaves each run in its row. New runs take the rows of those that are gone. */
export function keepRows(before: (Run | null)[], runs: Run[]): (Run | null)[] {
  const left = new Map(runs.map((run) => [run.id, run]))
  const rows = before.map((old) => {
    const run = (old && left.get(old.id)) ?? null
    if (run) left.delete(run.id)
    return run
  })
  for (const run of left.values()) {
    const free = rows.indexOf(null)
    if (free < 0) rows.push(run)
    else rows[free] = run
  }
  while (rows.length > 0 && rows.at(-1) === null) rows.pop()
  return rows
}

/** Reasons to wait that do not end by themselves. */
const NEEDS_PERSON = new Set<Reason["code"]>([
  "no-worker",
  "too-big",
  "worker-troubled",
  "worker-draining",
  "storage",
  "unkillable",
])
/** New workers can need this time, for example those of a cloud. */
const MAX_PATIENCE_MS = 60_000

export interface Wait {
  run: Run
  /** Empty until that is known. */
  why: string
  /** True if no worker can take it. */
  isBlocked: boolean
  /** True if that has lasted so long that a person has to do something. */
  isStuck: boolean
}

export function explainWait(run: Run, explanation: Explanation | undefined, now: number): Wait {
  const reason = explanation?.reasons[0] ?? explanation?.tasks[0]?.reasons[0]
  const isBlocked = reason !== undefined && NEEDS_PERSON.has(reason.code)
  return {
    run,
    why: reason?.text ?? run.reason,
    isBlocked,
    isStuck: isBlocked && now - ms(run.created) > MAX_PATIENCE_MS,
  }
}

/** The numbers of things that need a person, besides failing workflows. */
export interface Needs {
  conditions?: Named[]
  /** Runs that wait for a person. */
  stuck?: number
  /** Runs that no worker can take, even if only since a moment. */
  blocked?: number
  services?: number
  /** Questions that you may approve. */
  asked?: number
  /** Runs and backfills that are held after a restore. */
  held?: number
  /** Your jobs that have failed. */
  jobs?: number
  /** The workflows with failed backfills or outdated dates. */
  dated?: string[]
  /** True if a part of this couldn't be read. */
  isIncomplete?: boolean
}

/** The state of everything in one sentence. It counts each item of the page that needs you once. */
export function sentence({ trouble, running, waiting }: Present, needs: Needs = {}): string {
  const { stuck = 0, services = 0, asked = 0, held = 0, jobs = 0, conditions = [] } = needs
  const failed = trouble.filter(({ state }) => state === "FAILED").map(({ name }) => name)
  const attention = needAttention({
    workflow: new Set([...failed, ...(needs.dated ?? [])]).size,
    service: services,
    approval: asked,
    job: jobs,
  })
  // A problem of the cluster is often the cause of the others.
  const problem = headline(conditions, "error") || (held > 0 ? "Work is held after a restore" : "")
  if (problem || attention) return [problem, attention].filter(Boolean).join(", and ")
  if (stuck > 0) return `${count(stuck, "run")} ${stuck === 1 ? "is" : "are"} stuck`
  const late = [...running, ...waiting.runs].filter((run) => run?.late).length
  if (late > 0) return `${count(late, "run")} ${late === 1 ? "is" : "are"} late`
  if (conditions.length > 0) return headline(conditions, "warning")
  if (needs.blocked) return `${count(needs.blocked, "run")} can't continue yet`
  if (needs.isIncomplete) return "Part of the status is unknown"
  if (trouble.some(({ state }) => state !== "SUCCEEDED")) return "Nothing needs your attention"
  return "All is well"
}

/** As "2 workflows, 1 service and 1 approval need attention", or "" if all numbers are 0. */
function needAttention(numbers: Record<string, number>): string {
  const kinds = Object.entries(numbers).filter(([, total]) => total > 0)
  const parts = kinds.map(([noun, total]) => count(total, noun))
  const last = parts.pop()
  if (!last) return ""
  if (parts.length > 0) return `${parts.join(", ")} and ${last} need attention`
  return `${last} ${kinds[0]?.[1] === 1 ? "needs" : "need"} attention`
}

/** What follows the name of the task: "failed, and 1 more, 4 runs in a row since 02:41". */
export function describeFailure({ run, in_a_row, since }: Failing, now: number): string {
  const { tries = 1, more = 0, call } = run.failure ?? {}
  const parts = [tries > 1 && !call ? `failed after ${tries} attempts` : "failed"]
  if (more > 0) parts.push(`and ${more} more`)
  if (in_a_row > 1) {
    const first = moment(since, now).replace(/:\d\d$/, "")
    parts.push(`${count(in_a_row, "run")} in a row since ${first}`)
  }
  return parts.join(", ")
}

/** The distance between the bars of recent runs, in px. A few runs get wide bars. */
export const pitchOf = (runs: number, width: number): number =>
  Math.max(width > 800 ? 6 : 5, Math.min(48, Math.floor(width / Math.max(1, runs))))

/** The mark of a workflow in a list. Its newest run may have been for an old date. */
export function markOf(paused: boolean, isFailing: boolean, history: RunBrief[]): string {
  if (paused) return "PAUSED"
  if (isFailing) return "FAILED"
  const runs = history.filter(({ trial }) => !trial)
  return runs.find(({ state }) => state !== "FAILED")?.state ?? (runs[0] ? "SUCCEEDED" : "WAITING")
}
