import { Fragment, type ReactNode } from "react"
import { useMayAs } from "../api/me"
import type { RerunPlan } from "../api/types"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { count, number } from "../parts/text"
import { href, runPath } from "../routes/hash"
import { PausedNote } from "../workflow/paused"
import "./plan.css"

type Step = RerunPlan["steps"][number]

const MAX_ROWS = 200
const RUNS_NAMED = 3
/** In the order in which they are listed. */
const ACTIONS: Record<Step["action"], string> = {
  stop: "Blocked",
  run: "Runs",
  continue: "Continues",
  drop: "Removed",
  reuse: "Reused",
}

/** What happens to each task, and why. */
export function Steps({ steps, omitted = 0 }: { steps: Step[]; omitted?: number }) {
  const sorted = Object.keys(ACTIONS).flatMap((each) =>
    steps.filter(({ action }) => action === each),
  )
  const more = omitted + Math.max(sorted.length - MAX_ROWS, 0)
  return (
    <ul className="plan-steps">
      {sorted.slice(0, MAX_ROWS).map(({ name, action, reason }, index) => (
        <li key={index} className={`plan-${action}`}>
          <span>{ACTIONS[action]}</span> <b>{name}</b> <span className="quiet">{reason}</span>
        </li>
      ))}
      {more > 0 && <li className="quiet">{number(more)} more</li>}
    </ul>
  )
}

/** What you should know before it starts. */
export function Notes({ notes = [] }: { notes: string[] | undefined }) {
  return (
    <>
      {notes.map((text) => (
        <p key={text}>{text}</p>
      ))}
    </>
  )
}

/** Warns that a retry may replace the data of this later run. */
export function LaterRun({ id }: { id: string }) {
  return (
    <div className="plan-warning" role="alert">
      <p>
        The later run {id} has succeeded for the same date or group, and this retry may replace its
        data.
      </p>
      <a className="button" href={href(runPath(id))}>
        View the later run
      </a>
    </div>
  )
}

interface DependentsProps {
  runs: RerunPlan["dependents"] | undefined
  isChosen: boolean
  onChange: (isChosen: boolean) => void
}

/** The runs that used the old results. */
function Dependents({ runs = [], isChosen, onChange }: DependentsProps) {
  if (runs.length === 0 && !isChosen) return null
  const byWorkflow = new Map<string, typeof runs>()
  for (const run of runs) {
    const own = byWorkflow.get(run.workflow)
    if (own) own.push(run)
    else byWorkflow.set(run.workflow, [run])
  }
  return (
    <div className="plan-dependents">
      <label className="start-form-null">
        <input type="checkbox" checked={isChosen} onChange={() => onChange(!isChosen)} />
        Also retry {count(runs.length, "dependent run")}
      </label>
      {[...byWorkflow].slice(0, MAX_ROWS).map(([workflow, own]) => (
        <p key={workflow} className="quiet">
          <b>{workflow}</b> ({own[0]?.reason}):{" "}
          {own.slice(0, RUNS_NAMED).map(({ run, tick }) => (
            <Fragment key={run + tick}>
              {run ? (
                <a className="text id" href={href(runPath(run))}>
                  {run}
                </a>
              ) : (
                tick.slice(0, 10)
              )}{" "}
            </Fragment>
          ))}
          {own.length > RUNS_NAMED && `and ${number(own.length - RUNS_NAMED)} more`}
        </p>
      ))}
    </div>
  )
}

interface PlanDialogProps {
  title: string
  workflow: string
  isPlanning: boolean
  dependents: DependentsProps
  obstacle: string | null | undefined
  /** The tasks that remove the obstacle. */
  add: string[]
  onAdd: (tasks: string[]) => void
  error: Error | null
  canStart: boolean
  onStart: () => void
  onClose: () => void
  children: ReactNode
}

/** Shows a plan, for one run or many, and starts it. */
export function PlanDialog(props: PlanDialogProps) {
  const { obstacle, add, isPlanning, onClose } = props
  const mayChange = useMayAs("operator", props.workflow)
  return (
    <Dialog title={props.title} onClose={onClose}>
      <div className="plan" aria-busy={isPlanning}>
        <PausedNote name={props.workflow} />
        {props.children}
        {isPlanning && <p className="quiet">Planning…</p>}
      </div>
      <Dependents {...props.dependents} />
      {obstacle && (
        <div className="plan-obstacle" role="alert">
          <p>{obstacle}</p>
          {add.length > 0 && (
            <button type="button" className="button" onClick={() => props.onAdd(add)}>
              Also run {add.length > 3 ? count(add.length, "task") : add.join(", ")}
            </button>
          )}
        </div>
      )}
      <ProblemText error={props.error} />
      <DialogButtons
        action="Retry"
        disabled={!props.canStart || Boolean(obstacle) || !mayChange}
        onAction={props.onStart}
        onClose={onClose}
      />
    </Dialog>
  )
}
