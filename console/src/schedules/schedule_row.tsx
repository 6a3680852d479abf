import { memo } from "react"
import { address } from "../api/http"
import { useRead } from "../api/queries"
import { workflowOf } from "../api/rights"
import { serverNow } from "../api/server_time"
import type { ScheduleAnswer, TickPage } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { Ago, Until } from "../parts/live"
import { count } from "../parts/text"
import { href, workflowPath } from "../routes/hash"
import { Mark } from "../states/mark"
import type { Deadline, Schedule } from "../workflow/definition"
import { describeDeadline, localTime } from "../workflow/facts"
import { KeptEvents } from "./left_out"
import { reportOutlook } from "./outlook"
import { PauseUntil, untilText } from "./pause"
import { longerPause } from "./pause_end"
import type { Hour, Lane } from "./time_axis"
import { type Trouble, troubles } from "./troubles"
import "./schedule_row.css"

const TICKS_MS = 15_000

interface ScheduleRowProps {
  schedule: ScheduleAnswer
  lane: Lane | undefined
  hours: Hour[]
  /** False if only the newest tick is looked at, because there are too many schedules. */
  hasHistory: boolean
}

/** One schedule: its ticks on the time axis, those without a run, and the button that pauses it. */
export const ScheduleRow = memo(function ScheduleRow(props: ScheduleRowProps) {
  const { schedule, lane, hours, hasHistory } = props
  const { name, workflow, last } = schedule
  const page = `${workflowPath(workflow)}?show=schedule&schedule=${encodeURIComponent(name)}`
  const ticks = useRead<TickPage>(
    hasHistory && last ? address(["schedules", name, "ticks"], { limit: 100 }) : null,
    { every: TICKS_MS },
  )
  const past = ticks.data?.items ?? (last ? [last] : [])
  const isPaused = schedule.paused || schedule.workflow_paused
  const isForWorkflow = isPaused && !schedule.paused
  const rule = schedule.schedule as Schedule
  const waiting = past.filter(({ outcome }) => outcome === "waiting").length
  return (
    <li className={isPaused ? "schedule-row schedule-paused" : "schedule-row"}>
      <div className="schedule-name">
        <h2 className="cut-text">
          <a href={href(page)} title={name}>
            {name}
          </a>
        </h2>
        <p className="quiet" title={rule.cron}>
          {schedule.description}
        </p>
        {schedule.deadline && (
          <p className="quiet">{describeDeadline(schedule.deadline as Deadline)}</p>
        )}
      </div>
      <Axis lane={lane} hours={hours} />
      <p className="schedule-next">
        {isPaused ? (
          <span className="state tone-warn">
            <Mark state="PAUSED" silent />
            {schedule.paused ? `paused by ${schedule.paused_by}` : "workflow paused"}
          </span>
        ) : schedule.next ? (
          <Until time={schedule.next} />
        ) : rule.event ? (
          <span className="quiet">
            {waiting > 0 ? (
              `${count(waiting, "event")} ${waiting === 1 ? "waits" : "wait"}`
            ) : last ? (
              <>
                last event <Ago time={last.tick} />
              </>
            ) : (
              "no events yet"
            )}
          </span>
        ) : rule.after ? (
          <span className="quiet">
            {last ? (
              <>
                last due <Ago time={last.tick} />
              </>
            ) : (
              "not due yet"
            )}
          </span>
        ) : (
          <span className="quiet">{rule.assets ? "waits for assets" : "no more run dates"}</span>
        )}
      </p>
      <div className="buttons schedule-buttons">
        <ActionButton
          needs={["operator", workflowOf(name)]}
          label={isPaused ? "Resume" : "Pause"}
          name={isForWorkflow ? `workflow ${workflow}` : `the schedule of ${name}`}
          path={address(
            isForWorkflow
              ? ["workflows", workflow, "resume"]
              : ["schedules", name, isPaused ? "resume" : "pause"],
          )}
          report={reportOutlook}
          plain
        />
      </div>
      {isPaused && <PauseLine schedule={schedule} />}
      {schedule.kept > 0 && (
        <p className="schedule-trouble">
          <Mark state="PAUSED" silent />
          <KeptEvents schedule={schedule} />
        </p>
      )}
      {troubles(past, serverNow()).map((trouble) => (
        <TroubleLine key={trouble.outcome} trouble={trouble} />
      ))}
    </li>
  )
})

/** When the schedule starts runs again: after its own pause, or that of its workflow. */
function PauseLine({ schedule }: { schedule: ScheduleAnswer }) {
  const { name, workflow, paused, paused_until, workflow_paused, workflow_paused_until } = schedule
  const pause = longerPause(
    { name, isOwn: true, isPaused: paused, until: paused_until },
    { name: workflow, isOwn: false, isPaused: workflow_paused, until: workflow_paused_until },
  )
  return (
    <div className="schedule-trouble">
      <span>
        {paused && !pause.isOwn ? "Its workflow is paused" : "Paused"}
        {untilText(pause.until) || " without an end"}
      </span>
      <PauseUntil of={pause.isOwn ? "schedules" : "workflows"} name={pause.name} isPaused plain />
    </div>
  )
}

function Axis({ lane, hours }: { lane: Lane | undefined; hours: Hour[] }) {
  return (
    <div className="schedule-axis" aria-hidden="true">
      {hours.map(({ place }) => (
        <i key={place} className="schedule-hour" style={{ left: `${100 * place}%` }} />
      ))}
      {lane?.marks.map((place) => (
        <i key={place} className="schedule-tick" style={{ left: `${100 * place}%` }} />
      ))}
      {lane?.from != null && (
        <i className="schedule-more" style={{ left: `${100 * lane.from}%` }} />
      )}
    </div>
  )
}

/** States whose mark fits an outcome. */
const MARKS: Record<string, string> = { missed: "LOST", failed: "FAILED", refused: "FAILED" }

function TroubleLine({ trouble: { outcome, count: ticks, newest } }: { trouble: Trouble }) {
  return (
    <p className="schedule-trouble">
      <Mark state={MARKS[outcome] ?? "SKIPPED"} silent />
      <span>
        <b>
          {count(ticks, newest.event === null ? "run date" : "event")} {outcome}
        </b>
        , last {localTime(newest.local)}: {newest.reason}
      </span>
    </p>
  )
}
