import { useMutation } from "@tanstack/react-query"
import { type ReactNode, useRef, useState } from "react"
import { startLike } from "../api/changes"
import { address } from "../api/http"
import { useMayAs } from "../api/me"
import { useRead } from "../api/queries"
import { newRunId } from "../api/run_id"
import type { Run, Workflow } from "../api/types"
import { Confirm } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { RunAgain } from "../parts/run_again"
import { go, runPath } from "../routes/hash"
import type { Definition } from "../workflow/definition"

interface AgainProps {
  workflow: string
  text: string
  /** Question, and the button that answers it. */
  title: string
  action: string
  change: () => Promise<unknown>
  isPrimary?: boolean
  children: ReactNode
}

/** A button that starts tasks again, after a question. */
export function Again({ isPrimary, workflow, text, title, action, change, children }: AgainProps) {
  const [isAsking, setAsking] = useState(false)
  const again = useMutation({ mutationFn: change })
  const mayChange = useMayAs("operator", workflow)
  return (
    <>
      <button
        type="button"
        className={isPrimary ? "button primary" : "button plain"}
        disabled={again.isPending || !mayChange}
        onClick={() => setAsking(true)}
      >
        {again.isPending ? "Starting…" : text}
      </button>
      <ProblemText error={again.error} />
      {isAsking && (
        <Confirm
          title={title}
          action={action}
          onClose={() => setAsking(false)}
          onConfirm={() => again.mutate()}
        >
          <p>{children}</p>
        </Confirm>
      )}
    </>
  )
}

/** Returns the workflow's version if it is newer than the run's, and can start at `task`. */
function useNewerVersion(run: Run, task: string): number | null {
  const { data } = useRead<Workflow>(run.trial ? null : address(["workflows", run.workflow]))
  if (!data || data.version <= run.version) return null
  const { tasks } = data.definition as unknown as Definition
  return tasks.some((each) => each.name === task && !each.dynamic) ? data.version : null
}

interface WithNewestProps {
  run: Run
  task: string
  isPrimary?: boolean
}

/** Continues with a corrected workflow in a new run, because a retry keeps the run's version. */
export function WithNewest({ run, task, isPrimary = false }: WithNewestProps) {
  const id = useRef(newRunId())
  const version = useNewerVersion(run, task)
  if (version === null) return null
  return (
    <Again
      workflow={run.workflow}
      isPrimary={isPrimary}
      text={`Run version ${version} from ${isPrimary ? task : "here"}`}
      title={`Run version ${version}, starting at ${task}?`}
      action="Start"
      change={async () => {
        await startLike(id.current, run, task)
        go(runPath(id.current))
      }}
    >
      Tasks upstream of {task} don't run again. The new run reuses their results from this one.
    </Again>
  )
}

/** The main button of a failed run: the new code if there is some, and otherwise a retry. */
export function NextAction({ run }: { run: Run }) {
  const task = run.failure?.task ?? ""
  const isOutdated = useNewerVersion(run, task) !== null
  return (
    <>
      <RunAgain key={run.ended} run={run} oldVersion={isOutdated ? run.version : null} />
      <WithNewest key={run.id} run={run} task={task} isPrimary />
    </>
  )
}
