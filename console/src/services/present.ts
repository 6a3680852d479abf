/** How a service is, in the words of `grampus service`. */

import type { Replica, Service, VersionTraffic } from "../api/types"
import { count, number } from "../parts/text"
import { ms } from "../parts/time"

export type Condition =
  | "ready"
  | "updating"
  | "starting"
  | "update failing"
  | "update rejected"
  | "rolling back"
  | "rolled back"
  | "too few ready"
  | "not responding"
  | "failing requests"
  | "no replicas"
  | "asleep"
  | "stopped"

/** The state whose mark a condition has. */
export const MARKS: Record<Condition, string> = {
  ready: "SUCCEEDED",
  updating: "RUNNING",
  starting: "RUNNING",
  "update failing": "FAILED",
  "update rejected": "FAILED",
  "rolling back": "RUNNING",
  "rolled back": "FAILED",
  "too few ready": "UNREACHABLE",
  "not responding": "FAILED",
  "failing requests": "FAILED",
  "no replicas": "CANCELLED",
  asleep: "SUCCEEDED",
  stopped: "CANCELLED",
}

/** Most programs answer within this time. Afterwards a person should look. */
export const PATIENCE_MS = 60_000

/** Since when fewer replicas answer than wanted, in ms; null if enough do. */
export function shortSince(service: Service): number | null {
  if (service.stopped || service.ready >= service.replicas) return null
  const times = service.members.flatMap(({ down_since }) => (down_since ? [ms(down_since)] : []))
  return times.length > 0 ? Math.min(...times) : ms(service.applied_at)
}

const isLate = (service: Service, now: number): boolean =>
  now - (shortSince(service) ?? now) > PATIENCE_MS

/** A first start may download packages and a model. */
const FIRST_PATIENCE_MS = 15 * 60_000

/** True while workers start a service that has never answered, and nothing has gone wrong. */
export function isFirstStart(service: Service, now: number): boolean {
  const { live, failing, rejected, members } = service
  const since = shortSince(service)
  if (live > 0 || failing || rejected || since === null || members.length === 0) return false
  return (
    now - since <= FIRST_PATIENCE_MS &&
    members.every(({ state, worker, attempt }) => state === "STARTING" && worker && attempt === 1)
  )
}

export function conditionOf(service: Service, now: number): Condition {
  const { stopped, replicas, ready, updating, failing } = service
  if (stopped) return "stopped"
  if (isFirstStart(service, now)) return "starting"
  if (replicas > 0 && ready === 0 && (failing || isLate(service, now))) return "not responding"
  if (service.errors) return "failing requests"
  if (replicas === 0) return service.scaling ? "asleep" : "no replicas"
  if (failing) return "update failing"
  if (isLate(service, now)) return "too few ready"
  if (service.rejected) return "update rejected"
  if (service.rolled_back && service.live !== service.version) return "rolling back"
  // Its alias still names the version that was rolled back, so batch jobs cannot use it.
  if (service.alias_rejected) return "rolled back"
  if (updating) return service.live > 0 ? "updating" : "starting"
  return ready < replicas ? "starting" : "ready"
}

/** True if a request gets an answer, now or after it has woken the service. */
export const takesRequests = ({ ready, scaling, stopped, failing }: Service): boolean =>
  ready > 0 || (Boolean(scaling) && !stopped && !failing)

const URGENT: Condition[] = [
  "not responding",
  "failing requests",
  "update failing",
  "too few ready",
  "update rejected",
  "rolled back",
]

/** True if callers get errors, too few replicas answer, or an update stands still or was rejected. */
export const needsPerson = (service: Service, now: number): boolean =>
  URGENT.includes(conditionOf(service, now)) || service.alias_rejected !== ""

/** Services that need a person, the worst ones first, then the others by name. */
export function order(services: Service[], now: number): Service[] {
  const rank = (service: Service) => {
    const place = URGENT.indexOf(conditionOf(service, now))
    return place < 0 ? URGENT.length : place
  }
  return [...services].sort((a, b) => rank(a) - rank(b))
}

