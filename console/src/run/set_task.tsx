import { useState } from "react"
import { type SettableState, setTask } from "../api/changes"
import { parseValue } from "../api/json"
import { useMayAs } from "../api/me"
import type { Run, Task } from "../api/types"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { isFinal, word } from "../states/states"
import "./set_task.css"

const STATES: SettableState[] = ["SUCCEEDED", "SKIPPED", "FAILED"]

/** True if a user can say how the task has ended, instead of running it. */
export function maySet(run: Run, task: Task): boolean {
  if (run.state === "CANCELLED" || task.kind === "approve") return false
  return isFinal(run.state) || ["WAITING", "READY", "RETRYING"].includes(task.state)
}

/** Says how a task has ended. */
export function SetTask({ run, task }: { run: Run; task: Task }) {
  const [isOpen, setOpen] = useState(false)
  const [state, setState] = useState<SettableState>("SUCCEEDED")
  const [value, setValue] = useState("")
  const mayChange = useMayAs("operator", run.workflow)
  const text = state === "SUCCEEDED" ? value.trim() : ""
  const isWrong = text !== "" && !isJson(text)
  const change = useChange({
    mutationFn: () => setTask(run.id, task.name, state, text ? parseValue(text) : undefined),
    onSuccess: () => setOpen(false),
  })
  return (
    <>
      <button
        type="button"
        className="button plain"
        disabled={!mayChange}
        onClick={() => setOpen(true)}
      >
        Set result
      </button>
      {isOpen && (
        <Dialog title={`Set the result of ${task.name}`} onClose={() => setOpen(false)}>
          <p>
            The task itself won't run.{" "}
            {isFinal(run.state)
              ? "Retry the run to continue from there."
              : "The run continues from there."}
          </p>
          <fieldset className="set-task-states">
            {STATES.map((one) => (
              <label key={one}>
                <input
                  type="radio"
                  name="state"
                  checked={one === state}
                  onChange={() => setState(one)}
                />
                {word(one)}
              </label>
            ))}
          </fieldset>
          {state === "SUCCEEDED" && (
            <label className="set-task-value">
              Result as JSON, if other tasks use it
              <textarea
                rows={3}
                value={value}
                aria-invalid={isWrong}
                placeholder='{"rows": 12}'
                onChange={(event) => setValue(event.target.value)}
              />
              {isWrong && (
                <span className="set-task-wrong">Invalid JSON. Strings need double quotes.</span>
              )}
            </label>
          )}
          <ProblemText error={change.error} />
          <DialogButtons
            action={`Set ${task.name}`}
            disabled={isWrong || change.isPending}
            onAction={() => change.mutate()}
            onClose={() => setOpen(false)}
          />
        </Dialog>
      )}
    </>
  )
}

function isJson(text: string): boolean {
  try {
    parseValue(text)
    return true
  } catch {
    return false
  }
}
