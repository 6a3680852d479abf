import type { ReactNode } from "react"
import { address } from "../api/http"
import { CALM_MS, LIVE_MS, useRead } from "../api/queries"
import type { Run, Task } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { took } from "../parts/time"
import { Mark } from "../states/mark"
import { isFinal, word } from "../states/states"
import { TaskTabs } from "../tracking/task_tabs"
import { Attempts } from "./attempts"
import { CacheNote } from "./cache_note"
import { Log } from "./log"
import { RenderedInputs } from "./rendered_inputs"
import { Result } from "./result"
import { SubRun } from "./sub_run"
import { usageText } from "./usage"

interface ElementProps {
  run: Run
  /** As `load.17`. */
  name: string
  /** True for a call of a dynamic run, which has the whole panel. */
  isCall?: boolean
  /** It replaces the word for its state. */
  stateText?: string
  /** More buttons beside its name. */
  actions?: ReactNode
  /** What follows its facts. */
  children?: ReactNode
  /** Number of the attempt in the address, or null for the last one. */
  attempt: number | null
  onAttempt: (attempt: number) => void
  now: number
}

/** One element of a task: its log, or the run that it has started. */
export function ElementDetail(props: ElementProps) {
  const { run, name, isCall, actions, children, attempt: chosen, onAttempt, now } = props
  const Heading = isCall ? "h2" : "h3"
  const { data: task, error } = useRead<Task>(address(["runs", run.id, "tasks", name]), {
    every: (data) => (data && isFinal(data.state) ? CALM_MS : LIVE_MS),
  })
  const attempt = task?.attempts.find((one) => one.attempt === chosen) ?? task?.attempts.at(-1)
  return (
    <section className="element" aria-label={`${isCall ? "Call" : "Element"} ${name}`}>
      {error?.status === 404 ? (
        <p className="empty">{name} hasn't started, or the list has fewer items.</p>
      ) : (
        <ProblemText error={error} />
      )}
      {task && (
        <>
          <div className="inspector-head">
            <Heading>
              <Mark state={task.state} size={isCall ? 16 : 14} silent />
              {name}
            </Heading>
            <div className="inspector-actions">
              {attempt && <RenderedInputs run={run.id} attempt={attempt} />}
              {actions}
            </div>
          </div>
          <p className="inspector-facts">
            <span>{props.stateText || word(task.state)}</span>
            {task.started && <span>{took(task.started, task.ended, now)}</span>}
            {attempt && <span>on {attempt.worker}</span>}
            {attempt?.usage && <span>{usageText(attempt)}</span>}
            {attempt?.cache && <CacheNote attempt={attempt} />}
          </p>
          {children}
          {task.output && !attempt && <Result run={run.id} task={name} />}
          {task.sub_run && <SubRun id={task.sub_run} />}
          {task.attempts.length > 1 && (
            <Attempts attempts={task.attempts} shown={attempt} onAttempt={onAttempt} />
          )}
          {attempt && (
            <TaskTabs run={run.id} task={task} attempt={attempt}>
              <Log key={attempt.attempt} run={run.id} attempt={attempt} />
            </TaskTabs>
          )}
          {!attempt && !task.sub_run && task.reason && <p className="empty">{task.reason}</p>}
        </>
      )}
    </section>
  )
}
