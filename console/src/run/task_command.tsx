import { useState } from "react"
import { address } from "../api/http"
import { writeJson } from "../api/json"
import { useRead } from "../api/queries"
import type { Run, Task, Workflow } from "../api/types"
import { Dialog } from "../parts/dialog"
import { href, workflowPath } from "../routes/hash"
import type { Definition, TaskDefinition } from "../workflow/definition"
import { Fields, TaskDetails } from "../workflow/task_details"
import { taskLine } from "../workflow/task_fields"
import { Result } from "./result"
import { shownParams } from "./tick"

const MAX_LINE = 300
/** Each result is a request. */
const MAX_RESULTS = 12

/** The task as its workflow defines it. */
export function useDefinition(run: Run, task: Task): TaskDefinition | undefined {
  const { workflow, version } = run
  const { data } = useRead<Workflow>(address(["workflows", workflow], { version }), {
    // The number of a trial's version can be used again.
    isFixed: !run.trial,
    every: false,
  })
  return (data?.definition as Definition | undefined)?.tasks.find(({ name }) => name === task.name)
}

/** What a task runs, in one line. A click shows it in full, with the inputs of this run. */
export function TaskCommand({ run, task }: { run: Run; task: Task }) {
  const [isOpen, setOpen] = useState(false)
  const { workflow, version } = run
  const defined = useDefinition(run, task)
  const typed = run.tasks === 1 && run.job?.command
  return (
    <div className="inspector-result">
      {defined && (
        <button
          type="button"
          className="values"
          title="Show the command and its inputs"
          onClick={() => setOpen(true)}
        >
          {!typed && `${task.operator ? "operator" : task.kind} `}
          <code>{(typed || taskLine(defined)).slice(0, MAX_LINE) || "details"}</code>
        </button>
      )}
      {defined && isOpen && (
        <Dialog title={task.name} isText onClose={() => setOpen(false)}>
          <TaskDetails task={defined}>
            <Fields
              title="Params of this run"
              fields={Object.entries(shownParams(run)).map(([name, value]) => [
                name,
                writeJson(value),
              ])}
            />
            <Fields
              title={`Upstream results${task.after.length > MAX_RESULTS ? ` (first ${MAX_RESULTS})` : ""}`}
              fields={task.after
                .slice(0, MAX_RESULTS)
                .map((name) => [name, <Result key={name} run={run.id} task={name} />])}
            />
          </TaskDetails>
          {task.attempts.at(-1)?.state === "RUNNING" && (
            <p>
              To open a shell in this task:{" "}
              <code>{`grampus run exec ${run.id} --task ${task.name}`}</code>
            </p>
          )}
          <div className="buttons dialog-buttons">
            <a
              className="button plain"
              href={href(`${workflowPath(workflow)}?show=code&version=${version}`)}
            >
              View code
            </a>
            <button type="button" className="button" onClick={() => setOpen(false)}>
              Close
            </button>
          </div>
        </Dialog>
      )}
    </div>
  )
}
