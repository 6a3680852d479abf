import { changeRun } from "../api/changes"
import { address, send } from "../api/http"
import { useMayAs } from "../api/me"
import type { RerunPlan, Run } from "../api/types"
import { ProblemText } from "./problem_text"
import { count } from "./text"
import { useChange } from "./use_change"

interface RunAgainProps {
  run: Pick<Run, "id" | "workflow" | "failure">
  /** Called instead of the retry if that may replace newer data, so that the user is asked. */
  onWarning: () => void
}

/** The request for the plan of a plain retry. */
export const retryPlan = ({ id, workflow }: RunAgainProps["run"]) => ({
  workflow,
  like: id,
  unfinished: true,
  in_place: true,
})

/** As "Retry load" or "Retry 2 tasks". */
export function retryText({ failure }: Pick<Run, "failure">): string {
  const failed = 1 + (failure?.more ?? 0)
  return `Retry ${failed > 1 || !failure ? count(failed, "task") : failure.call || failure.task}`
}

/** Runs the failed tasks of a run again, and those that were not reached because of them. */
export function RunAgain({ run, onWarning }: RunAgainProps) {
  const again = useChange({
    mutationFn: async () => {
      // During an upgrade, a cluster can retry but not plan.
      const plan = await send<RerunPlan>(address(["runs:plan"]), { body: retryPlan(run) }).catch(
        () => undefined,
      )
      if (plan?.warnings?.length) {
        onWarning()
        return false
      }
      await changeRun(run.id, "retry")
      return true
    },
  })
  const isStarting = again.isPending || again.data === true
  const mayChange = useMayAs("operator", run.workflow)
  return (
    <>
      <button
        type="button"
        className="button primary"
        aria-label={isStarting ? undefined : retryText(run)}
        disabled={isStarting || !mayChange}
        onClick={() => again.mutate()}
      >
        {isStarting ? "Starting…" : "Retry"}
      </button>
      <ProblemText error={again.error} />
    </>
  )
}
