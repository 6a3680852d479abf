/** Filters of the list of runs: in the address of the page, and in the request. */

/** What the filter by state offers, with the states that the API is asked for. */
export const STATES = {
  failed: ["FAILED"],
  running: ["RUNNING", "CANCELLING"],
  queued: ["QUEUED"],
  paused: ["PAUSED"],
  succeeded: ["SUCCEEDED"],
  cancelled: ["CANCELLED"],
} as const
export type StateName = keyof typeof STATES
export const STATE_NAMES = Object.keys(STATES) as StateName[]
/** `state=open` in an address stands for these. */
const OPEN: StateName[] = ["running", "queued", "paused"]

const HOUR_MS = 3_600_000
/** Times before now that can be chosen. */
export const LAST: Record<string, { title: string; length: number }> = {
  "1h": { title: "Last hour", length: HOUR_MS },
  "24h": { title: "Last 24 hours", length: 24 * HOUR_MS },
  "7d": { title: "Last 7 days", length: 7 * 24 * HOUR_MS },
}

export interface Filters {
  states: StateName[]
  workflow: string
  /** Of the workflow, or empty. */
  tag: string
  owner: string
  /** ID of a backfill, or empty. */
  backfill: string
  /** ID of a run whose tasks have started the runs, or empty. */
  parent: string
  /** A key of LAST, or empty. */
  last: string
  /** RFC 3339, or empty. */
  since: string
  until: string
  /** Only together with a workflow. */
  params: [name: string, value: string][]
  /** A text to find in the logs of these runs, or empty. */
  grep: string
}

const PARAM = "param."

export function readFilters(search: URLSearchParams): Filters {
  const wanted = search.getAll("state").map((state) => state.toLowerCase())
  const states = STATE_NAMES.filter(
    (name) => wanted.includes(name) || (wanted.includes("open") && OPEN.includes(name)),
  )
  const last = search.get("last") ?? ""
  return {
    states,
    workflow: search.get("workflow") ?? "",
    tag: search.get("tag") ?? "",
    owner: search.get("owner") ?? "",
    backfill: search.get("backfill") ?? "",
    parent: search.get("parent") ?? "",
    last: Object.hasOwn(LAST, last) ? last : "",
    since: search.get("since") ?? "",
    until: search.get("until") ?? "",
    grep: search.get("grep") ?? "",
    params: [...search]
      .filter(([name]) => name.startsWith(PARAM))
      .map(([name, value]) => [name.slice(PARAM.length), value]),
  }
}

/** Returns the route of the page with these filters. */
export function toRoute(filters: Filters): string {
  const search = new URLSearchParams()
  for (const state of filters.states) search.append("state", state)
  for (const name of [
    "workflow",
    "tag",
    "owner",
    "backfill",
    "parent",
    "last",
    "since",
    "until",
    "grep",
  ] as const) {
    if (filters[name]) search.set(name, filters[name])
  }
  if (filters.workflow) {
    for (const [name, value] of filters.params) search.append(PARAM + name, value)
  }
  return `/runs${search.size > 0 ? `?${search}` : ""}`
}

type Query = Record<string, string | string[] | undefined>

/** Returns the conditions as parameters of the request. */
export function toQuery(filters: Filters, now: number): Query {
  const { states, workflow, last, params } = filters
  const query: Query = {
    state: states.flatMap((name) => STATES[name]),
    workflow: workflow || undefined,
    tag: filters.tag || undefined,
    owner: filters.owner || undefined,
    backfill: filters.backfill || undefined,
    parent: filters.parent || undefined,
    since: last ? startOf(last, now) : filters.since || undefined,
    until: last ? undefined : filters.until || undefined,
  }
  if (workflow) for (const [name, value] of params) query[PARAM + name] = value
  return query
}

/** Each start gives a new list, so it moves on in steps. */
const STEP_MS = 5 * 60_000

function startOf(last: string, now: number): string | undefined {
  const length = LAST[last]?.length
  if (length === undefined) return undefined
  return new Date(Math.floor((now - length) / STEP_MS) * STEP_MS).toISOString()
}

/** A time as a field of type `datetime-local` shows it, in the zone of the browser. */
export function toLocal(time: string): string {
  const date = new Date(time)
  if (Number.isNaN(date.getTime())) return ""
  return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 16)
}

/** The reverse of `toLocal`. */
export const fromLocal = (text: string): string => (text ? new Date(text).toISOString() : "")