/** As "All 3 services answer" or "churn does not answer, 2 services have too few replicas". */
export function sentence(services: Service[], now: number): string {
  const say = (condition: Condition, one: string, many: string) => {
    const found = services.filter((service) => conditionOf(service, now) === condition)
    if (found.length === 0) return []
    return [found.length === 1 ? `${found[0]?.name} ${one}` : `${found.length} services ${many}`]
  }
  const wrong = [
    ...say("not responding", "is not responding", "are not responding"),
    ...say("failing requests", "is failing requests", "are failing requests"),
    ...say("update failing", "cannot be updated", "cannot be updated"),
    ...say("too few ready", "has too few replicas", "have too few replicas"),
    ...say("update rejected", "rejected an update", "rejected an update"),
    ...say("rolled back", "was rolled back", "were rolled back"),
  ]
  if (wrong.length > 0) return wrong.join(", ")
  const wanted = services.filter((each) => !each.stopped && (each.replicas > 0 || each.scaling))
  const starting = wanted.filter(({ ready, replicas }) => ready === 0 && replicas > 0).length
  if (starting > 0) return `${count(starting, "service")} ${starting === 1 ? "is" : "are"} starting`
  if (wanted.length === 0) return services.length > 0 ? "No services are running" : ""
  if (wanted.length === 1) return `${wanted[0]?.name} is healthy`
  return wanted.length === 2
    ? "Both services are healthy"
    : `All ${wanted.length} services are healthy`
}

/** As "revision 4" or "churn@2 (revision 4)". Only models have versions. */
export const revisionName = (revision: number, model: string): string =>
  model ? `${model} (revision ${revision})` : `revision ${revision}`

/** What serves, as "churn@2 (revision 4)", and during an update what comes next. */
export function describeVersion(service: Service): string {
  const { version, live, model, live_model, updating, rejected } = service
  if (live === 0) return revisionName(version, model)
  const serving = revisionName(live, live_model)
  if (!updating || rejected || live === version) return serving
  return `${serving} → ${model && model !== live_model ? model : `revision ${version}`}`
}

/** As "no errors" or "12 errors, 0.4 %". Answers from 400 to 499 are counted apart, as refused. */
export function describeErrors({ requests, failed, refused }: VersionTraffic): string {
  if (requests === 0) return ""
  if (failed === 0) return refused > 0 ? `${number(refused)} refused` : "no errors"
  const share = (100 * failed) / requests
  return `${count(failed, "error")}, ${share < 0.1 ? "under 0.1" : number(Number(share.toPrecision(2)))} %`
}

/** As "p50 3 ms, p95 21 ms". */
export function describeLatency({ p50_ms, p95_ms }: VersionTraffic): string {
  if (p50_ms === null || p95_ms === null) return ""
  return `p50 ${duration(p50_ms)}, p95 ${duration(p95_ms)}`
}

export const duration = (value: number): string =>
  value < 1000 ? `${Number(value.toPrecision(2))} ms` : `${Number((value / 1000).toPrecision(2))} s`

/** Mark and word of a replica. */
export function replicaLook({ state, attempt }: Replica): { state: string; text: string } {
  switch (state) {
    case "READY":
      return { state: "SUCCEEDED", text: "ready" }
    case "UNHEALTHY":
      return { state: "FAILED", text: "unhealthy" }
    case "MOVING":
      return { state: "UNREACHABLE", text: "moving" }
    case "STOPPING":
      return { state: "CANCELLING", text: "stopping" }
    default:
      return attempt > 1
        ? { state: "RETRYING", text: "restarting" }
        : { state: "STARTING", text: "starting" }
  }
}

/** More replicas wait for the same reason. */
const MAX_EXPLAINED = 10

/** Returns the runs of replicas that have no worker: only the scheduler knows why. */
export const explainedRuns = (services: Service[]): string[] =>
  services
    .flatMap(({ members }) => members)
    .filter(({ down_since, worker }) => down_since && !worker)
    .slice(0, MAX_EXPLAINED)
    .map(({ run }) => run)

/**
 * Returns why replicas are missing, each reason once with the number of replicas that have it. `why`
 * has better reasons than the service, by run.
 */
export function missingReasons(
  { members }: Service,
  why: Map<string, string>,
): { reason: string; replicas: number }[] {
  const found = new Map<string, number>()
  for (const { run, down_since, reason: known } of members) {
    const reason = why.get(run) ?? known
    if (down_since && reason) found.set(reason, (found.get(reason) ?? 0) + 1)
  }
  return [...found].map(([reason, replicas]) => ({ reason, replicas }))
}
