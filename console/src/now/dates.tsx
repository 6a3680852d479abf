import { useState } from "react"
import { address } from "../api/http"
import { useMay } from "../api/me"
import { workflowOf } from "../api/rights"
import type { Run } from "../api/types"
import { OutdatedDialog } from "../calendar/outdated_dialog"
import { ActionButton } from "../parts/action_button"
import { Ago } from "../parts/live"
import { count } from "../parts/text"
import { RerunButton } from "../rerun/rerun"
import { backfillRunsPath, href, runPath, workflowPath } from "../routes/hash"
import { paramsText } from "../run/tick"
import { Mark } from "../states/mark"
import { type Counts, type Dates, describeCounts } from "./present_dates"
import "./trouble_item.css"

const MAX_RUNS = 5

/** A workflow whose newest run is fine, but not all earlier ones. */
export function DatesItem({ name, dates }: { name: string; dates: Dates }) {
  return (
    <article className="trouble-item">
      <Mark
        state={dates.backfills.length + dates.runs.length > 0 ? "FAILED" : "ADVICE"}
        size={20}
      />
      <div className="trouble-item-text">
        <h2>
          <a href={href(workflowPath(name))}>{name}</a>
        </h2>
        <DateLines dates={dates} />
      </div>
    </article>
  )
}

/** Failed and outdated dates, each with its buttons. `isMore` if a failure stands above them. */
export function DateLines({ dates, isMore = false }: { dates: Dates; isMore?: boolean }) {
  return (
    <>
      {dates.runs.slice(0, MAX_RUNS).map((run) => (
        <FailedRun key={run.id} run={run} />
      ))}
      {dates.runs[MAX_RUNS] && (
        <p>
          <a
            className="text"
            href={href(`/runs?workflow=${dates.runs[MAX_RUNS].workflow}&state=failed`)}
          >
            More runs have failed
          </a>
        </p>
      )}
      {dates.backfills.map((backfill, index) => (
        <FailedBackfill key={backfill.id} backfill={backfill} isMore={isMore || index > 0} />
      ))}
      {dates.toRepair.map(([schedule, counts]) => (
        <DatesToRepair key={schedule} schedule={schedule} counts={counts} />
      ))}
    </>
  )
}

/** A failed run whose params no later run has had. */
function FailedRun({ run }: { run: Run }) {
  const params = paramsText(run)
  return (
    <>
      <p>
        Run <span className="id">{run.id}</span> failed <Ago time={run.ended ?? run.created} />
        {params && ` with ${params}`}
      </p>
      <div className="buttons">
        <RerunButton run={run} text="Retry…" isPrimary />
        <a className="button" href={href(runPath(run.id, run.failure?.task))}>
          View log
        </a>
      </div>
    </>
  )
}

interface FailedBackfillProps {
  backfill: Dates["backfills"][number]
  isMore: boolean
}

/** A backfill whose failed dates nobody has repaired or accepted. */
function FailedBackfill({ backfill, isMore }: FailedBackfillProps) {
  // During an upgrade, a server may not know `own_dates`.
  const { id, workflow, dates, own_dates: own = dates } = backfill
  return (
    <>
      <p>
        {count(own, isMore ? "more date" : "date")} failed in backfill{" "}
        <span className="id">{id}</span>
      </p>
      <div className="buttons">
        <ActionButton
          needs={["operator", workflow]}
          label="Retry"
          name={`backfill ${id}`}
          path={address(["backfills", id, "retry"])}
          confirm={{
            title: `Retry the backfill of ${workflow}?`,
            text: "Its failed dates run with the same code as before. To use newer code, start a new backfill from the calendar.",
            action: "Retry",
          }}
        />
        <a className="button" href={href(`${backfillRunsPath(id)}&state=failed`)}>
          View failed runs
        </a>
        <a className="button" href={href(`${workflowPath(workflow)}?show=calendar`)}>
          View calendar
        </a>
      </div>
    </>
  )
}

/** The failed, missing and outdated dates of a schedule, and the button that repairs them. */
function DatesToRepair({ schedule, counts }: { schedule: string; counts: Counts }) {
  const [isOpen, setOpen] = useState(false)
  const workflow = workflowOf(schedule)
  const mayStart = useMay("operator", workflow)
  return (
    <>
      <p>
        {schedule !== workflow && `${schedule}: `}
        {describeCounts(counts)}
      </p>
      <div className="buttons">
        <button type="button" className="button" disabled={!mayStart} onClick={() => setOpen(true)}>
          Bring up to date…
        </button>
      </div>
      {isOpen && (
        <OutdatedDialog schedule={{ name: schedule }} range={null} onClose={() => setOpen(false)} />
      )}
    </>
  )
}
