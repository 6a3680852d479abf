import { useMutation } from "@tanstack/react-query"
import { useState } from "react"
import { address, type Problem, send } from "../api/http"
import { refresh } from "../api/queries"
import { newRunId } from "../api/run_id"
import type { BackfillPreview } from "../api/types"
import { count } from "../parts/text"
import { backfillRunsPath, go } from "../routes/hash"
import { localTime } from "../workflow/facts"
import { Dependents, PlanDialog, Steps, withoutFlags } from "./plan"
import { usePlan } from "./use_plan"

const DATES_NAMED = 3
const ACTIONS = {
  repair: "Rerun",
  wait: "Rerun later",
  whole: "Run all tasks",
  skip: "Skip",
  stop: "Blocked",
}

interface RepairProps {
  workflow: string
  schedules: string[]
  tasks: string[]
  /** The ticks of the selected runs in their time zone, oldest first. */
  ticks: string[]
  onClose: () => void
}

/** Plans and starts the backfill that reruns tasks over a range of dates. */
export function RepairDialog({ workflow, schedules, tasks, ticks, onClose }: RepairProps) {
  const [id] = useState(() => `bf-${newRunId()}`)
  const [parallel, setParallel] = useState("1")
  const [body, setBody] = useState({
    workflow: schedules[0] ?? workflow,
    tasks,
    first: ticks[0] ?? "",
    last: ticks.at(-1) ?? "",
    only: "all",
    without_run: "skip",
    dependents: false,
  })
  const change = (fields: Partial<typeof body>) => setBody({ ...body, ...fields })
  const plan = usePlan<BackfillPreview>("backfills:preview", body, Boolean(body.first && body.last))
  const groups = plan.data?.groups ?? []
  const start = useMutation<{ id: string }, Problem>({
    mutationFn: () =>
      send(address(["backfills"]), { body: { ...body, id, max_parallel: Number(parallel) } }),
    onSuccess: (started) => go(backfillRunsPath(started.id)),
    onSettled: () => void refresh("schedules"),
  })
  return (
    <PlanDialog
      title={`Rerun from ${body.tasks.join(", ")} with the newest code?`}
      workflow={workflow}
      isPlanning={plan.isFetching}
      obstacle={plan.data?.obstacle}
      add={[...new Set(groups.flatMap(({ add }) => add))]}
      onAdd={(more) => change({ tasks: [...body.tasks, ...more] })}
      error={plan.error ?? start.error}
      canStart={Boolean(plan.data?.runs) && !start.isPending && !start.isSuccess}
      onStart={() => start.mutate()}
      onClose={onClose}
    >
      <div className="backfill-fields">
        {(["first", "last"] as const).map((end) => (
          <label key={end}>
            {end === "first" ? "From" : "To"}
            <input
              className="field"
              type="datetime-local"
              value={body[end].slice(0, 16)}
              onChange={(event) => change({ [end]: event.target.value })}
            />
          </label>
        ))}
        <label>
          Dates without a run
          <select
            className="field"
            value={body.without_run}
            onChange={(event) => change({ without_run: event.target.value })}
          >
            <option value="skip">Skip them</option>
            <option value="run">Run all their tasks</option>
          </select>
        </label>
        <label>
          Parallel runs
          <input
            className="field"
            type="number"
            min={1}
            value={parallel}
            onChange={(event) => setParallel(event.target.value)}
          />
        </label>
        {schedules.length > 1 && (
          <label>
            Schedule
            <select
              className="field"
              value={body.workflow}
              onChange={(event) => change({ workflow: event.target.value })}
            >
              {schedules.map((name) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </label>
        )}
      </div>
      {groups.map((group) => (
        <div key={group.last}>
          <p>
            <b>
              {ACTIONS[group.action]}: {count(group.count, "date")}
            </b>{" "}
            {group.reason && `(${withoutFlags(group.reason)})`}
          </p>
          <p className="quiet">
            {group.ticks.slice(0, DATES_NAMED).map(localTime).join(", ")}
            {group.count > DATES_NAMED && ` … ${localTime(group.last)}`}
          </p>
          <Steps steps={group.steps} />
        </div>
      ))}
      <Dependents
        runs={plan.data?.dependents}
        isChosen={body.dependents}
        onChange={(dependents) => change({ dependents })}
      />
    </PlanDialog>
  )
}
