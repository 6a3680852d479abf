/** What the server says about experiments, and how pages show it. Without React, for tests. */

import { own } from "../api/names"
import type { Row } from "../comparison/rows"
import { experimentRunPath } from "../routes/hash"
import { loggedValue } from "../tracking/curves"

/** A number, or "NaN". */
export type Value = number | string

export interface Link {
  id: string
  name: string
}

export interface Summary extends Link {
  runs: number
  running: number
  failed: number
  started: number | null
  users: string[]
  metrics: { name: string; runs: number; least: number; greatest: number }[]
}

export interface LoggedRow extends Link {
  status: string
  user: string | null
  started: number | null
  ended: number | null
  params: Record<string, string>
  metrics: Record<string, Value>
  tags: Record<string, string>
}

export interface LoggedTable {
  experiment: string
  total: number
  rows: LoggedRow[]
}

export interface LoggedRun {
  row: LoggedRow
  experiment: Link
  parent: Link | null
  nested_runs: number
  is_deleted: boolean
  location: string
  differing_params: string[]
  datasets: { name: string; digest: string; source: string }[]
  models: (Link & { location: string })[]
  versions: { model: string; version: number; source: string; aliases: string[] }[]
}

const STATES = { FINISHED: "SUCCEEDED", KILLED: "CANCELLED", SCHEDULED: "QUEUED" }
const STORED_HERE = "mlflow-artifacts:/"

/** MLflow's status as the state of a task. */
export const stateOf = (status: string): string => own(STATES, status) ?? status

export const toRow = (run: LoggedRow): Row => ({
  id: run.id,
  name: run.name || run.id,
  path: experimentRunPath(run.id),
  state: stateOf(run.status),
  parent: run.tags["mlflow.parentRunId"],
  started: run.started ?? undefined,
  params: new Map(Object.entries(run.params)),
  metrics: new Map(
    Object.entries(run.metrics).map(([name, value]) => [name, loggedValue(Number(value))]),
  ),
  tags: new Map([...Object.entries(run.tags), ["user", run.user ?? ""]]),
})

/** True for a condition in MLflow's syntax. Any other text is part of a name. */
export const isFilter = (text: string): boolean =>
  /^\s*(metrics?|params?|parameters?|tags?|attributes?|attr|datasets?)\./i.test(text) ||
  /\s(=|!=|[<>]=?)\s|\s(i?like|in)\s*['"(]/i.test(text)

/** True if a lowercase text is a run's ID, a part of its name, or a param such as `lr=0.1`. */
export const matches = ({ id, name, params }: LoggedRow, text: string): boolean =>
  id === text ||
  (name ?? "").toLowerCase().includes(text) ||
  (text.includes("=") &&
    Object.entries(params).some((param) => param.join("=").toLowerCase() === text))

const OFTEN_TUNED =
  /(^|_)(lr|learning_rate|batch_size|epochs|weight_decay|optim|optimizer|model|name_or_path|depth|estimators)$/

/** Orders a run's params: those that people tune, then plain values, then switches and structures. */
export function paramRank(name: string, value: string): number {
  if (/^([[{]|(none|null|true|false|)$)/i.test(value)) return 2
  return OFTEN_TUNED.test(name) ? 0 : 1
}

/** Where a dataset comes from. MLflow stores that as JSON, with other fields for each kind. */
export function sourceText(source: string): string {
  try {
    const { uri, url, tags, ...rest } = JSON.parse(source)
    const place = Object.keys(rest).length === 0 && (uri ?? url ?? tags?.["mlflow.source.name"])
    return typeof place === "string" ? place : source
  } catch {
    return source
  }
}

/** Returns the path of a folder of artifacts, or null if the cluster doesn't store them. */
export const folderOf = (location: string): string | null =>
  location.startsWith(STORED_HERE) ? location.slice(STORED_HERE.length) : null
