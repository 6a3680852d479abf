import { useMutation } from "@tanstack/react-query"
import { changeRun } from "../api/changes"
import { useMayAs } from "../api/me"
import type { Run } from "../api/types"
import { ProblemText } from "./problem_text"
import { count } from "./text"

interface RunAgainProps {
  run: Pick<Run, "id" | "workflow" | "failure">
}

/** As "Run load again" or "Run 2 tasks again". */
export function againText({ failure }: Pick<Run, "failure">): string {
  const failed = 1 + (failure?.more ?? 0)
  return `Run ${failed > 1 || !failure ? count(failed, "task") : failure.call || failure.task} again`
}

/** Runs the failed tasks of a run again, and those that were not reached because of them. */
export function RunAgain({ run }: RunAgainProps) {
  const again = useMutation({ mutationFn: () => changeRun(run.id, "retry") })
  const mayChange = useMayAs("operator", run.workflow)
  return (
    <>
      <button
        type="button"
        className="button primary"
        disabled={again.isPending || again.isSuccess || !mayChange}
        onClick={() => again.mutate()}
      >
        {again.isPending || again.isSuccess ? "Starting…" : againText(run)}
      </button>
      <ProblemText error={again.error} />
    </>
  )
}
