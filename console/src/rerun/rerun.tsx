import { useState } from "react"
import { changeRun, startRerun } from "../api/changes"
import { address } from "../api/http"
import { useMayAs } from "../api/me"
import { useRead } from "../api/queries"
import { newRunId } from "../api/run_id"
import type { RerunPlan, Run, Workflow } from "../api/types"
import { Confirm } from "../parts/dialog"
import { RunAgain } from "../parts/run_again"
import { useChange } from "../parts/use_change"
import { go, href, runPath } from "../routes/hash"
import { selectionText } from "./picks"
import { LaterRun, Notes, PlanDialog, Steps } from "./plan"
import { usePlan } from "./use_plan"

/** Returns the version that a new run would use, or undefined while it is being read. */
export function useNewestVersion(run: Run, isNeeded = true): number | undefined {
  const { data, error } = useRead<Workflow>(
    run.trial || !isNeeded ? null : address(["workflows", run.workflow]),
  )
  return run.trial || error ? run.version : data?.version
}

interface RerunProps {
  run: Run
  /** They run again with their downstream, in addition to whatever didn't succeed. */
  tasks?: string[]
}

/** Plans and starts the rerun of one run, by default with the newest version. */
export function RerunDialog({ run, tasks = [], onClose }: RerunProps & { onClose: () => void }) {
  const [id] = useState(newRunId)
  const [selected, setSelected] = useState(tasks)
  const [keepsVersion, setKeepsVersion] = useState(false)
  const [dependents, setDependents] = useState(false)
  const [keepsResults, setKeepsResults] = useState(false)
  const newest = useNewestVersion(run)
  const isOutdated = newest !== undefined && newest > run.version
  const version = isOutdated && !keepsVersion ? newest : run.version
  const inPlace = version === run.version && run.state !== "CANCELLED"
  const options = {
    ...(selected.length > 0 && { from: selected.join(",") }),
    ...(dependents && { dependents }),
  }
  const body = {
    workflow: run.workflow,
    like: run.id,
    version,
    unfinished: true,
    ...(keepsResults && { keep_results: true }),
    ...options,
  }
  const plan = usePlan<RerunPlan>("runs:plan", { ...body, in_place: inPlace }, newest !== undefined)
  const start = useChange({
    mutationFn: () => (inPlace ? changeRun(run.id, "retry", options) : startRerun(id, body)),
    onSuccess: () => {
      onClose()
      if (!inPlace) go(runPath(id))
    },
  })
  if (run.replaced_by && !start.isPending) {
    const newer = runPath(run.replaced_by)
    return (
      <Confirm
        title="This run has already been retried"
        action="View the retry"
        onConfirm={async () => go(newer)}
        onClose={onClose}
      >
        <p>Retry run {run.replaced_by} instead, so that you keep its newer results.</p>
      </Confirm>
    )
  }
  return (
    <PlanDialog
      title={tasks.length > 0 ? `Retry from ${selectionText(selected)}?` : `Retry ${run.workflow}?`}
      workflow={run.workflow}
      isPlanning={plan.isPending}
      dependents={{ runs: plan.data?.dependents, isChosen: dependents, onChange: setDependents }}
      obstacle={plan.data?.cause || plan.data?.obstacle}
      add={plan.data?.add ?? []}
      onAdd={(more) => setSelected([...selected, ...more])}
      error={start.error ?? plan.error}
      // During an upgrade, a cluster can retry but not plan.
      canStart={(plan.isSuccess || (plan.isError && inPlace)) && !start.isPending}
      onStart={() => start.mutate()}
      onClose={onClose}
    >
      {plan.data?.later_run && <LaterRun id={plan.data.later_run} />}
      <p>
        {inPlace
          ? `This run continues with version ${version}. Tasks that run again lose their results.`
          : `The retry gets its own ID. It uses version ${version}, with the same params and run date.`}
        {plan.data?.dynamic &&
          " A call is reused if the workflow makes it with the same arguments."}
      </p>
      {isOutdated && (
        <label className="start-form-null">
          <input
            type="checkbox"
            checked={!keepsVersion}
            onChange={() => setKeepsVersion(!keepsVersion)}
          />
          Use the newest code instead of version {run.version}
        </label>
      )}
      {!inPlace && (keepsResults || plan.data?.can_keep_results) && (
        <label className="start-form-null">
          <input
            type="checkbox"
            checked={keepsResults}
            onChange={() => setKeepsResults(!keepsResults)}
          />
          Keep the results of tasks whose code has changed
        </label>
      )}
      {plan.data && <Steps steps={plan.data.steps} omitted={plan.data.omitted} />}
      <Notes notes={plan.data?.notes} />
    </PlanDialog>
  )
}

interface RerunButtonProps extends RerunProps {
  text: string
  isPrimary?: boolean
}

export function RerunButton({ text, isPrimary, ...rerun }: RerunButtonProps) {
  const [isOpen, setOpen] = useState(false)
  const mayChange = useMayAs("operator", rerun.run.workflow)
  return (
    <>
      <button
        type="button"
        className={isPrimary ? "button primary" : "button plain"}
        disabled={!mayChange}
        onClick={() => setOpen(true)}
      >
        {text}
      </button>
      {isOpen && <RerunDialog {...rerun} onClose={() => setOpen(false)} />}
    </>
  )
}

/** The main button of a run that a rerun has replaced. Continuing it again would repeat work. */
export function ViewRerun({ id }: { id: string }) {
  return (
    <a className="button primary" href={href(runPath(id))}>
      View the retry
    </a>
  )
}

/** The main button of a failed run: the new code if there is some, and otherwise a retry. */
export function NextAction({ run, newest = 0 }: { run: Run; newest: number | undefined }) {
  const [isAsking, setAsking] = useState(false)
  if (run.replaced_by) return <ViewRerun id={run.replaced_by} />
  if (newest <= run.version) {
    return (
      <>
        <RunAgain key={run.ended} run={run} onWarning={() => setAsking(true)} />
        {isAsking && <RerunDialog run={run} onClose={() => setAsking(false)} />}
      </>
    )
  }
  return <RerunButton key={run.id} run={run} text={`Retry with version ${newest}…`} isPrimary />
}
