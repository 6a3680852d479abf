import { type ReactNode, useRef, useState } from "react"
import { changeRun, startRun } from "../api/changes"
import { address } from "../api/http"
import { useMayAs } from "../api/me"
import { useRead } from "../api/queries"
import { newRunId } from "../api/run_id"
import type { Explanation, RerunPlan, Run, RunDetails } from "../api/types"
import { useKeys } from "../frame/keyboard"
import { Confirm } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { retryPlan, retryText } from "../parts/run_again"
import { count, number } from "../parts/text"
import { took } from "../parts/time"
import { useChange } from "../parts/use_change"
import { UserActionButton } from "../parts/user_action"
import { NextAction, RerunButton, RerunDialog, useNewestVersion, ViewRerun } from "../rerun/rerun"
import { usePlan } from "../rerun/use_plan"
import { go, href, runPath, workflowPath } from "../routes/hash"
import { Mark } from "../states/mark"
import { isFinal, shownState, word } from "../states/states"
import { PausedNote, ResumeWorkflow, usePausedWorkflow } from "../workflow/paused"
import { isDriver, type TaskRow } from "./task_rows"
import { dataDate, sameTick } from "./tick"
import { EXPLAIN_MS, reasonText } from "./waits"
import "./summary.css"

interface SummaryProps {
  run: RunDetails
  /** True if the run does not exist any more. */
  isDeleted: boolean
  tasks: TaskRow[]
  onSelect: (task: string) => void
  now: number
}

const countFailed = ({ counts }: Run) => (counts.FAILED ?? 0) + (counts.TIMED_OUT ?? 0)

/** False for a plain success, about which the head of the page says everything. */
export const needsSummary = (run: Run): boolean =>
  run.state !== "SUCCEEDED" || run.reason !== "" || countFailed(run) > 0

/** What the state of the run comes from, and the buttons that change it. */
export function Summary({ run, isDeleted, tasks, onSelect, now }: SummaryProps) {
  const shown = shownState(run)
  const { failure } = run
  return (
    <section className={failure ? "summary summary-bad" : "summary"} aria-label="Summary">
      <Mark state={failure ? "FAILED" : shown} size={20} silent />
      <div className="summary-text">
        {failure ? (
          <>
            <h2>
              <button type="button" onClick={() => onSelect(failure.call || failure.task)}>
                {failure.call || failure.task}
              </button>{" "}
              failed{!failure.call && failure.tries > 1 && ` after ${failure.tries} attempts`}
              {failure.more > 0 && `, and ${number(failure.more)} more`}
              {!isFinal(run.state) &&
                (run.cleaning.length > 0 ? "; cleanup is running" : "; the run continues")}
            </h2>
            <p className="summary-error">{failure.error}</p>
            {failure.worker && <p>It failed on worker {failure.worker}.</p>}
          </>
        ) : shown === "RUNNING" || isFinal(shown) ? (
          <Progress run={run} tasks={tasks} now={now} />
        ) : (
          <Waiting run={run} state={shown} />
        )}
      </div>
      <Actions run={run} isDeleted={isDeleted} />
    </section>
  )
}

function Progress({ run, tasks, now }: Pick<SummaryProps, "run" | "tasks" | "now">) {
  if (isFinal(run.state)) {
    const failed = countFailed(run)
    const optional =
      run.state === "SUCCEEDED" && failed > 0 && `${count(failed, "optional task")} failed`
    return (
      <>
        <h2>
          The {run.is_replica ? "replica" : "run"}{" "}
          {run.state === "SUCCEEDED" ? "succeeded" : `is ${word(run.state)}`}
          {run.started && ` after ${took(run.started, run.ended, now)}`}
        </h2>
        <p>{[run.reason, optional].filter(Boolean).join("; ")}</p>
      </>
    )
  }
  const running = tasks.filter((task) => task.state === "RUNNING" && hasWork(task))
  const names = running.slice(0, 3).map((task) => task.name)
  const more = running.length - names.length
  return (
    <>
      <h2>
        {names.length > 0 ? names.join(", ") : "The run"}
        {more > 0 && ` and ${count(more, "more", "more")}`}{" "}
        {names.length === 0 ? "is in progress" : running.length > 1 ? "are running" : "is running"}
      </h2>
      <p>{progressText(run, tasks)}</p>
    </>
  )
}

/** The tasks of a dynamic run count as running for as long as its function may call them. */
const hasWork = (task: TaskRow) =>
  !isDriver(task) && !(task.rules?.includes("called") && task.elements?.open === 0)

function progressText(run: Run, tasks: TaskRow[]): string {
  if (tasks.some(isDriver)) {
    const done = tasks.reduce((sum, { elements }) => sum + (elements?.done ?? 0), 0)
    return `${count(done, "call")} succeeded`
  }
  if (run.tasks === 1) return ""
  return `${number(run.counts.SUCCEEDED ?? 0)} of ${count(run.tasks, "task")} succeeded`
}

/** Codes of the reasons for which a task waits for other tasks of its run. */
const FOR_TASKS = new Set(["upstream", "cleanup"])

