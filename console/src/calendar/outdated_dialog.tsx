import { useState } from "react"
import { address, type Problem, send } from "../api/http"
import { refresh } from "../api/queries"
import type { BackfillPreview, ScheduleAnswer } from "../api/types"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { count, number } from "../parts/text"
import { useChange } from "../parts/use_change"
import { Notes } from "../rerun/plan"
import { usePlan } from "../rerun/use_plan"
import { localTime } from "../workflow/facts"
import { useBackfill } from "./backfill_start"
import type { Range } from "./days"

const MAX_ROWS = 200

interface OutdatedProps {
  schedule: Pick<ScheduleAnswer, "name">
  /** The selected days; null for all. */
  range: Range | null
  onClose: () => void
}

/** Shows the unfinished dates with their causes, and repairs them or accepts the outdated ones. */
export function OutdatedDialog({ schedule, range, onClose }: OutdatedProps) {
  const [dependents, setDependents] = useState(true)
  const [startsNew, setStartsNew] = useState(false)
  const [accepts, setAccepts] = useState(false)
  const [confirmed, setConfirmed] = useState(false)
  const wanted = { workflow: schedule.name, first: range?.[0], last: range?.[1], dependents }
  const without_run = startsNew && dependents ? "run" : "stop"
  const backfill = useBackfill({ ...wanted, only: "outdated", without_run, confirmed }, !accepts)
  const accepted = usePlan<BackfillPreview>(
    "backfills:accept",
    { ...wanted, dry_run: true },
    accepts,
  )
  const accept = useChange<unknown, Problem>({
    mutationFn: () => send(address(["backfills:accept"]), { body: wanted }),
    onSuccess: onClose,
    onSettled: () => void refresh("schedules"),
  })
  const plan = accepts ? accepted : backfill.preview
  const dates = plan.data?.dates ?? []
  const lacking = plan.data?.without_run.length ?? 0
  const question = accepts ? null : plan.data?.question
  const canStart = backfill.canStart && (confirmed || !question)
  return (
    <Dialog title={`Bring ${schedule.name} up to date?`} onClose={onClose}>
      <div className="plan outdated-dates" aria-busy={plan.isPending}>
        {plan.data && dates.length === 0 && (
          <p>No date is {accepts ? "outdated" : "failed, missing or outdated"}.</p>
        )}
        {dates.slice(0, MAX_ROWS).map(({ schedule: name, tick, cause }) => (
          <p key={name + tick}>
            <b>{name}</b> {localTime(tick)} <span className="quiet">{cause}</span>
          </p>
        ))}
        {dates.length > MAX_ROWS && <p className="quiet">{number(dates.length - MAX_ROWS)} more</p>}
        <Notes notes={plan.data?.notes} />
      </div>
      <Option label="Include the workflows downstream" is={dependents} set={setDependents} />
      {dependents && !accepts && (lacking > 0 || startsNew) && (
        <Option
          label={`Also start ${startsNew ? "followers" : count(lacking, "follower")} without a run`}
          is={startsNew}
          set={setStartsNew}
        />
      )}
      {question && <p role="alert">{question}</p>}
      {question && <Option label="Repair them anyway" is={confirmed} set={setConfirmed} />}
      <Option label="Don't run anything, just mark them as current" is={accepts} set={setAccepts} />
      {plan.data?.obstacle && <p role="alert">{plan.data.obstacle}</p>}
      <ProblemText error={accepts ? (accept.error ?? plan.error) : backfill.error} />
      <DialogButtons
        action={accepts ? "Mark as current" : `Run ${count(dates.length, "date")}`}
        disabled={accepts ? dates.length === 0 || accept.isPending : !canStart}
        onAction={accepts ? () => accept.mutate() : backfill.start}
        onClose={onClose}
      />
    </Dialog>
  )
}

function Option({ label, is, set }: { label: string; is: boolean; set: (is: boolean) => void }) {
  return (
    <label className="start-form-null">
      <input type="checkbox" checked={is} onChange={() => set(!is)} />
      {label}
    </label>
  )
}
