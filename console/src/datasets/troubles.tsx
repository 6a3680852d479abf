import { useState } from "react"
import { address } from "../api/http"
import { useMay } from "../api/me"
import { useRead } from "../api/queries"
import { workflowOf } from "../api/rights"
import type { DataNode, DatasetGraph, Run } from "../api/types"
import { OutdatedDialog } from "../calendar/outdated_dialog"
import { count } from "../parts/text"
import { NextAction, useNewestVersion } from "../rerun/rerun"
import { datasetPath, href, runPath, workflowPath } from "../routes/hash"
import { dataDate } from "../run/tick"
import { State } from "../states/mark"
import { BackfillButton } from "./strip_backfill"

const REFRESH_MS = 10_000

export const useDatasetGraph = () =>
  useRead<DatasetGraph>(address(["datasets:graph"]), { every: REFRESH_MS })

interface TroubleProps {
  name: string
  trouble: DataNode["troubles"][number]
}

export const hasTroubles = ({ troubles, gaps }: DataNode) => troubles.length > 0 || gaps !== null

/** What is wrong with a dataset, and what you can do about it. */
export function Troubles({ node }: { node: DataNode }) {
  return (
    <>
      <OfWriters node={node} />
      <Gaps node={node} />
    </>
  )
}

function Gaps({ node: { name, gaps } }: { node: DataNode }) {
  const newest = gaps?.newest[0]
  if (!gaps || !newest) return null
  const dates = [...new Set([newest.first, newest.last])].join(" to ")
  const [schedule, first = "", last = ""] = newest.backfill ?? []
  return (
    <article className="dataset-trouble">
      <State state="INCOMPLETE" />
      <p>
        <a className="text" href={href(datasetPath(name))}>
          {count(gaps.missing, gaps.unit)} missing
        </a>
        . To fill {gaps.newest.length > 1 && "the newest gap, "}
        {dates}:
      </p>
      {schedule ? (
        <BackfillButton schedule={schedule} range={[first, last]} />
      ) : (
        <pre>{newest.command || `grampus dataset put '${name}/*' FOLDER`}</pre>
      )}
    </article>
  )
}

function OfWriters({ node }: { node: DataNode }) {
  return node.troubles.map((trouble) => {
    const Remedy = REMEDIES[trouble.state]
    return (
      <article key={`${trouble.state} ${trouble.writer}`} className="dataset-trouble">
        <State state={trouble.state.toUpperCase()} />
        {trouble.writer ? (
          <Remedy name={node.name} trouble={trouble} />
        ) : (
          <p>The cause is in a workflow that your roles don't include.</p>
        )}
      </article>
    )
  })
}

function Failed({ name, trouble }: TroubleProps) {
  const { data: run } = useRead<Run>(address(["runs", trouble.run]))
  const task = run?.failure?.call || run?.failure?.task
  const date = run && dataDate(run)
  const isRejected = trouble.state === "rejected"
  return (
    <>
      <p>
        <b>{task ? `${trouble.writer}/${task}` : trouble.writer}</b> failed{date && ` for ${date}`}
        {isRejected ? ", so the new data wasn't published." : "."}
      </p>
      {run && <pre>{run.failure?.error || run.reason}</pre>}
      <div className="buttons">
        {run?.state === "FAILED" && <Retry run={run} />}
        <a className="button" href={href(runPath(trouble.run))}>
          View the run
        </a>
        {isRejected && (
          <a className="button" href={href(datasetPath(name, undefined, trouble.run))}>
            View the draft
          </a>
        )}
      </div>
    </>
  )
}

function Retry({ run }: { run: Run }) {
  const newest = useNewestVersion(run)
  return newest === undefined ? null : <NextAction run={run} newest={newest} />
}

function Late({ trouble: { writer, run, reason } }: TroubleProps) {
  return (
    <>
      <p>
        <b>{writer}</b> missed its deadline.
      </p>
      <pre>{reason}</pre>
      <a
        className="button"
        href={href(run ? runPath(run) : `${workflowPath(writer)}?show=schedule`)}
      >
        {run ? "View the run" : "View the schedule"}
      </a>
    </>
  )
}

function ToRepair({ trouble: { state, writer, dates } }: TroubleProps) {
  const [isOpen, setOpen] = useState(false)
  const mayStart = useMay("operator", workflowOf(writer))
  return (
    <>
      {state === "outdated" ? (
        <p>
          The data behind {count(dates, "date")} of <b>{writer}</b> has changed.
        </p>
      ) : (
        <p>
          <b>{writer}</b> is missing {count(dates, "date")}.
        </p>
      )}
      <button type="button" className="button" disabled={!mayStart} onClick={() => setOpen(true)}>
        Bring up to date…
      </button>
      {isOpen && (
        <OutdatedDialog schedule={{ name: writer }} range={null} onClose={() => setOpen(false)} />
      )}
    </>
  )
}

function Updating({ trouble: { writer, dates } }: TroubleProps) {
  return (
    <p>
      <a className="text" href={href(`${workflowPath(workflowOf(writer))}?show=calendar`)}>
        {writer}
      </a>{" "}
      has {count(dates, "date")} running or waiting.
    </p>
  )
}

const REMEDIES = {
  rejected: Failed,
  failed: Failed,
  late: Late,
  missing: ToRepair,
  outdated: ToRepair,
  updating: Updating,
}