/** Why nothing moves: the reasons of the run, else those of a task that waits for no other task. */
function Waiting({ run, state }: { run: Run; state: string }) {
  const { data } = useRead<Explanation>(address(["runs", run.id, "explain"]), { every: EXPLAIN_MS })
  const task = data?.tasks.find(({ reasons }) => reasons[0] && !FOR_TASKS.has(reasons[0].code))
  const reason = data?.reasons[0] ?? task?.reasons[0]
  return (
    <>
      <h2>
        {task && !data?.reasons.length ? `${task.task} is waiting` : `The run is ${word(state)}`}
      </h2>
      <p>{(reason && reasonText(reason)) || run.reason || "\u00a0"}</p>
      <UserActionButton action={reason?.action} workflow={run.workflow} />
    </>
  )
}

type Question = "cancel" | "now" | "retry" | "start"

/** The buttons that change a run, or start another one like it. */
export function Actions({ run, isDeleted }: { run: RunDetails; isDeleted: boolean }) {
  const [question, setQuestion] = useState<Question | null>(null)
  const id = useRef(newRunId())
  const mayChange = useMayAs("operator", run.workflow)
  const newest = useNewestVersion(run, run.state === "FAILED")
  // A trial may have no published workflow to ask for.
  const isHeld = run.state === "QUEUED" && (!run.trial || run.reason !== "")
  const paused = usePausedWorkflow(isHeld && !isDeleted ? run.workflow : null)
  const isRetrying = question === "retry"
  // The request changes with each question, so that no earlier plan is kept.
  const plan = usePlan<RerunPlan>("runs:plan", isRetrying && retryPlan(run), isRetrying)
  const showsPlan =
    isRetrying &&
    ((newest ?? 0) > run.version || !!run.replaced_by || !!plan.data?.warnings?.length)
  async function act(what: "pause" | "resume" | Question) {
    if (what === "now") return changeRun(run.id, "cancel", { now: true })
    if (what !== "start") return changeRun(run.id, what)
    await startRun(id.current, run.workflow, run.params, sameTick(run, isDeleted))
    go(runPath(id.current))
  }
  const action = useChange({ mutationFn: act })
  const hasFailed = run.state === "FAILED" && !isDeleted && !run.is_replica
  const isOver = isFinal(run.state) || isDeleted
  // A new run would use the published code instead of the trial's.
  const mayRepeat = !run.is_replica && !run.trial
  const isCancelling = run.state === "CANCELLING"
  useKeys({
    r:
      hasFailed || (isOver && mayRepeat)
        ? () => setQuestion(hasFailed ? "retry" : "start")
        : undefined,
  })
  const questions: Record<Question, ReactNode> = {
    cancel: "Running tasks are stopped, and only cleanup tasks still start.",
    now: `Anything that ${run.cleaning.join(", ")} would have removed is left behind.`,
    retry: "Tasks that succeeded won't run again.",
    start: `This starts a new run with the same params${dataDate(run) && `, for ${dataDate(run)}`}.`,
  }
  const titles: Record<Question, string> = {
    cancel: "Cancel run",
    now: "Stop cleanup",
    retry: retryText(run),
    start: "New run",
  }
  return (
    <div className="summary-actions">
      <div className="buttons">
        {isOver ? (
          <>
            {mayRepeat && (
              <button
                type="button"
                className={hasFailed ? "button plain" : "button"}
                disabled={action.isPending || !mayChange}
                onClick={() => action.mutate("start")}
              >
                New run
              </button>
            )}
            {mayRepeat && Object.keys(run.params).length > 0 && (
              <a
                className="button plain"
                href={href(`${workflowPath(run.workflow)}?start=${run.id}`)}
              >
                New run with other params…
              </a>
            )}
          </>
        ) : (
          <>
            {paused && <ResumeWorkflow name={paused.name} />}
            {!run.is_replica && !isCancelling && (
              <button
                type="button"
                className="button"
                disabled={action.isPending || !mayChange}
                onClick={() => action.mutate(run.state === "PAUSED" ? "resume" : "pause")}
              >
                {run.state === "PAUSED" ? "Resume" : "Pause"}
              </button>
            )}
            <button
              type="button"
              className="button danger"
              disabled={action.isPending || !mayChange || (isCancelling && !run.cleaning.length)}
              onClick={() => setQuestion(isCancelling ? "now" : "cancel")}
            >
              {isCancelling && run.cleaning.length > 0 ? "Stop cleanup too" : "Cancel run"}
            </button>
          </>
        )}
        {hasFailed && <NextAction run={run} newest={newest} />}
        {!hasFailed && run.replaced_by && <ViewRerun id={run.replaced_by} />}
        {run.state === "CANCELLED" && mayRepeat && !isDeleted && !run.replaced_by && (
          <RerunButton key={run.id} run={run} text="Retry…" isPrimary />
        )}
      </div>
      <ProblemText error={action.error} />
      {showsPlan && <RerunDialog run={run} onClose={() => setQuestion(null)} />}
      {question && !showsPlan && !plan.isFetching && (
        <Confirm
          title={`${titles[question]}?`}
          action={titles[question]}
          onClose={() => setQuestion(null)}
          onConfirm={() => act(question)}
        >
          <p>
            {run.workflow} <span className="id">{run.id}</span>
          </p>
          <p>{questions[question]}</p>
          {isOver && <PausedNote name={run.trial ? null : run.workflow} />}
        </Confirm>
      )}
    </div>
  )
}
