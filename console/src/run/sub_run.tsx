import { address } from "../api/http"
import { useMay } from "../api/me"
import { CALM_MS, LIVE_MS, useRead } from "../api/queries"
import type { Run } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { TaskCounts } from "../parts/task_counts"
import { took, useNow } from "../parts/time"
import { href, runPath } from "../routes/hash"
import { State } from "../states/mark"
import { isFinal, shownState } from "../states/states"
import "./sub_run.css"

/** The run that a task has started: a link, and how far it is. */
export function SubRun({ id }: { id: string }) {
  const now = useNow()
  const seesAll = useMay("viewer", "*")
  const { data: run, error } = useRead<Run>(address(["runs", id]), {
    every: (data) => (data && isFinal(data.state) ? CALM_MS : LIVE_MS),
  })
  if (error?.status === 404 && !run) {
    return (
      <p className="empty">
        It ran as {id}, which has been deleted{seesAll ? "" : " or is hidden by your roles"}.
      </p>
    )
  }
  return (
    <section className="sub-run" aria-label="Sub-run">
      <ProblemText error={error} />
      <a href={href(runPath(id))}>
        <b>{run?.workflow ?? "Run"}</b> <span className="id">{id}</span>
      </a>
      {run && (
        <>
          <State state={shownState(run)} />
          {run.started && <span>{took(run.started, run.ended, now)}</span>}
          <TaskCounts run={run} />
          {run.reason && <p>{run.reason}</p>}
        </>
      )}
    </section>
  )
}
