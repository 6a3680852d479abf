/** Pages on which the log, the report or the items of a task fills the window. */

import type { ReactNode } from "react"
import { useLocation } from "wouter"
import { address } from "../api/http"
import { CALM_MS, LIVE_MS, useRead } from "../api/queries"
import type { Run, RunPage, Task } from "../api/types"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { useTitle } from "../parts/title"
import {
  go,
  href,
  latestReportPath,
  outputPath,
  runPath,
  useHashSearch,
  workflowPath,
} from "../routes/hash"
import { Attempts } from "../run/attempts"
import { ItemTable } from "../run/item_table"
import { Log } from "../run/log"
import { Notebook } from "../run/notebook"
import { runDate } from "../run/tick"
import { STREAMS, type Target } from "../run/use_log"
import { State } from "../states/mark"
import { isFinal } from "../states/states"
import "./output.css"

interface OutputProps {
  run: string
  task: string
}

function useOutput({ run: id, task: name }: OutputProps) {
  const run = useRead<Run>(address(["runs", id]))
  const task = useRead<Task>(address(["runs", id, "tasks", name]), {
    every: (data) => (data && isFinal(data.state) ? CALM_MS : LIVE_MS),
  })
  return { run: run.data, task: task.data, error: run.error ?? task.error }
}

function readTarget(query: URLSearchParams): Target | undefined {
  const stream = STREAMS.find((name) => name === query.get("stream"))
  const offset = Number(query.get("offset"))
  const isValid = stream && Number.isSafeInteger(offset) && offset >= 0
  return isValid ? { stream, offset, text: query.get("find") ?? "" } : undefined
}

/**
 * The log of a task. `?attempt=2` chooses an attempt; the default is the last one. `stream`,
 * `offset` and `find` open it at a hit.
 */
export function LogPage(props: OutputProps) {
  useTitle(`Log of ${props.task}`)
  const { run, task, error } = useOutput(props)
  const query = new URLSearchParams(useHashSearch())
  const chosen = Number(query.get("attempt"))
  const attempt = task?.attempts.find((one) => one.attempt === chosen) ?? task?.attempts.at(-1)
  return (
    <Frame run={run} task={task} error={error}>
      {run && task && task.attempts.length > 1 && (
        <Attempts
          attempts={task.attempts}
          shown={attempt}
          onAttempt={(number) =>
            go(`${outputPath(run.id, task.name, "log")}?attempt=${number}`, { replace: true })
          }
        />
      )}
      {run && task && attempt && (
        <Log
          key={`${attempt.attempt} ${query}`}
          target={readTarget(query)}
          run={run.id}
          attempt={attempt}
          isLook={task.not_yet}
          isPage
        />
      )}
      {task && !attempt && <p className="empty">This task has no log.</p>}
    </Frame>
  )
}

/** The notebook that a task has executed. Its code is hidden unless the address has `?code`. */
export function NotebookPage(props: OutputProps) {
  useTitle(props.task)
  const { run, task, error } = useOutput(props)
  const showsCode = new URLSearchParams(useHashSearch()).has("code")
  const [path] = useLocation()
  const attempt = task?.kind === "notebook" && task.output ? task.attempts.at(-1) : undefined
  return (
    <Frame run={run} task={task} error={error}>
      {run && task && attempt && (
        <Notebook run={run.id} task={task.name} attempt={attempt.attempt} hidesCode={!showsCode}>
          <a className="button plain" href={href(latestReportPath(run.workflow, task.name))}>
            Latest report
          </a>
          <button
            type="button"
            className="button plain"
            onClick={() => go(showsCode ? path : `${path}?code`, { replace: true })}
          >
            {showsCode ? "Hide code" : "Show code"}
          </button>
        </Notebook>
      )}
      {task && !attempt && <p className="empty">This task has no executed notebook in this run.</p>}
    </Frame>
  )
}

/** The inputs and results of a task that runs for each item of a list. */
export function ItemsPage(props: OutputProps) {
  useTitle(`Items of ${props.task}`)
  const { run, task, error } = useOutput(props)
  return (
    <Frame run={run} task={task} error={error}>
      {run && task?.elements && <ItemTable run={run.id} task={task} />}
      {task && !task.elements && <p className="empty">This task has no items.</p>}
    </Frame>
  )
}

/** So many successful runs are compared, because a backfill adds runs for old dates. */
const CANDIDATES = 100

/** The report of the successful run with the latest date, at an address that stays the same. */
export function LatestReportPage({ name, task }: { name: string; task: string }) {
  const query = { workflow: name, state: "SUCCEEDED", limit: CANDIDATES }
  const { data, error } = useRead<RunPage>(address(["runs"], query))
  const [latest] = (data?.items ?? [])
    .filter(({ trial }) => !trial)
    .sort((a, b) => b.tick.localeCompare(a.tick))
  if (latest) return <NotebookPage key={latest.id} run={latest.id} task={task} />
  return (
    <main className="page" aria-busy={!data && !error}>
      <h1>
        <a href={href(workflowPath(name))}>{name}</a> / {task}
      </h1>
      <ProblemText error={error} />
      {data && <p className="empty">There's no report yet, because no run has succeeded.</p>}
    </main>
  )
}

interface FrameProps {
  run: Run | undefined
  task: Task | undefined
  error: Error | null
  children: ReactNode
}

function Frame({ run, task, error, children }: FrameProps) {
  return (
    <main className="page output-page" aria-busy={!(run && task) && !error}>
      {run && task && (
        <header>
          <h1>
            <a href={href(workflowPath(run.workflow))}>{run.workflow}</a> / {task.name}
          </h1>
          <State state={task.state} />
          <time dateTime={run.tick}>{runDate(run)}</time>
          {task.ended && (
            <span className="quiet">
              finished <Ago time={task.ended} />
            </span>
          )}
          <a className="button" href={href(runPath(run.id, task.name))}>
            View run
          </a>
        </header>
      )}
      <ProblemText error={error} />
      {children}
    </main>
  )
}
