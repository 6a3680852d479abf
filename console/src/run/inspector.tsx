import { useState } from "react"
import { cancelTask } from "../api/changes"
import type { Attempt, Run, Task } from "../api/types"
import { count } from "../parts/text"
import { took } from "../parts/time"
import { RetryFailed } from "../rerun/failed_elements"
import { RerunButton } from "../rerun/rerun"
import { href, outputPath } from "../routes/hash"
import { Mark } from "../states/mark"
import { isFinal, tone, word } from "../states/states"
import { TaskTabs } from "../tracking/task_tabs"
import { Again } from "./again"
import { Attempts } from "./attempts"
import { CacheNote } from "./cache_note"
import { type Call, handledText } from "./calls"
import { ElementDetail } from "./element"
import { Elements } from "./elements"
import { Log } from "./log"
import { firstToOpen, Members } from "./members"
import { Notebook } from "./notebook"
import { ProcessNote } from "./process_note"
import { RenderedInputs } from "./rendered_inputs"
import { Result } from "./result"
import { maySet, SetTask } from "./set_task"
import { SubRun } from "./sub_run"
import { TaskCommand } from "./task_command"
import { isDriver } from "./task_rows"
import { rulesText } from "./task_rules"
import { ElementWaits, Waits } from "./waits"
import "./inspector.css"
import { transfersText, usageText } from "./usage"

/** More upstream tasks are only counted. */
const MAX_NAMES = 3

interface InspectorProps {
  run: Run
  mayRunAgain: boolean
  task: Task
  /** Name of the element in the address, if the task runs for each one of a list. */
  element: string | undefined
  /** The same element in the timeline of a dynamic run, if it is on the page shown there. */
  call: Call | undefined
  /** True if the page shows the task's curves on its other side. */
  hasCurvesBeside: boolean
  /** Number of the attempt in the address, or null for the last one. */
  attempt: number | null
  onAttempt: (attempt: number) => void
  onSelect: (task: string) => void
  now: number
}

/** The selected task: its facts, its attempts, and the log of one of them or why there is none. */
export function Inspector(props: InspectorProps) {
  const { task, element } = props
  if (element && task.rules.includes("called")) return <CallInspector {...props} name={element} />
  return <TaskInspector {...props} />
}

/** A call stands by itself: the state and the times of its task are those of all calls together. */
function CallInspector(props: InspectorProps & { name: string }) {
  const { run, task, name, call, mayRunAgain, attempt, onAttempt, onSelect, now } = props
  const total = task.elements?.total ?? 0
  const actions = (
    <>
      {total > 1 && (
        <button type="button" className="button plain" onClick={() => onSelect(task.name)}>
          All {count(total, "call")}
        </button>
      )}
      {mayRunAgain && <RerunButton run={run} tasks={[name]} text="Retry from here…" />}
    </>
  )
  return (
    <div className="inspector">
      <ElementDetail
        key={name}
        run={run}
        name={name}
        isCall
        stateText={handledText(call)}
        actions={actions}
        attempt={attempt}
        onAttempt={onAttempt}
        now={now}
      >
        {call && (
          <p className="inspector-call" title={call.arguments}>
            <code className="cut-text">{`${task.name}(${call.arguments})`}</code>
            <span className="quiet">{call.line}</span>
          </p>
        )}
        {call && tone(call.state) === "wait" && <ElementWaits run={run.id} task={task.name} />}
      </ElementDetail>
    </div>
  )
}

