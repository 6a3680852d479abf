import { useEffect } from "react"
import { address } from "../api/http"
import { CALM_MS, LIVE_MS, queries, useRead, useRefreshAfter } from "../api/queries"
import type { RunDetails } from "../api/types"
import { RunDatasets } from "../datasets/run_datasets"
import { useKeys } from "../frame/keyboard"
import { RunModels } from "../lineage/run_models"
import { ProblemText } from "../parts/problem_text"
import { useNow } from "../parts/time"
import { useTitle } from "../parts/title"
import { RunQuestions } from "../questions/question_form"
import { go, href, runPath, useHashSearch } from "../routes/hash"
import { Calls, useCalls } from "../run/calls"
import { Divider } from "../run/divider"
import { Graph } from "../run/graph"
import { Head } from "../run/head"
import { Inspector } from "../run/inspector"
import { JobPanel } from "../run/job_panel"
import { neighbour } from "../run/neighbours"
import { Restarts } from "../run/restarts"
import { Actions, needsSummary, Summary } from "../run/summary"
import { TaskPanel } from "../run/task_panel"
import { isDriver } from "../run/task_rows"
import { prefetchLog } from "../run/use_log"
import { useTasks } from "../run/use_tasks"
import { isFinal, shownState, word } from "../states/states"
import "./run.css"

/** One run: what failed or why it waits, its tasks, and the log of the selected one. */
export function RunPage({ run: id, task: asked }: { run: string; task: string | undefined }) {
  const now = useNow()
  const attempt = Number(new URLSearchParams(useHashSearch()).get("attempt")) || null
  const { data: run, error } = useRead<RunDetails>(address(["runs", id]), {
    every: (data) => (data && isFinal(data.state) ? CALM_MS : LIVE_MS),
  })
  const tasks = useTasks(run, asked)
  const { rows, graph, selected, task, element, error: tasksError } = tasks
  useRefreshAfter(run?.state, `${address(["runs", run?.id ?? id])}/`)
  const driver = rows?.find(isDriver)
  const calls = useCalls(driver && run)
  const isOver = run !== undefined && isFinal(run.state)
  const isDeleted = error?.status === 404

  useEffect(() => {
    // `last` and the beginning of an ID can mean another run later.
    if (!run || run.id === id) return
    queries.setQueryData([address(["runs", run.id])], run)
    go(runPath(run.id, asked), { replace: true })
  }, [run, id, asked])
  const failure = asked ? null : run?.failure
  useEffect(() => {
    // What ran as elements or as another run has no log of its own.
    if (failure && failure.attempt > 0) prefetchLog(id, failure.task, failure.attempt)
  }, [id, failure])
  useEffect(() => {
    // While the run goes on, the selection follows it until a person chooses.
    if (isOver && !asked && selected) go(runPath(id, selected), { replace: true })
  }, [isOver, asked, selected, id])
  const select = (name: string) => go(runPath(id, name), { replace: true })

  useTitle(run ? `${run.workflow} ${word(shownState(run))}` : "")

  /** Returns false if there is no such run. */
  async function leave(to: "older" | "newer"): Promise<boolean> {
    const other = run && (await neighbour(run, to).catch(() => null))
    if (other) go(runPath(other))
    return Boolean(other)
  }
  useKeys({
    "[": () => leave("older"),
    "]": () => leave("newer"),
  })

  if (!run) {
    return (
      <main className="page" aria-busy={!error}>
        <ProblemText error={error} />
        {error?.status === 404 && (
          <p className="empty">
            <a className="text" href="#/runs">
              Show all runs
            </a>
          </p>
        )}
      </main>
    )
  }
  const isSingle = !driver && run.tasks === 1
  const selection = { run, onSelect: select, now }
  return (
    <main className="page run-page">
      <Head run={run} now={now} hasCounts={Boolean(rows) && !driver && !isSingle} onLeave={leave}>
        {!needsSummary(run) && <Actions run={run} isDeleted={isDeleted} />}
      </Head>
      {isDeleted ? (
        <div className="alert" role="alert">
          This run has been deleted. This is its last known state.
        </div>
      ) : (
        <ProblemText error={error} />
      )}
      {!isOver && !isDeleted && rows?.some(({ kind }) => kind === "approve") && (
        <RunQuestions run={run.id} first={asked} />
      )}
      {needsSummary(run) && <Summary {...selection} isDeleted={isDeleted} tasks={rows ?? []} />}
      <Restarts run={run.id} tasks={tasks.restarted} />
      {run.datasets?.length > 0 && <RunDatasets run={run} />}
      {run.may_have_models && <RunModels run={run.id} />}
      <ProblemText error={isDeleted ? null : tasksError} />
      {rows && (
        <div className="run-parts">
          {driver ? (
            <Calls {...selection} driver={driver} calls={calls} selected={element ?? selected} />
          ) : isSingle ? (
            task && <JobPanel run={run} task={task} onSelect={select} />
          ) : (
            <>
              <Graph {...selection} run={run} graph={graph} tasks={rows} selected={selected} />
              <TaskPanel {...selection} tasks={rows} selected={selected} />
            </>
          )}
          <Divider />
          {task && (
            <Inspector
              key={task.name}
              run={run}
              mayRunAgain={
                isOver &&
                !isDeleted &&
                !(run.state === "CANCELLED" && (run.trial || run.is_replica))
              }
              task={task}
              element={element}
              call={calls.items.find(({ name }) => name === element)}
              hasCurvesBeside={isSingle}
              attempt={attempt}
              onAttempt={(number) =>
                go(`${runPath(id, element ?? task.name)}?attempt=${number}`, { replace: true })
              }
              onSelect={select}
              now={now}
            />
          )}
          {!task && asked && !rows.some((row) => row.name === selected) && (
            <p className="empty">
              This run has no task {asked}.{" "}
              <a className="text" href={href(runPath(id))}>
                Show the run
              </a>
            </p>
          )}
        </div>
      )}
    </main>
  )
}
