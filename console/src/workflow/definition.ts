/** A workflow as the API returns it. Fields with their default value are absent. */

export type ParamType =
  | "str"
  | "int"
  | "float"
  | "bool"
  | "date"
  | "datetime"
  | "decimal"
  | "list"
  | "dict"
  | "json"
  | "duration"

/** Which values a param, or an element of it, may have. */
export interface ValueSchema {
  type?: ParamType
  items?: ValueSchema | ValueSchema[]
  nullable?: boolean
  choices?: unknown[]
  any_of?: ValueSchema[]
  /** The fields of a dataclass or a pydantic model. */
  fields?: Param[]
}

export interface Param extends ValueSchema {
  name: string
  default?: unknown
  required?: boolean
  description?: string
  /** Keys of a dict that can be given as params of their own, like those of a DAG's `conf`. */
  keys?: Param[]
  /** The values that such a key may have. */
  json_schema?: Record<string, unknown>
}

export interface Schedule {
  /** The condition of an Airflow DAG that is scheduled on assets. */
  assets?: object
  cron?: string
  /** In ms. */
  every?: number
  tz?: string
  missed?: string
  overlap?: string
  start?: string
  end?: string
  /** Topic whose events start runs, as "hook/orders". */
  event?: string
  /** Expression over the event. Where it is false, the event starts no run. */
  where?: string
  /** Params of the run, as templates over the tick and the event. */
  params?: Record<string, unknown>
  /** Workflows whose successes start runs: one for each tick, or for each period. */
  after?: string[]
  per?: string
}

/** When somebody is told that the workflow is late. */
export interface Deadline {
  /** A time of day or a cron line. */
  by?: string
  /** How long a run may take, in ms. */
  after?: number
  tz?: string
}

/** Who is told what about its runs. */
export interface Notify {
  on: string[]
  to: string
}

export interface TaskDefinition {
  name: string
  after?: string[]
  action: { type: string; [field: string]: unknown }
  [field: string]: unknown
}

export interface Definition {
  name: string
  tasks: TaskDefinition[]
  params?: Param[]
  schedule?: Schedule
  /** Several schedules by name, in place of the one. */
  schedules?: Record<string, Schedule>
  deadline?: Deadline
  notify?: Notify[]
  description?: string
  tags?: string[]
  owners?: string[]
  [field: string]: unknown
}
