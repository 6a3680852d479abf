import { memo } from "react"
import type { Run } from "../api/types"
import { Ago, Took } from "../parts/live"
import { href, runPath } from "../routes/hash"
import { Mark } from "../states/mark"
import { shownState } from "../states/states"
import type { ShownJobs } from "./present_jobs"
import "./jobs.css"

/** Recent jobs, each with its command and why it failed. */
export function Jobs({ jobs: { title, runs } }: { jobs: ShownJobs }) {
  if (runs.length === 0) return null
  return (
    <section className="now-jobs" aria-label={title}>
      <h3>{title}</h3>
      {runs.map((run) => (
        <Row key={run.id} run={run} />
      ))}
    </section>
  )
}

const Row = memo(function Row({ run }: { run: Run }) {
  const { job, state } = run
  const why = state === "FAILED" && (run.failure?.error || run.reason)
  const isWaiting = state === "RUNNING" && !run.counts.RUNNING
  return (
    <a className="now-job" href={href(runPath(run.id))}>
      <Mark state={isWaiting ? "QUEUED" : shownState(run)} />
      <code title={job?.command}>{job?.command}</code>
      <span className="quiet right">
        <Ago time={run.created} />
      </span>
      <span className="now-job-owner quiet cut-text">
        {run.workflow}
        {job?.by && `, by ${job.by}`}
      </span>
      <span className="quiet right">
        {isWaiting ? "waiting" : <Took started={run.started} ended={run.ended} />}
      </span>
      {why && (
        <span className="now-job-why cut-text" title={why}>
          {why}
        </span>
      )}
    </a>
  )
})
