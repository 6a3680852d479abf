import { useVirtualizer } from "@tanstack/react-virtual"
import { Fragment, memo, type RefObject, useLayoutEffect, useRef, useState } from "react"
import type { Run } from "../api/types"
import { useKeys } from "../frame/keyboard"
import { Ago, Took } from "../parts/live"
import { TaskCounts } from "../parts/task_counts"
import { useWidth } from "../parts/width"
import { go, href, runPath } from "../routes/hash"
import { dataDate, paramsText, runDate } from "../run/tick"
import { warningCount } from "../run/warnings"
import { State } from "../states/mark"
import { shownState } from "../states/states"
import { RunTick, TickedRuns } from "../tracking/ticks"
import { JobCommand } from "./job_command"
import "./run_list.css"

const ROW_PX = 36
/** Below this width, a run that has failed has a second line that says why. */
const NARROW_PX = 760
const TWO_LINES_PX = 60

interface RunListProps {
  runs: Run[]
  /** Reads older runs; undefined if there are none, or while they are being read. */
  onMore: (() => void) | undefined
}

export function RunList({ runs, onMore }: RunListProps) {
  const box = useRef<HTMLDivElement>(null)
  const [measured, width] = useWidth()
  const isNarrow = width < NARROW_PX
  const rows = useVirtualizer({
    count: runs.length,
    getScrollElement: () => box.current,
    estimateSize: () => (isNarrow ? TWO_LINES_PX : ROW_PX),
    overscan: 12,
  })
  // biome-ignore lint/correctness/useExhaustiveDependencies: it changes the height of rows
  useLayoutEffect(() => rows.measure(), [isNarrow])

  // Not the focus, as in lists that are drawn completely: it would be lost with its row.
  const [chosen, setChosen] = useState<string | null>(null)
  const [ticked, setTicked] = useState<string[]>([])
  function step(by: number) {
    const from = runs.findIndex(({ id }) => id === chosen)
    const to = from < 0 ? 0 : Math.max(0, Math.min(runs.length - 1, from + by))
    setChosen(runs[to]?.id ?? null)
    rows.scrollToIndex(to)
  }
  useKeys({
    j: () => step(1),
    k: () => step(-1),
    Enter: chosen === null ? undefined : () => go(runPath(chosen)),
  })
  const stay = useStay(box, runs, (index) => rows.getOffsetForIndex(index, "start")?.[0] ?? 0)
  return (
    <div className="run-list" ref={measured}>
      <div className="run-list-row run-list-head" aria-hidden="true">
        <span>Workflow</span>
        <span>State</span>
        <span className="wide">Run date</span>
        <span className="wide widest">Params or command</span>
        <span className="wide">Tasks</span>
        <span className="wide">Details</span>
        <span className="right">Duration</span>
        <span className="right">Started</span>
        <span className="wide widest">ID</span>
      </div>
      <div className="run-list-rows" ref={box} {...stay}>
        <div style={{ height: rows.getTotalSize(), position: "relative" }}>
          {rows.getVirtualItems().map(({ index, start }) => {
            const run = runs[index]
            return (
              run && (
                <Fragment key={run.id}>
                  <Row run={run} top={start} isChosen={run.id === chosen} />
                  <RunTick run={run.id} top={start} ticked={ticked} onChange={setTicked} />
                </Fragment>
              )
            )
          })}
        </div>
        {onMore && (
          <button type="button" className="button run-list-more" onClick={onMore}>
            Older runs
          </button>
        )}
      </div>
      <TickedRuns ticked={ticked} onChange={setTicked} />
    </div>
  )
}

/**
 * Keeps rows where they are while new runs come, if somebody has scrolled down or the mouse is over
 * the list. Else one could not click a row of a busy cluster.
 */
function useStay(box: RefObject<HTMLElement | null>, runs: Run[], topOf: (row: number) => number) {
  const newest = useRef(runs[0]?.id)
  const isOver = useRef(false)
  const isShifted = useRef(false)
  // biome-ignore lint/correctness/useExhaustiveDependencies: only new runs move the rows
  useLayoutEffect(() => {
    const added = runs.findIndex(({ id }) => id === newest.current)
    newest.current = runs[0]?.id
    if (!box.current || added <= 0) return
    if (box.current.scrollTop === 0 && !isOver.current) return
    if (box.current.scrollTop === 0) isShifted.current = true
    box.current.scrollTop += topOf(added)
  }, [runs])
  return {
    onMouseEnter: () => {
      isOver.current = true
    },
    onMouseLeave: () => {
      isOver.current = false
      if (isShifted.current) box.current?.scrollTo({ top: 0 })
      isShifted.current = false
    },
    onWheel: () => {
      isShifted.current = false
    },
  }
}

/** Says of a run that neither a schedule nor a user has started what it is for. */
function kind(run: Run): string {
  if (run.parent) return run.parent_task ? `for ${run.parent_task}` : "for a run"
  if (run.job) return run.job.by ? `by ${run.job.by}` : "job"
  return run.trial ? "trial" : run.backfill ? "backfill" : ""
}

interface RowProps {
  run: Run
  /** Position in px. */
  top: number
  isChosen: boolean
}

function Inputs({ run }: { run: Run }) {
  return (
    <>
      <time
        className="run-list-date cut-text"
        dateTime={run.tick}
        title={run.dag_run ? `Logical date: ${dataDate(run)}` : (run.tick_local ?? undefined)}
      >
        {runDate(run)}
      </time>
      <code className="wide widest cut-text quiet" title={paramsText(run)}>
        {paramsText(run)}
      </code>
      <span className="wide">
        <TaskCounts run={run} />
      </span>
    </>
  )
}

const Row = memo(function Row({ run, top, isChosen }: RowProps) {
  return (
    <a
      className="run-list-row"
      href={href(runPath(run.id))}
      style={{ transform: `translateY(${top}px)` }}
      aria-current={isChosen ? "true" : undefined}
    >
      <span className="cut-text">
        <b>{run.workflow}</b> <span className="quiet">{kind(run)}</span>
      </span>
      <State state={shownState(run)} />
      {run.job ? (
        <JobCommand className="run-list-command" command={run.job.command} />
      ) : (
        <Inputs run={run} />
      )}
      <span className="run-list-why cut-text">
        {run.failure ? (
          <>
            <b>{run.failure.call || run.failure.task}</b> {run.failure.error}
          </>
        ) : (
          run.reason || (run.warnings.length > 0 && warningCount(run.warnings.length))
        )}
      </span>
      <span className="right">
        <Took started={run.started} ended={run.ended} />
      </span>
      <span className="quiet right run-list-when">
        <Ago time={run.created} />
      </span>
      <span className="wide widest id">{run.id}</span>
    </a>
  )
})
