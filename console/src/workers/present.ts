/** What a worker needs, in the words of `grampus worker list`. */

import type { Worker } from "../api/types"
import { count, number } from "../parts/text"

export type Condition = "live" | "silent" | "troubled" | "draining" | "drained" | "ended"

/** The state whose mark a condition has. */
export const MARKS: Record<Condition, string> = {
  live: "SUCCEEDED",
  silent: "UNREACHABLE",
  troubled: "FAILED",
  draining: "PAUSED",
  drained: "PAUSED",
  ended: "CANCELLED",
}

export function conditionOf(worker: Worker): Condition {
  if (worker.state !== "LIVE") return "ended"
  if (worker.trouble) return "troubled"
  if (!worker.connected) return "silent"
  if (worker.draining) return worker.busy > 0 ? "draining" : "drained"
  return "live"
}

const URGENT: Condition[] = ["troubled", "silent"]
const isUrgent = (worker: Worker) => URGENT.includes(conditionOf(worker)) || worker.stuck > 0

/** Workers that need a person, then the others by name, and those that have ended by themselves. */
export function order(workers: Worker[]): { live: Worker[]; ended: Worker[] } {
  const live = workers.filter((worker) => worker.state === "LIVE")
  return {
    live: [...live.filter(isUrgent), ...live.filter((worker) => !isUrgent(worker))],
    ended: workers.filter((worker) => worker.state !== "LIVE"),
  }
}

/** As "Both workers answer" or "w2 does not answer". `noticed` has what only the leader knows. */
export function sentence(live: Worker[], noticed: string[] = []): string {
  if (live.length === 0) return "No workers are running"
  const found = new Map<Condition, Worker[]>()
  for (const worker of live) {
    const condition = conditionOf(worker)
    found.set(condition, [...(found.get(condition) ?? []), worker])
  }
  const say = (workers: Worker[] | undefined, one: string, many: string) =>
    !workers
      ? []
      : workers.length === 1
        ? [`${workers[0]?.name} ${one}`]
        : [`${workers.length} workers ${many}`]
  const wrong = [
    ...say(found.get("troubled"), "cannot start tasks", "cannot start tasks"),
    ...say(found.get("silent"), "is not responding", "are not responding"),
    ...(noticed.length > 2 ? [`${noticed.length} workers need attention`] : noticed),
  ]
  if (wrong.length > 0) return wrong.join(", ")
  if (live.length === 1) return `${live[0]?.name} is healthy`
  return live.length === 2 ? "Both workers are healthy" : `All ${live.length} workers are healthy`
}

/** As "5 of 12 slots are busy". Slots of workers that do not answer are not counted. */
export function describeSlots(live: Worker[]): string {
  const answering = live.filter((worker) => worker.connected)
  const sum = (key: "slots" | "busy") => answering.reduce((all, worker) => all + worker[key], 0)
  return `${number(sum("busy"))} of ${count(sum("slots"), "slot")} busy`
}

export function describeIsolation(worker: Pick<Worker, "isolation" | "isolation_on">): string {
  return worker.isolation_on ? `Isolation level: ${worker.isolation}` : "Isolation is off"
}
