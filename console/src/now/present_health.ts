/** Headlines for the cluster's health conditions. */

import type { HealthCondition } from "../api/types"

export type Named = Pick<HealthCondition, "kind" | "subject" | "severity">

/** `*` stands for the subject. */
const TITLES: Record<string, string> = {
  no_leader: "The cluster has no leader",
  frequent_elections: "The leader changes often",
  server_down: "Server * is down",
  server_lagging: "Server * is falling behind",
  low_disk: "Server * is short of disk space",
  slow_disk: "Server * has a slow disk",
  hanging_disk: "The disk of server * hangs",
  clock_skew: "The clock of * is wrong",
  clock_held: "Schedules are held back",
  no_worker: "Group * needs a worker",
  worker_unreachable: "Worker * is unreachable",
  worker_troubled: "Worker * can't run tasks",
  worker_failing: "Tasks keep failing on worker *",
  worker_low_disk: "Worker * is short of disk space",
  stuck_attempts: "Worker * has stuck tasks",
  broken_gpu: "Worker * has a broken GPU",
  server_damage: "Server * has found damaged files",
  worker_damage: "Worker * has found damaged files",
  files_lost: "Stored files are lost",
  few_copies: "Stored files have too few copies",
  ledgers_differ: "The servers' ledgers differ",
  ledgers_uncompared: "The ledgers haven't been compared",
  misplaced_setting: "Node * ignores a setting",
  name_lookups: "Node * has trouble looking up names",
  no_isolation: "Worker * can't isolate teams",
  scrub_overdue: "Server * can't check its files",
  backup_failed: "The backup of server * has failed",
  held_workflow: "* is held since the upgrade",
  many_runs: "* has thousands of unfinished runs",
  private_notebook: "* shows a private notebook to its viewers",
  bucket: "The bucket is unavailable",
  many_keys: "Keys are running out of room",
  many_sessions: "Sessions are running out",
  many_watches: "Server * has many watches",
  many_commands: "Worker * runs many commands",
  skipped_ticks: "* keeps skipping run dates",
}

export function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}

export function titleOf({ kind, subject }: Named): string {
  const title = TITLES[kind]
  if (!title || (title.includes("*") && !subject)) return capitalized(kind.replaceAll("_", " "))
  return title.replace("*", subject)
}

/** Returns the headline for the conditions of one severity, or "" if there are none. */
export function headline(conditions: Named[], severity: Named["severity"]): string {
  const [first, ...others] = conditions.filter((each) => each.severity === severity)
  if (!first) return ""
  if (others.length === 0 || first.kind === "no_leader") return titleOf(first)
  return `The cluster has ${others.length + 1} ${severity === "error" ? "problems" : "warnings"}`
}
