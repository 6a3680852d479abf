import { address } from "../api/http"
import { CALM_MS, LIVE_MS, useRead } from "../api/queries"
import { workflowOf } from "../api/rights"
import type { Backfill, BackfillDetails, BackfillPage } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { TaskCounts } from "../parts/task_counts"
import { count } from "../parts/text"
import { backfillRunsPath, href } from "../routes/hash"
import { State } from "../states/mark"
import { word } from "../states/states"
import { localTime } from "../workflow/facts"
import "./backfills.css"

const LIMIT = 20

/** The newest backfills: runs for ticks that have passed. Nothing if there are none. */
export function Backfills() {
  const { data, error } = useRead<BackfillPage>(address(["backfills"], { limit: LIMIT }), {
    every: (page) => (page?.items.some(({ state }) => state === "RUNNING") ? LIVE_MS : CALM_MS),
  })
  if (!data?.items.length) return <ProblemText error={error} />
  return (
    <section className="backfills">
      <h2>Backfills</h2>
      <ProblemText error={error} />
      <ul>
        {data.items.map((backfill) => (
          <Row key={backfill.id} backfill={backfill} />
        ))}
      </ul>
      {data.next && (
        <p className="quiet">
          <code>grampus backfill list</code> shows older ones.
        </p>
      )}
    </section>
  )
}

/** The plan and progress of a repair as one list. Nothing for other backfills. */
export function RepairProgress({ id }: { id: string }) {
  const { data } = useRead<BackfillDetails>(address(["backfills", id]), {
    every: (repair) => (repair?.state === "RUNNING" ? LIVE_MS : CALM_MS),
  })
  if (data?.only !== "outdated") return null
  return (
    <section className="backfills repair-progress" aria-label="Repair">
      <ul>
        <Row backfill={data} />
      </ul>
      <ol className="repair-dates">
        {data.dates.map(({ schedule, tick, state, cause }) => (
          <li key={schedule + tick}>
            <State state={state} />
            <span>
              <b>{schedule}</b> {localTime(tick)} <span className="quiet">{cause}</span>
            </span>
          </li>
        ))}
      </ol>
    </section>
  )
}

function Row({ backfill }: { backfill: Backfill }) {
  const { id, schedule, state, reason, first, last, ticks } = backfill
  const good = backfill.passed + backfill.succeeded
  const bad = backfill.failed + backfill.cancelled
  const counts = {
    SUCCEEDED: good,
    FAILED: backfill.failed,
    CANCELLED: backfill.cancelled,
    RUNNING: backfill.active,
    WAITING: ticks - good - bad - backfill.active,
  }
  const shown = Object.fromEntries(Object.entries(counts).filter(([, number]) => number > 0))
  // With active runs, the next one waits for these, and nobody has to know.
  const isHeldUp = state === "RUNNING" && backfill.active === 0
  // The reason of these states names the state too, as in "paused by ann".
  const isStopped = state === "PAUSED" || state === "CANCELLED"
  return (
    <li className="backfill">
      <div>
        <h3 className="cut-text">
          <a href={href(backfillRunsPath(id))} title={`Runs of ${id}`}>
            {schedule}
          </a>
        </h3>
        <p className="quiet">
          {day(first)} to {day(last)}
        </p>
        <p className="quiet">
          {backfill.only === "outdated" ? "repair" : `version ${backfill.version}`}
          {backfill.reverse && ", newest first"}
        </p>
      </div>
      <div className="backfill-state">
        <State state={state} text={isStopped ? reason : word(state)} />
        {reason && isHeldUp && <span className="quiet">{reason}</span>}
        {backfill.failed > 0 && (
          <a className="text" href={href(`${backfillRunsPath(id)}&state=failed`)}>
            {count(backfill.failed, "run")} failed
          </a>
        )}
      </div>
      <TaskCounts run={{ counts: shown, tasks: ticks }} />
      <span className="quiet backfill-time">
        <Ago time={backfill.created} />
      </span>
      <div className="buttons backfill-buttons">
        <Buttons backfill={backfill} />
      </div>
    </li>
  )
}

/** What can be done now: a backfill that has ended can run again what has failed. */
function Buttons({ backfill }: { backfill: Backfill }) {
  const { id, schedule, state, failed, cancelled } = backfill
  const name = `the backfill ${id} of ${schedule}`
  const path = (action: string) => address(["backfills", id, action])
  return (
    <>
      {state === "RUNNING" && (
        <ActionButton
          needs={["operator", workflowOf(schedule)]}
          label="Pause"
          name={name}
          path={path("pause")}
          plain
        />
      )}
      {state === "PAUSED" && (
        <ActionButton
          needs={["operator", workflowOf(schedule)]}
          label="Resume"
          name={name}
          path={path("resume")}
          plain
        />
      )}
      {(state === "PAUSED" || state === "FAILED") && failed + cancelled > 0 && (
        <ActionButton
          needs={["operator", workflowOf(schedule)]}
          label="Retry"
          name={name}
          path={path("retry")}
          plain
        />
      )}
      {(state === "RUNNING" || state === "PAUSED") && (
        <ActionButton
          needs={["operator", workflowOf(schedule)]}
          label="Cancel"
          name={name}
          path={path("cancel")}
          confirm={{
            title: `Cancel the backfill of ${schedule}?`,
            text: `No more runs will start, and ${count(backfill.active, "active run")} will be cancelled.`,
            action: "Cancel backfill",
          }}
          plain
        />
      )}
    </>
  )
}

/** The date of a local time, in the time zone of the schedule. */
const day = (local: string): string => local.slice(0, 10)
