import { address } from "../api/http"
import { CALM_MS, LIVE_MS, useRead } from "../api/queries"
import type { Element, Run, Task } from "../api/types"
import { href } from "../routes/hash"
import { isFinal } from "../states/states"
import { Charts } from "../tracking/charts"
import { SYSTEM } from "../tracking/curves"
import { comparePath } from "../tracking/settings"
import { ExperimentLink, hasSummary, TaskCharts, useTaskCurves } from "../tracking/task_tabs"
import { useCurves } from "../tracking/use_curves"
import { shortText } from "./item_columns"
import { useDefinition } from "./task_command"
import { Panel } from "./task_panel"
import "./job_panel.css"

/** Each line of a chart has a color of its own. */
const MAX_LINES = 10

/** The first elements of a sweep that have logged metrics, as the lines of its charts. */
function useSweepLines(run: Run, task: Task) {
  const query = { limit: MAX_LINES, values: true }
  const path = task.elements && address(["runs", run.id, "tasks", task.name, "elements"], query)
  const { data } = useRead<{ items: Element[] }>(path || null, {
    every: isFinal(run.state) ? CALM_MS : LIVE_MS,
  })
  const started = data?.items.filter(({ attempt }) => attempt > 0) ?? []
  const reads = useCurves(
    started.map(({ name, attempt, state }) => ({
      run: run.id,
      task: name,
      attempts: attempt,
      isLive: !isFinal(state),
    })),
  )
  return started.flatMap(({ name, number, input }, index) => {
    const curves = reads[index]?.curves
    const label = shortText(input) || name
    return curves?.size ? [{ id: name, label, look: number % MAX_LINES, curves }] : []
  })
}

interface JobPanelProps {
  run: Run
  task: Task
  onSelect: (task: string) => void
}

/** The curves and the history of a run with a single task, which needs no graph or timeline. */
export function JobPanel({ run, task, onSelect }: JobPanelProps) {
  const [read, hasOwnCurves] = useTaskCurves(run.id, task)
  const logged = useSweepLines(run, task)
  // Single values of several elements need the table of the comparison.
  const lines = logged.filter(({ curves }) => [...curves.values()].some(({ length }) => length > 1))
  const hasCurves = hasOwnCurves || lines.length > 0
  const hasExperiment =
    Boolean(useDefinition(run, task)?.mlflow) ||
    task.attempts.some(hasSummary) ||
    logged.some(({ curves }) => [...curves.keys()].some((name) => !name.startsWith(SYSTEM)))
  const tools = (
    <>
      {hasExperiment && <ExperimentLink run={run.id} />}
      {hasCurves && (
        <a className="text" href={href(comparePath([run.id], task.name))}>
          Full page
        </a>
      )}
    </>
  )
  return (
    <Panel
      title="Metrics"
      className={hasCurves ? "job-panel" : "job-panel-plain"}
      run={run}
      tools={tools}
      onSelect={onSelect}
    >
      {hasCurves && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it
        <section className="task-tab" aria-label="Metrics" tabIndex={0}>
          {read && <TaskCharts task={task.name} read={read} />}
          {lines.length > 0 && (
            <>
              <p className="job-legend">
                {lines.map(({ id, label, look }) => (
                  <span key={id} className={`look-${look} cut-text`}>
                    {label}
                  </span>
                ))}
                {(task.elements?.total ?? 0) > MAX_LINES && (
                  <span className="quiet">Only the first {MAX_LINES} items are drawn.</span>
                )}
              </p>
              <Charts sources={lines} onlyCurves />
            </>
          )}
        </section>
      )}
    </Panel>
  )
}
