/** What the state of the servers means, in the words of `grampus cluster status`. */

import type { Cluster, HealthCondition, Member, Worker } from "../api/types"
import { number } from "../parts/text"
import { conditionOf, MARKS as WORKER_MARKS } from "../workers/present"

/** States whose marks the states of a server have. */
const MARKS: Record<string, string> = {
  leads: "SUCCEEDED",
  follows: "SUCCEEDED",
  behind: "RETRYING",
  silent: "UNREACHABLE",
  waits: "WAITING",
}

const SERVER_PROBLEMS = ["server_lagging", "low_disk", "slow_disk", "hanging_disk", "clock_skew"]

/** The state whose mark a server has. */
export function markOf({ name, role, state }: Member, conditions: HealthCondition[] = []): string {
  const mark = role === "lost" ? "FAILED" : (MARKS[state] ?? "WAITING")
  const hasProblem = conditions.some(
    ({ kind, subject }) => subject === name && SERVER_PROBLEMS.includes(kind),
  )
  return mark === "SUCCEEDED" && hasProblem ? "ADVICE" : mark
}

const voters = ({ members }: Cluster) => members.filter(({ role }) => role !== "learner")
const answers = ({ role, state }: Member) =>
  role !== "lost" && ["leads", "follows", "behind", "waits"].includes(state)

/** As "The cluster can lose 1 of 3 servers". */
export function sentence(cluster: Cluster): string {
  if (isAlone(cluster))
    return cluster.is_node ? "Running as a single node" : "Running as a single server"
  if (cluster.leader === null) return "No leader: the cluster can't accept changes"
  if (cluster.can_lose === null) return `${cluster.leader} is the leader`
  if (cluster.can_lose < 0) return "Quorum lost: the cluster can't accept changes"
  const all = voters(cluster).length
  return cluster.can_lose === 0
    ? `The cluster cannot lose any of its ${all} voting servers`
    : `The cluster can lose ${cluster.can_lose} of ${all} servers`
}

export const isAlone = ({ members }: Cluster): boolean => members.length === 1

/** The advice without what the page explains elsewhere: its conditions, and how to add servers. */
export function adviceToShow(cluster: Cluster): string[] {
  const kinds = cluster.conditions.map(({ kind }) => kind)
  return cluster.advice
    .filter((text) => !kinds.includes(cluster.advice_kinds?.[text] ?? ""))
    .filter((text) => text !== cluster.growth_advice)
}

/** The voters in the order of their names, and how many of them writes need. */
export function majority(cluster: Cluster): { votes: boolean[]; needed: number } {
  const votes = voters(cluster).map(answers)
  return { votes, needed: Math.floor(votes.length / 2) + 1 }
}

/** As "has all entries" or "1,204 entries behind"; empty if that is unknown. */
export function describeLag({ behind, lacks }: Member): string {
  if (behind === null) return ""
  if (behind > 0) return `${number(behind)} ${behind === 1 ? "entry" : "entries"} behind`
  return lacks > 0 ? `missing ${number(lacks)} run files` : "up to date"
}

/** Divides a sentence of the advice into text and the commands that it names. */
export function splitCommands(text: string): { text: string; isCommand: boolean }[] {
  // A command ends where the sentence goes on, or with it.
  return text
    .split(/(\bgrampus [a-z].*?(?=, |; |\. |\.?$))/)
    .map((part, index) => ({ text: part, isCommand: index % 2 === 1 }))
    .filter((part) => part.text !== "")
}

/** What the leader knows about a worker that may itself report no problem. */
const WORKER_PROBLEMS: Record<string, string> = {
  worker_unreachable: "unreachable",
  worker_failing: "tasks keep failing",
  worker_low_disk: "is short of disk space",
  stuck_attempts: "has stuck tasks",
  broken_gpu: "has a broken GPU",
  clock_skew: "its clock is wrong",
}
const WORKER_WORDS: Record<string, string> = {
  live: "healthy",
  silent: "not responding",
  troubled: "can't start tasks",
}

function healthOf(worker: Worker, conditions: HealthCondition[]) {
  const own = conditionOf(worker)
  const isDown = own === "silent" || own === "troubled"
  const kinds = conditions.filter(({ subject }) => subject === worker.name).map(({ kind }) => kind)
  const problem =
    worker.stuck > 0
      ? WORKER_PROBLEMS.stuck_attempts
      : kinds.map((kind) => WORKER_PROBLEMS[kind]).find(Boolean)
  return problem && !isDown
    ? { worker, state: "ADVICE", text: problem, isWell: false }
    : { worker, state: WORKER_MARKS[own], text: WORKER_WORDS[own] ?? own, isWell: !isDown }
}

/** The mark and word of each worker that runs or is missing. Those with a problem come first. */
export const workerHealth = (workers: Worker[], conditions: HealthCondition[]) =>
  workers
    .map((worker) => healthOf(worker, conditions))
    .filter(({ worker, isWell }) => worker.state === "LIVE" || !isWell)
    .sort((a, b) => Number(a.isWell) - Number(b.isWell))