function TaskInspector(props: InspectorProps) {
  const { run, mayRunAgain, task, attempt: chosen, onAttempt, onSelect, now } = props
  const attempt = task.attempts.find((one) => one.attempt === chosen) ?? task.attempts.at(-1)
  const [firstFailed, setFirstFailed] = useState<string>()
  const member = task.members.length > 0 ? (props.element ?? firstToOpen(task.members)) : undefined
  // Member 0 is the task itself.
  const otherMember = member === `${task.name}.0` ? undefined : member
  const element = task.elements ? (props.element ?? firstFailed) : otherMember
  const silent = [attempt, ...task.members].find((one) => one?.state === "UNREACHABLE")
  const isWaiting = tone(task.state) === "wait" || task.state === "RETRYING" || silent !== undefined
  const rules = rulesText(task.rules)
  const others = task.after.length - MAX_NAMES
  return (
    <section className="inspector" aria-label={`Task ${task.name}`}>
      <div className="inspector-head">
        <h2>
          <Mark state={task.state} silent />
          {task.name}
        </h2>
        {isOfDynamicRun(task) ? (
          <div className="inspector-actions">
            {mayRunAgain && isDriver(task) && (
              <RerunButton run={run} tasks={[task.name]} text="Retry from here…" />
            )}
          </div>
        ) : (
          <div className="inspector-actions">
            {attempt && <RenderedInputs run={run.id} attempt={attempt} />}
            {mayRunAgain && task.state === "SUCCEEDED" && !!task.elements?.failed && (
              <RetryFailed run={run} task={task.name} failed={task.elements.failed} />
            )}
            {mayRunAgain && (
              <RerunButton
                key={`rerun ${task.name}`}
                run={run}
                tasks={[task.name]}
                text="Retry from here…"
              />
            )}
            {maySet(run, task) && <SetTask key={task.name} run={run} task={task} />}
            {!isFinal(run.state) && !isFinal(task.state) && (
              <Again
                workflow={run.workflow}
                text="Cancel task"
                title={`Cancel ${task.name}?`}
                action="Cancel task"
                change={() => cancelTask(run.id, task.name)}
              >
                Tasks that depend on it won't run. The others continue as if {task.name} had failed.
              </Again>
            )}
          </div>
        )}
      </div>
      <p className="inspector-facts">
        <span>
          {task.not_yet
            ? "not yet"
            : word(
                attempt && !member && (!isWaiting || !attempt.ended) ? attempt.state : task.state,
              )}
        </span>
        {attempt && !task.not_yet ? (
          <span>{took(attempt.started, attempt.ended, now)}</span>
        ) : (
          task.started && <span>{took(task.started, task.ended, now)}</span>
        )}
        {attempt && (
          <span>on {member ? count(task.members.length, "worker") : attempt.worker}</span>
        )}
        {attempt?.usage && <span>{usageText(attempt)}</span>}
        {attempt?.transfers && <span>{transfersText(attempt.transfers)}</span>}
        {attempt?.image && <span style={{ overflowWrap: "anywhere" }}>in {attempt.image}</span>}
        {attempt?.process && <ProcessNote process={attempt.process} />}
        {attempt?.cache && <CacheNote attempt={attempt} />}
        {task.elements && task.state === "SUCCEEDED" && task.reason && <span>{task.reason}</span>}
        {rules && <span>{rules}</span>}
        {task.after.length > 0 && (
          <span>
            after{" "}
            {task.after.slice(0, MAX_NAMES).map((name, index) => (
              <span key={name}>
                {index > 0 && ", "}
                <button type="button" onClick={() => onSelect(name)}>
                  {name}
                </button>
              </span>
            ))}
            {others > 0 && ` and ${count(others, "more", "more")}`}
          </span>
        )}
      </p>
      {!isDriver(task) && <TaskCommand run={run} task={task} />}
      {task.output && !attempt && <Result run={run.id} task={task.name} />}
      {isWaiting && !isFinal(run.state) && <Waits run={run.id} task={task.name} />}
      {task.elements && task.state === "RUNNING" && <ElementWaits run={run.id} task={task.name} />}
      {task.sub_run && <SubRun id={task.sub_run} />}
      {task.elements && (
        <Elements
          run={run}
          task={task}
          counts={task.elements}
          selected={element}
          onSelect={onSelect}
          onFirstFailed={setFirstFailed}
          now={now}
        />
      )}
      {member && <Members members={task.members} selected={member} onSelect={onSelect} now={now} />}
      {element && (
        <ElementDetail
          key={element}
          run={run}
          name={element}
          attempt={chosen}
          onAttempt={onAttempt}
          now={now}
        />
      )}
      {task.attempts.length > 1 && !otherMember && (
        <Attempts attempts={task.attempts} shown={attempt} onAttempt={onAttempt} />
      )}
      {attempt && !otherMember && (
        <TaskTabs
          run={run.id}
          task={task}
          attempt={attempt}
          hasCurvesBeside={props.hasCurvesBeside}
        >
          <Written key={attempt.attempt} run={run.id} task={task} attempt={attempt} />
        </TaskTabs>
      )}
      {!attempt && !isWaiting && !task.sub_run && !task.elements && (
        <p className="empty">{withoutLog(task)}</p>
      )}
    </section>
  )
}

/** Why a task has no log. One that waits for a time, or that a user has set, needs no worker. */
function withoutLog({ started, reason, kind, state }: Task): string {
  if (started || (kind === "wait" && state === "SUCCEEDED") || kind === "approve")
    return reason || "This task didn't need a worker, so it has no log."
  return `This task hasn't run${reason && `: ${reason}`}.`
}

/** The log of an attempt. The last one of a notebook task also has the executed notebook. */
function Written({ run, task, attempt }: { run: string; task: Task; attempt: Attempt }) {
  const hasNotebook = task.kind === "notebook" && task.output && attempt === task.attempts.at(-1)
  const [isLog, setLog] = useState(false)
  if (!hasNotebook) return <Log run={run} attempt={attempt} isLook={task.not_yet} />
  return (
    <>
      <div className="inspector-attempts" role="tablist" aria-label="Notebook or log">
        {[false, true].map((value) => (
          <button
            key={String(value)}
            type="button"
            role="tab"
            className="button plain"
            aria-selected={isLog === value}
            onClick={() => setLog(value)}
          >
            {value ? "Log" : "Notebook"}
          </button>
        ))}
      </div>
      {isLog ? (
        <Log run={run} attempt={attempt} />
      ) : (
        <Notebook run={run} task={task.name} attempt={attempt.attempt}>
          <a className="button plain" href={href(outputPath(run, task.name, "report"))}>
            Open as report
          </a>
        </Notebook>
      )}
    </>
  )
}

const isOfDynamicRun = (task: Task) =>
  task.rules?.some((rule) => rule === "dynamic" || rule === "called")
