import { cancelTask, changeRun, declareLost, startLike } from "../api/changes"
import type { Run, Task } from "../api/types"

export const isOfDynamicRun = (task: Task) =>
  task.rules?.some((rule) => rule === "dynamic" || rule === "called")

interface CallActionsProps {
  run: Run
  task: Task
  /** The selected call of the task. */
  call: string | undefined
  mayRunAgain: boolean
}

/** In a dynamic run, you retry from a call instead of a task. */
export function CallActions({ run, task, call, mayRunAgain }: CallActionsProps) {
  const from = task.rules.includes("dynamic") ? task.name : call
  return (
    <div className="inspector-actions">
      {mayRunAgain && from && (
        <Again
          workflow={run.workflow}
          text="Run from here"
          title={`Rerun from ${from}?`}
          action="Run again"
          change={() => changeRun(run.id, "retry", { from })}
        >
          {call
            ? "This call runs again, and so do the calls made after it ended."
            : "All calls run again."}
        </Again>
      )}
    </div>
  )
}
