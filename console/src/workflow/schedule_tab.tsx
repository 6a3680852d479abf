import { address } from "../api/http"
import { writeJson } from "../api/json"
import { usePages } from "../api/pages"
import { CALM_MS, useRead } from "../api/queries"
import { workflowOf } from "../api/rights"
import type { RunBrief, ScheduleAnswer, Tick, TickList } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { Command } from "../parts/command"
import { Until } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { href, runPath } from "../routes/hash"
import { reportOutlook } from "../schedules/outlook"
import { PauseUntil, untilText } from "../schedules/pause"
import { State } from "../states/mark"
import type { Deadline, Schedule } from "./definition"
import { describeDeadline, localTime } from "./facts"
import { withPlaceholders } from "./template_text"
import "./schedule_tab.css"

interface ScheduleTabProps {
  name: string
  schedule: ScheduleAnswer
  /** The newest runs, whose state is known. */
  runs: RunBrief[]
}

/** The next ticks of the schedule, and what became of the past ones. */
export function ScheduleTab({ name, schedule, runs }: ScheduleTabProps) {
  const rule = schedule.schedule as Schedule
  const what = rule.event ? "event" : "run date"
  const isPlanned = Boolean(rule.cron || rule.every)
  const next = useRead<TickList>(
    !isPlanned ? null : address(["schedules", name, "next"], { count: 8 }),
  )
  const ticks = usePages<Tick>(address(["schedules", name, "ticks"]), CALM_MS)
  const states = new Map(runs.map(({ id, state }) => [id, state]))
  return (
    <div className="schedule-tab">
      <section>
        <h2>Past {what}s</h2>
        <ProblemText error={ticks.error} />
        {ticks.items?.length === 0 && (
          <p className="empty">
            No {what}s yet.{isPlanned && " Backfill runs appear in the calendar."}
          </p>
        )}
        {ticks.items?.map((tick) => (
          <Row
            key={tick.event ?? tick.tick}
            tick={tick}
            state={tick.run ? states.get(tick.run) : undefined}
          />
        ))}
        {ticks.more && (
          <button type="button" className="button plain" onClick={ticks.more}>
            Older {what}s
          </button>
        )}
      </section>
      <aside>
        <h2>Runs {schedule.description}</h2>
        {rule.cron && (
          <p>
            <code>{rule.cron}</code>
          </p>
        )}
        <p className="quiet">
          {describePolicies(rule)} Times are in {schedule.tz}.
        </p>
        {schedule.deadline && (
          <p>
            It counts as {describeDeadline(schedule.deadline as Deadline)}. To choose who is
            notified, see <a href={href("/alerts")}>Alerts</a>.
          </p>
        )}
        {schedule.held && <p className="alert">{schedule.held}</p>}
        {schedule.workflow_paused && (
          <p>
            The workflow is paused{untilText(schedule.workflow_paused_until)}, so {what}s start no
            runs.
          </p>
        )}
        {schedule.paused_until && <p>The schedule is paused{untilText(schedule.paused_until)}.</p>}
        <div className="buttons schedule-tab-pause">
          <ActionButton
            needs={["operator", workflowOf(name)]}
            label={schedule.paused ? "Resume schedule" : "Pause schedule"}
            name={`of ${name}`}
            path={address(["schedules", name, schedule.paused ? "resume" : "pause"])}
            report={reportOutlook}
          />
          <PauseUntil of="schedules" name={name} isPaused={schedule.paused} />
        </div>
        {rule.event && <Event rule={rule} topic={rule.event} />}
        {isPlanned && <h3>Next run dates</h3>}
        {next.data?.items.map(({ tick, local, paused }) => (
          <p key={tick} className="schedule-tab-next">
            <time dateTime={tick}>{localTime(local)}</time>
            {paused ? <span className="quiet">paused</span> : <Until time={tick} />}
          </p>
        ))}
        {next.data?.items.length === 0 && <p className="empty">The schedule has ended.</p>}
      </aside>
    </div>
  )
}

/** Which events start runs, and how to send one. */
function Event({ rule: { where, params }, topic }: { rule: Schedule; topic: string }) {
  const values = Object.entries(params ?? {})
  return (
    <>
      {where && (
        <p>
          Only events for which <code>{where}</code> is true start a run.
        </p>
      )}
      {values.length > 0 && (
        <dl className="schedule-tab-params">
          {values.map(([name, value]) => (
            <div key={name}>
              <dt>{name}</dt>
              <dd>
                <code>
                  {withPlaceholders(typeof value === "string" ? value : writeJson(value))}
                </code>
              </dd>
            </div>
          ))}
        </dl>
      )}
      <h3>Send an event</h3>
      <Command text={`grampus event send ${topic} --data '{}'`} />
    </>
  )
}

const OVERLAP: Record<string, string> = {
  allow: "starts a run even if the previous one is still active",
  skip: "is skipped while the previous run is still active",
  queue: "queues its run until the previous one finishes",
  latest: "waits for its turn, in place of an earlier run that is still waiting",
  cancel_old: "cancels the previous run if it's still active",
}
const MISSED: Record<string, string> = {
  all: "All missed dates are caught up.",
  latest: "Only the latest missed date is caught up.",
  none: "Missed dates are skipped.",
}

function describePolicies(rule: Schedule): string {
  const { overlap = "skip", missed = "latest", event, after } = rule
  if (rule.assets && !rule.cron && !rule.every) return "A run takes all the events that wait."
  if (event) return `An event ${OVERLAP[overlap] ?? overlap}.`
  if (after) return `A run date ${OVERLAP[overlap] ?? overlap}.`
  return `A run date ${OVERLAP[overlap] ?? overlap}. ${MISSED[missed] ?? missed}`
}

/** States whose mark fits an outcome without a run. */
const MARKS: Record<string, string> = {
  skipped: "SKIPPED",
  missed: "MISSED",
  paused: "PAUSED",
  failed: "FAILED",
  refused: "FAILED",
  waiting: "QUEUED",
}

function Row({ tick, state: ofRun }: { tick: Tick; state: string | undefined }) {
  // Its run may have succeeded, although the date isn't done.
  const isBehind = tick.state === "outdated" || tick.state === "waiting"
  const state = isBehind ? tick.state?.toUpperCase() : ofRun
  const one = tick.event === null ? "" : `event ${tick.event}`
  const which = tick.count > 1 ? count(tick.count, one ? "event" : "run date") : one
  return (
    <div className="schedule-tab-row">
      <time dateTime={tick.tick}>{localTime(tick.local)}</time>
      {tick.run ? (
        <a className="text" href={href(runPath(tick.run))}>
          {state ? <State state={state} /> : "started a run"}
        </a>
      ) : (
        <State state={MARKS[tick.outcome] ?? tick.outcome} text={tick.outcome} />
      )}
      <span className="schedule-tab-why">
        {tick.run ? (
          <a className="id" href={href(runPath(tick.run))}>
            {tick.run}
          </a>
        ) : (
          tick.reason
        )}
        {tick.run && isBehind && ` ${tick.why}`}
        {which && <span className="quiet"> ({which})</span>}
      </span>
    </div>
  )
}
