/** The tasks of a run as the page shows them, whichever way the API has sent them. */

import type { Graph, Run, Task, TaskColumns } from "../api/types"
import { ms } from "../parts/time"
import { tone, word } from "../states/states"

/** Times are wall-clock times in ms. */
export interface Bar {
  state: string
  started: number
  ended: number | null
}

export interface TaskRow {
  name: string
  index: number
  /** As `shell` or `python`. */
  kind: string
  /** With dots between nested groups; empty if it has none. */
  task_group: string
  /** Empty unless it is an Airflow task. */
  operator: string
  /** Indexes of the upstream tasks. */
  after: number[]
  /** What lets it run, or not, otherwise than after success. See `task_rules`. */
  rules: string[]
  state: string
  started: number | null
  ended: number | null
  /** What the time chart shows: all attempts, or the time from the first to the last. */
  bars: Bar[]
  /** The progress of a `map`. Large runs are read without it. */
  elements?: Task["elements"]
}

const msOrNull = (time: string | null) => (time === null ? null : ms(time))

/**
 * What runs as a list, as another run or without a worker has no attempts: its time is one bar. So
 * is that of a task that looks for something, of which only the last look is known.
 */
function barsOf(task: Task): Bar[] {
  const { state, started, ended, attempts } = task
  if ((attempts.length === 0 || task.kind === "wait" || task.not_yet) && started !== null) {
    return [{ state, started: ms(started), ended: msOrNull(ended) }]
  }
  return attempts.map((attempt) => ({
    // The attempts of a gang are those of member 0, which is only stopped when another one fails.
    state: (task.members.find((one) => one.blamed && one.attempt === attempt.attempt) ?? attempt)
      .state,
    started: ms(attempt.started),
    ended: msOrNull(attempt.ended),
  }))
}

/** Makes rows of complete tasks. */
export function rowsOfTasks(tasks: Task[]): TaskRow[] {
  const indexes = new Map(tasks.map((task, index) => [task.name, index]))
  return tasks.map((task, index) => ({
    name: task.name,
    index,
    kind: task.kind,
    task_group: task.task_group,
    operator: task.operator,
    after: task.after.flatMap((name) => indexes.get(name) ?? []),
    rules: task.rules,
    state: task.state,
    started: msOrNull(task.started),
    ended: msOrNull(task.ended),
    bars: barsOf(task),
    elements: task.elements,
  }))
}

/** Makes rows of the columns of a large run, and the graph of its workflow. */
export function rowsOfColumns(graph: Graph, columns: TaskColumns): TaskRow[] {
  return graph.tasks.map((task, index) => {
    // A state is absent only if the run is of another version than the graph.
    const state = columns.states[index] ?? "WAITING"
    const started = columns.started_ms[index] ?? null
    const ended = columns.ended_ms[index] ?? null
    const bars = started === null ? [] : [{ state, started, ended }]
    return { ...task, index, state, started, ended, bars }
  })
}

/** Makes rows without a state, for a workflow by itself. */
export const rowsOfGraph = (graph: Graph): TaskRow[] =>
  graph.tasks.map((task, index) => ({
    ...task,
    index,
    state: "",
    started: null,
    ended: null,
    bars: [],
  }))

/** Returns the task that has this element, as `load` for `load.17`; undefined for other names. */
export function taskOfElement(tasks: TaskRow[], name: string): string | undefined {
  const task = /^(.+)\.\d+$/.exec(name)?.[1]
  const isTask = (wanted: string) => tasks.some((row) => row.name === wanted)
  return task && !isTask(name) && isTask(task) ? task : undefined
}

/** Order in which the page looks for a task to select. */
const URGENCY: ((state: string) => boolean)[] = [
  (state) => tone(state) === "bad",
  (state) => tone(state) === "run",
  (state) => tone(state) === "warn" || state === "READY",
  (state) => tone(state) === "wait",
]

/** True for the task that runs the function of a dynamic workflow. */
export const isDriver = ({ rules }: Pick<TaskRow, "rules">): boolean =>
  Boolean(rules?.includes("dynamic"))

/**
 * Returns the task that matters most: the first that failed, else one that runs, else one that
 * waits, else the last that has run. In a dynamic run, it is the workflow's function.
 */
export function chooseTask(tasks: TaskRow[], failure: Run["failure"]): TaskRow | undefined {
  const failed = failure && tasks.find((task) => task.name === failure.task)
  if (failed) return failed
  const driver = tasks.find(isDriver)
  if (driver) return driver
  for (const isUrgent of URGENCY) {
    const found = tasks.find((task) => isUrgent(task.state))
    if (found) return found
  }
  return tasks.findLast((task) => task.started !== null) ?? tasks[0]
}

/** A run with more tasks shows the failed ones first, and its table can be searched. */
export const MANY_TASKS = 200

/** Returns the tasks in the order of the table. */
export function tableOrder(tasks: TaskRow[]): TaskRow[] {
  if (tasks.length <= MANY_TASKS) return tasks
  const hasFailed = (task: TaskRow) => tone(task.state) === "bad"
  return [...tasks.filter(hasFailed), ...tasks.filter((task) => !hasFailed(task))]
}

/** Returns the tasks whose name contains the text, or whose state has this word. */
export function findTasks(tasks: TaskRow[], text: string): TaskRow[] {
  const wanted = text.trim().toLowerCase()
  if (!wanted) return tasks
  return tasks.filter(
    ({ name, state }) => name.toLowerCase().includes(wanted) || word(state).startsWith(wanted),
  )
}

/** Place of a bar in percent of the chart, which shows the time from `from` to `to`. */
export function barPlace(bar: Bar, from: number, to: number): { left: number; width: number } {
  const length = Math.max(1, to - from)
  const share = (time: number) => Math.min(100, Math.max(0, ((time - from) / length) * 100))
  const left = share(bar.started)
  return { left, width: share(bar.ended ?? to) - left }
}
