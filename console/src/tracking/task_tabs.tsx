import type { ReactNode } from "react"
import { useRead } from "../api/queries"
import type { Attempt, Task, TaskFiles } from "../api/types"
import { ms } from "../parts/time"
import { href } from "../routes/hash"
import { Result } from "../run/result"
import { Charts, Choice } from "./charts"
import { Files, RENEW_MS } from "./files"
import { filesPath, Report } from "./report"
import { hasReport } from "./report_files"
import { comparePath, useSettings } from "./settings"
import { type TaskCurves, useCurves } from "./use_curves"

/** An attempt that is shorter has no samples of its worker. In ms. */
const SAMPLE_MS = 10_000

export const hasSummary = (attempt: Attempt) => Object.keys(attempt.metrics ?? {}).length > 0

/** False for what certainly has no curves, so that most tasks need no request. */
const mayHaveCurves = (attempt: Attempt) =>
  hasSummary(attempt) ||
  !attempt.ended ||
  attempt.state === "LOST" ||
  (attempt.started !== null && ms(attempt.ended) - ms(attempt.started) >= SAMPLE_MS)

/** The curves of all attempts of a task, and whether it has logged any. */
export function useTaskCurves(run: string, task: Task): [TaskCurves | undefined, boolean] {
  const last = task.attempts.at(-1)
  const [read] = useCurves(
    last && task.attempts.some(mayHaveCurves)
      ? [{ run, task: task.name, attempts: last.attempt, isLive: !last.ended }]
      : [],
  )
  return [read, task.attempts.some(hasSummary) || Boolean(read?.curves.size)]
}

export function TaskCharts({ task, read }: { task: string; read: TaskCurves }) {
  return (
    <>
      {read.note && <p className="empty">{read.note}</p>}
      {read.curves.size > 0 ? (
        <Charts sources={[{ id: task, label: "", look: 0, curves: read.curves }]} />
      ) : (
        !read.note && <p className="empty">The curves were deleted with the logs.</p>
      )}
    </>
  )
}

/** Leads to the page that finds what the run has logged to experiments. */
export const ExperimentLink = ({ run }: { run: string }) => (
  <a className="text" href={href(`/experiments/of/${encodeURIComponent(run)}`)}>
    Open in Experiments
  </a>
)

interface TabsProps {
  run: string
  task: Task
  /** The attempt whose log and files are shown. The curves are those of all attempts. */
  attempt: Attempt
  /** True if the page shows the curves elsewhere. */
  hasCurvesBeside?: boolean
  /** Its log. */
  children: ReactNode
}

/** The log of an attempt, and tabs for the report, result, metrics and files if there are any. */
export function TaskTabs({ run, task, attempt, hasCurvesBeside, children }: TabsProps) {
  const [settings, change] = useSettings()
  const [read, hasMetrics] = useTaskCurves(run, task)
  const isNotebook = task.kind === "notebook"
  const hasResult = task.output && (!isNotebook || task.state === "SUCCEEDED")
  const members = task.members.filter((one) => one.attempt === attempt.attempt)
  const hasFiles = [attempt, ...members].some((one) => one.files)
  const place = filesPath(run, task.name, attempt.attempt)
  // A notebook is its own report.
  const mayHaveReport = hasFiles && attempt.state === "SUCCEEDED" && !isNotebook
  const files =
    useRead<TaskFiles>(mayHaveReport ? place : null, { every: RENEW_MS }).data?.items ?? []
  const tabs: Record<string, string> = {
    ...(hasReport(files) && { report: "Report" }),
    log: isNotebook ? "Output" : "Log",
    ...(hasResult && { result: "Result" }),
    ...(hasMetrics && !hasCurvesBeside && { metrics: "Metrics" }),
    ...(hasFiles && { files: "Files" }),
  }
  // Without a report, a task that has printed nothing opens with its result.
  const isSilent = attempt.state === "SUCCEEDED" && attempt.stdout + attempt.stderr === 0
  const first =
    "report" in tabs ? "report" : hasResult && isSilent && !isNotebook ? "result" : "log"
  const tab = Object.keys(tabs).find((name) => name === settings.get("tab")) ?? first
  return (
    <>
      {Object.keys(tabs).length > 1 && (
        <div className="inspector-tabs">
          <Choice
            label="Log, result, metrics or files"
            choices={tabs}
            chosen={tab}
            onChoose={(tab) => change({ tab: tab === first ? "" : tab })}
          />
          {tab === "metrics" && (
            <>
              {task.attempts.some(hasSummary) && <ExperimentLink run={run} />}
              <a className="text" href={href(comparePath([run], task.name))}>
                Full page
              </a>
            </>
          )}
        </div>
      )}
      {tab === "report" && <Report files={files} place={place} />}
      {tab === "log" && children}
      {tab === "result" && <Result run={run} task={task.name} isTab />}
      {tab === "metrics" && read && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it
        <section className="task-tab" aria-label="Metrics" tabIndex={0}>
          <TaskCharts task={task.name} read={read} />
        </section>
      )}
      {tab === "files" && <Files run={run} task={task.name} attempt={attempt.attempt} />}
    </>
  )
}
