import { type ReactNode, useState } from "react"
import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { Run, RunDetails, Workflow } from "../api/types"
import { TaskCounts } from "../parts/task_counts"
import { ago, moment, took, until } from "../parts/time"
import { TrialLabel } from "../parts/trial_label"
import { backfillRunsPath, href, runPath, workflowPath } from "../routes/hash"
import { State } from "../states/mark"
import { shownState } from "../states/states"
import { dataDate, shownParams, tickText, utcText } from "./tick"
import { Values } from "./values"
import { Warnings } from "./warnings"
import "./head.css"

/** Returns false if there is no such run. */
type OnLeave = (to: "older" | "newer") => Promise<boolean>

interface HeadProps {
  run: RunDetails
  now: number
  /** Goes to the run of the same workflow before or after this one. */
  onLeave: OnLeave
  /** False if the number of its tasks says nothing, as for a job or a dynamic run. */
  hasCounts: boolean
  /** Buttons that change the run. */
  children: ReactNode
}

/** Name, state, times and params of a run. */
export function Head({ run, now, onLeave, hasCounts, children }: HeadProps) {
  return (
    <header className="run-head">
      <div className="run-title">
        <h1>
          <a href={href(workflowPath(run.workflow))}>{run.workflow}</a>{" "}
          <span className="id">{run.id}</span>
          <TrialLabel run={run} />
        </h1>
        {children}
        <nav aria-label={`Runs of ${run.workflow}`}>
          <Leave to="older" text="← Older" shortcut="[" onLeave={onLeave} />
          <Leave to="newer" text="Newer →" shortcut="]" onLeave={onLeave} />
        </nav>
      </div>
      <p className="run-facts">
        <State
          state={shownState(run)}
          {...(run.is_replica && run.state === "CANCELLED" && { text: "stopped" })}
        />
        {run.started && <span>{took(run.started, run.ended, now)}</span>}
        <span>
          {moment(run.created, now)}, {ago(run.created, now)}
        </span>
        <Version run={run} />
        {run.tick_local && <span title={run.tick_local}>run date {tickText(run)}</span>}
        <StartedBy run={run} />
        <Parent run={run} />
        {run.backfill && (
          <a className="text" href={href(backfillRunsPath(run.backfill))}>
            of {run.backfill}
          </a>
        )}
        {run.deadline && !run.late && (
          <span title={moment(run.deadline, now)}>late {until(run.deadline, now)}</span>
        )}
        {hasCounts && <TaskCounts run={run} />}
      </p>
      {run.late && (
        <p className="run-late">
          <State state="LATE" text={`late: ${run.late}`} />
        </p>
      )}
      <DagRun run={run} />
      <Values title="Params" values={shownParams(run)} />
      <Warnings run={run} />
    </header>
  )
}

/** The dates and the run id that the tasks of an Airflow DAG see. */
function DagRun({ run }: { run: Run }) {
  if (!run.dag_run) return null
  const {
    run_id: id,
    logical_date: date,
    data_interval_start: start,
    data_interval_end: end,
  } = run.dag_run
  return (
    <p className="run-facts">
      <span title={date ?? undefined}>
        logical date <b>{date ? dataDate(run) : "none"}</b>
      </span>
      {start && end && start !== end && (
        <span>
          data interval {utcText(start)} to {utcText(end)}
        </span>
      )}
      <span className="cut-text">
        run id <code>{id}</code>
      </span>
    </p>
  )
}

/** The version of the workflow, and the commit that it came from. */
function Version({ run: { workflow, version, trial, tasks } }: { run: Run }) {
  const path = trial ? null : address(["workflows", workflow], { version })
  const commit = useRead<Workflow>(path, { isFixed: true }).data?.origin?.commit
  return (
    <a
      className="text"
      title={commit ? `Commit ${commit}` : undefined}
      href={href(`${workflowPath(workflow)}?show=versions&version=${version}`)}
    >
      version {version}
      {trial && (tasks === 1 ? ", not published" : ", a trial: not published")}
    </a>
  )
}

/** The task of another run that has started this one. */
function Parent({ run: { parent, parent_task: task } }: { run: Run }) {
  const { data } = useRead<Run>(parent && address(["runs", parent]), { isFixed: true })
  if (!parent) return null
  if (!task) return <span>for run {parent}, which was deleted</span>
  return (
    <a className="text" href={href(runPath(parent, task))} title={`Run ${parent}`}>
      for {task} of {data?.workflow ?? parent}
    </a>
  )
}

/** The person or the event that started the run. */
function StartedBy({ run: { workflow, by, event, topic } }: { run: RunDetails }) {
  if (event === null) return by ? <span>by {by}</span> : null
  return (
    <a
      className="text"
      style={{ overflowWrap: "anywhere" }}
      href={href(`${workflowPath(workflow)}?show=schedule`)}
    >
      by event {event} of {topic}
    </a>
  )
}

interface LeaveProps {
  to: "older" | "newer"
  text: string
  shortcut: string
  onLeave: OnLeave
}

function Leave({ to, text, shortcut, onLeave }: LeaveProps) {
  const [isThere, setThere] = useState(true)
  return (
    <button
      type="button"
      className="button plain"
      title={`${to} run of this workflow (press ${shortcut})`}
      onClick={async () => setThere(await onLeave(to))}
    >
      {isThere ? text : `No ${to} run`}
    </button>
  )
}
