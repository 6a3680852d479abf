import { useEffect } from "react"
import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { components } from "../api/schema"
import type { Run, RunPage, TaskList } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { ago, useNow } from "../parts/time"
import { useTitle } from "../parts/title"
import { href, runPath, workflowPath } from "../routes/hash"
import "./report.css"

type TaskFiles = components["schemas"]["TaskFiles"]

const REPORT = "report.html"
/** Trials are listed among the runs of a workflow, and are skipped. */
const LOOKED_AT = 50

function useNewest(workflow: string, state: string) {
  const page = useRead<RunPage>(address(["runs"], { workflow, state, limit: LOOKED_AT }))
  return { ...page, run: page.data?.items.find((run) => !run.trial) }
}

/** The lasting address of a workflow's report: it leads to that of the newest successful run. */
export function ReportPage({ name }: { name: string }) {
  useTitle(`Report for ${name}`)
  const good = useNewest(name, "SUCCEEDED")
  const bad = useNewest(name, "FAILED")
  const failed = bad.run && (!good.run || bad.run.created > good.run.created) ? bad.run : undefined
  const now = useNow()
  return (
    <main className="page report-page" aria-busy={good.isPending || bad.isPending}>
      <h1>
        Report for <a href={href(workflowPath(name))}>{name}</a>
      </h1>
      <ProblemText error={good.error ?? bad.error} />
      {failed && (
        <p role="alert">
          <a className="text" href={href(runPath(failed.id))}>
            A run that started {ago(failed.created, now)} failed
          </a>
          {good.run ? ", so this report is out of date." : "."}
        </p>
      )}
      {good.data && !good.run && <p className="empty">No run has succeeded yet.</p>}
      {good.run && <Reports run={good.run} mayOpen={bad.isSuccess && !failed} />}
    </main>
  )
}

function Reports({ run, mayOpen }: { run: Run; mayOpen: boolean }) {
  const tasks = useRead<TaskList>(address(["runs", run.id, "tasks"]))
  const names = (tasks.data?.items ?? [])
    .filter((task) => task.kind === "notebook" && task.state === "SUCCEEDED")
    .map((task) => task.name)
  return (
    <>
      <ProblemText error={tasks.error} />
      {tasks.data && names.length === 0 && (
        <p className="empty">The latest successful run didn't execute a notebook.</p>
      )}
      {names.map((task) => (
        <Report key={task} run={run} task={task} opens={mayOpen && names.length === 1} />
      ))}
    </>
  )
}

function Report({ run, task, opens }: { run: Run; task: string; opens: boolean }) {
  // The signed address expires after ten minutes.
  const files = useRead<TaskFiles>(address(["runs", run.id, "tasks", task, "files"]), {
    every: 60_000,
  })
  const url = files.data?.items.find((file) => file.name === REPORT)?.url
  const now = useNow()
  useEffect(() => {
    if (url && opens) window.location.replace(url)
  }, [url, opens])
  if (files.isPending) return null
  if (files.error) return <ProblemText error={files.error} />
  return url ? (
    <p>
      <a className="button" href={url} target="_blank" rel="noreferrer">
        Open the report{task !== "notebook" && ` from ${task}`}
      </a>{" "}
      <span className="quiet">created {ago(run.ended ?? run.created, now)}</span>
    </p>
  ) : (
    <p className="empty">
      The task{" "}
      <a className="text" href={href(runPath(run.id, task))}>
        {task}
      </a>{" "}
      has no report. Set <code>report: true</code> on the task. If it's already set, check its log.
    </p>
  )
}
