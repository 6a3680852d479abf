import { useState } from "react"
import { Choice, Input, useBackfill } from "../calendar/backfill_start"
import { count } from "../parts/text"
import { localTime } from "../workflow/facts"
import { Notes, PlanDialog, Steps } from "./plan"

const DATES_NAMED = 3
const WITHOUT_RUN = { skip: "Skip them", run: "Run all their tasks" }
const ACTIONS = {
  repair: "Retry",
  wait: "Retry later",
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
  const backfill = useBackfill(body, Boolean(body.first && body.last))
  const plan = backfill.preview
  const groups = plan.data?.groups ?? []
  return (
    <PlanDialog
      title={`Retry from ${body.tasks.join(", ")} with the newest code?`}
      workflow={workflow}
      isPlanning={plan.isFetching}
      dependents={{
        runs: plan.data?.dependents,
        isChosen: body.dependents,
        onChange: (dependents) => change({ dependents }),
      }}
      obstacle={groups.find(({ action }) => action === "stop")?.reason ?? plan.data?.obstacle}
      add={[...new Set(groups.flatMap(({ add }) => add))]}
      onAdd={(more) => change({ tasks: [...body.tasks, ...more] })}
      error={backfill.error}
      canStart={backfill.canStart}
      onStart={backfill.start}
      onClose={onClose}
    >
      <div className="backfill-fields">
        {(["first", "last"] as const).map((end) => (
          <Input
            key={end}
            label={end === "first" ? "From" : "To"}
            type="datetime-local"
            value={body[end].slice(0, 16)}
            onChange={(time) => change({ [end]: time })}
          />
        ))}
        <Choice
          label="Dates without a run"
          options={WITHOUT_RUN}
          value={body.without_run}
          onChange={(without_run) => change({ without_run })}
        />
        {backfill.parallelField}
        {schedules.length > 1 && (
          <Choice
            label="Schedule"
            options={Object.fromEntries(schedules.map((name) => [name, name]))}
            value={body.workflow}
            onChange={(name) => change({ workflow: name })}
          />
        )}
      </div>
      {groups.map((group) => (
        <div key={group.last}>
          <p>
            <b>
              {ACTIONS[group.action]}: {count(group.count, "date")}
            </b>{" "}
            {group.reason && `(${group.reason})`}
          </p>
          <p className="quiet">
            {group.ticks.slice(0, DATES_NAMED).map(localTime).join(", ")}
            {group.count > DATES_NAMED && ` … ${localTime(group.last)}`}
          </p>
          <Steps steps={group.steps} />
        </div>
      ))}
      <Notes notes={plan.data?.notes} />
    </PlanDialog>
  )
}
