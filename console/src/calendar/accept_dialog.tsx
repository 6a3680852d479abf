import { address, type Problem, send } from "../api/http"
import { refresh } from "../api/queries"
import type { BackfillPreview } from "../api/types"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { useChange } from "../parts/use_change"
import { Notes } from "../rerun/plan"
import { usePlan } from "../rerun/use_plan"
import type { Range } from "./days"

interface AcceptProps {
  schedule: string
  range: Range
  onClose: () => void
}

/** Marks the missing and failed dates of the selected days as done elsewhere. */
export function AcceptDialog({ schedule, range: [first, last], onClose }: AcceptProps) {
  const body = { workflow: schedule, first, last, only: "missing" }
  const plan = usePlan<BackfillPreview>("backfills:accept", { ...body, dry_run: true }, true)
  const accept = useChange<unknown, Problem>({
    mutationFn: () => send(address(["backfills:accept"]), { body }),
    onSuccess: onClose,
    onSettled: () => void refresh("schedules"),
  })
  const dates = plan.data?.ticks ?? 0
  return (
    <Dialog title={`Mark ${schedule} as done elsewhere?`} onClose={onClose}>
      <p>
        Nothing runs. Waits for the dates from {first} to {last} will pass, and backfills will skip
        them.
      </p>
      <Notes notes={plan.data?.notes} />
      <ProblemText error={accept.error ?? plan.error} />
      <DialogButtons
        action={`Mark ${count(dates, "date")} as done`}
        disabled={dates === 0 || accept.isPending}
        onAction={() => accept.mutate()}
        onClose={onClose}
      />
    </Dialog>
  )
}
