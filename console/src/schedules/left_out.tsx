import { address } from "../api/http"
import { useRead } from "../api/queries"
import { workflowOf } from "../api/rights"
import type { ScheduleAnswer, TickPage } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { count } from "../parts/text"

const TICKS_MS = 15_000

/** Counts the events that wait for a replay, and has the button for it. */
export function KeptEvents({ schedule: { name, kept, paused } }: { schedule: ScheduleAnswer }) {
  if (!kept) return null
  const text = <b>{count(kept, "event")} kept</b>
  if (paused) return <span>{text} to retry after you resume the schedule</span>
  return (
    <span>
      {text} without a run{" "}
      <ActionButton
        needs={["operator", workflowOf(name)]}
        label="Retry"
        name={`the kept events of ${name}`}
        path={address(["schedules", name, "replay"])}
        confirm={{
          title: `Retry ${count(kept, "event")}?`,
          text: "Each event gets one run of the newest version.",
          action: "Retry",
        }}
      />
    </span>
  )
}

/** Counts the recent ticks that `overlap` has skipped. */
export function SkippedTicks({ schedule }: { schedule: ScheduleAnswer }) {
  const { name, last } = schedule
  const path = last ? address(["schedules", name, "ticks"], { limit: 100 }) : null
  const ticks = useRead<TickPage>(path, { every: TICKS_MS })
  let skipped = 0
  let all = 0
  for (const tick of ticks.data?.items ?? []) {
    all += tick.count
    if (tick.by_overlap) skipped += tick.count
  }
  if (skipped === 0) return null
  return (
    <span>
      {skipped} of the last {count(all, last?.event === null ? "run date" : "event")} skipped
    </span>
  )
}
