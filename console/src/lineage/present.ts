import type { ServedPeriod, SourceRun } from "../api/types"

/** What a run was to the run that it feeds. */
export const RELATIONS: Record<SourceRun["relation"], string> = {
  trained: "Training run",
  read: "Read from",
  awaited: "Waited for",
  started: "Started by",
  called: "Sub-workflow",
  reused: "Reused from",
}

/** The newest period of each service: how it has the version now, or had it last. */
export function latestByService(periods: ServedPeriod[]): ServedPeriod[] {
  return periods.filter(
    (period, at) => periods.findIndex(({ service }) => service === period.service) === at,
  )
}

/** A line for each input of a run, other than datasets. */
export function describeInputs(run: Pick<SourceRun, "inputs">): string[] {
  return run.inputs.map(({ kind, name, digest, source }) =>
    kind === "declared"
      ? `Declared ${name}${digest && ` (${digest})`}${source && ` from ${source}`}`
      : `Read ${kind} ${name}`,
  )
}

/** The commit of a run in a few words, or "". */
export function describeCommit(run: Pick<SourceRun, "commit" | "branch" | "dirty">): string {
  if (!run.commit) return ""
  const branch = run.branch && ` on ${run.branch}`
  return `${run.commit.slice(0, 8)}${branch}${run.dirty ? ", with uncommitted changes" : ""}`
}
