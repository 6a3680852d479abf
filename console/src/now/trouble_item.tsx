import { memo } from "react"
import { Ago } from "../parts/live"
import { RunChart } from "../parts/run_chart"
import { NextAction } from "../rerun/rerun"
import { href, runPath, workflowPath } from "../routes/hash"
import { dataDate, paramsText } from "../run/tick"
import { Mark, State } from "../states/mark"
import { DateLines } from "./dates"
import { describeFailure, type Trouble } from "./present"
import type { Dates } from "./present_dates"
import "./trouble_item.css"

interface TroubleItemProps {
  trouble: Trouble
  dates: Dates | undefined
}

/** A workflow that fails: what failed and why, and the button that runs it again. */
export const TroubleItem = memo(function TroubleItem({ trouble, dates }: TroubleItemProps) {
  const { name, failing, state, history } = trouble
  const { run } = failing
  const task = run.failure?.call || run.failure?.task
  const newer = history.find(({ ended, seq }) => !ended && seq > run.seq)
  const detail = `${dataDate(run)} ${paramsText(run)}`.trim()
  return (
    <article className="trouble-item">
      <Mark state={state} size={20} />
      <div className="trouble-item-text">
        <h2>
          <a href={href(workflowPath(name))}>{name}</a>
          <a className="id" href={href(runPath(run.id))}>
            {run.id}
          </a>
          <span className="trouble-item-when">
            <Ago time={run.ended ?? run.created} />
          </span>
        </h2>
        <p>
          {task ? <b>{task}</b> : "The run"} {describeFailure(failing, Date.now())}
        </p>
        {detail && <p className="quiet cut-text">{detail}</p>}
        <pre className="trouble-item-error">{run.failure?.error || run.reason}</pre>
        <div className="buttons">
          {run.workflow !== name ? (
            // A run can't be retried once its workflow has been renamed.
            <a className="button" href={href(`${workflowPath(name)}?start=`)}>
              New run…
            </a>
          ) : state === "FAILED" ? (
            <NextAction run={run} newest={failing.newest_version} />
          ) : (
            <span className="trouble-item-state">
              <State state={state} />
            </span>
          )}
          <a className="button" href={href(runPath(run.id, task))}>
            View log
          </a>
          {newer && (
            <a className="trouble-item-state" href={href(runPath(newer.id))}>
              <State state={newer.state} />
              <span className="quiet">a newer run</span>
            </a>
          )}
        </div>
        {dates && <DateLines dates={dates} isMore />}
      </div>
      <div className="trouble-item-past">
        <RunChart runs={history} width={168} height={44} pitch={7} label={`Runs of ${name}`} />
      </div>
    </article>
  )
})
