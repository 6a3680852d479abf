import { useVirtualizer } from "@tanstack/react-virtual"
import {
  type CSSProperties,
  type KeyboardEvent,
  memo,
  type SyntheticEvent,
  useLayoutEffect,
  useMemo,
  useRef,
  useState,
} from "react"
import { own } from "../api/names"
import type { Grid as GridData, Run, RunBrief } from "../api/types"
import { Ago } from "../parts/live"
import { RunChart } from "../parts/run_chart"
import { shortNames } from "../parts/short_names"
import { href, runPath } from "../routes/hash"
import { paramsText, runDate } from "../run/tick"
import { tone, word } from "../states/states"
import { type Cell, move, type Place, readCell, toRows } from "./cells"
import "./grid.css"

const PITCH_PX = 20
/** One of so many columns is labelled with its date. */
const DATE_EVERY = 6
/** A label is left of its column, so the first columns have no room for one. */
const FIRST_DATE = 3
const ROW_PX = 22
/** Below this width all runs are there and the grid scrolls, as on phones. */
const MIN_FITTED_PX = 700
const NAME_PX = 180
const NARROW_NAME_PX = 120
const NAME_LENGTH = 22

interface GridProps {
  grid: GridData
  /** Width in px that is free for the grid. */
  width: number
  /** The same runs with their dates and params, as far as they are known. */
  details: Run[]
  /** If set, a click selects a cell instead of opening it. */
  selection: Selection | null
}

interface Selection {
  tasks: string[]
  runs: Run[]
  onPick: (task: string, run: string) => void
}

/** The states of the tasks in the newest runs. Each cell opens the log of that task. */
export function Grid({ grid, width, details, selection }: GridProps) {
  const isNarrow = width < MIN_FITTED_PX
  const nameWidth = isNarrow ? NARROW_NAME_PX : NAME_PX
  const fitting = isNarrow ? grid.runs.length : Math.floor((width - nameWidth) / PITCH_PX)
  const rows = useMemo(() => toRows(grid, fitting), [grid, fitting])
  const runs = useMemo(() => grid.runs.slice(0, fitting).reverse(), [grid.runs, fitting])
  const labels = useMemo(() => shortNames(grid.tasks, NAME_LENGTH), [grid.tasks])
  const box = useRef<HTMLDivElement>(null)
  const [pointed, setPointed] = useState<Place | null>(null)
  // The cell that Tab reaches: at first that of the newest run.
  const [chosen, setChosen] = useState<Place | null>(null)
  const current = chosen ?? { row: 0, column: runs.length - 1 }
  const list = useVirtualizer({
    count: rows.length,
    getScrollElement: () => box.current,
    estimateSize: () => ROW_PX,
    overscan: 12,
  })

  // The newest runs are what one wants to see first.
  useLayoutEffect(() => {
    if (box.current && isNarrow) box.current.scrollLeft = box.current.scrollWidth
  }, [isNarrow])

  function onKeyDown(event: KeyboardEvent) {
    const to =
      event.ctrlKey || event.metaKey || event.altKey ? null : move(rows, current, event.key)
    if (!to) return
    event.preventDefault()
    setChosen(to)
    list.scrollToIndex(to.row)
    // After the row is in the page.
    requestAnimationFrame(() =>
      box.current?.querySelector<HTMLElement>(`[data-place="${to.row}/${to.column}"]`)?.focus(),
    )
  }
  function onPoint(event: SyntheticEvent) {
    const cell = (event.target as Element).closest<HTMLElement>("[data-place]")
    const [row, column] = cell?.dataset.place?.split("/").map(Number) ?? []
    setPointed(row === undefined || column === undefined ? null : { row, column })
  }

  const all = runs.length * PITCH_PX
  const known = new Map(details.map((run) => [run.id, run]))
  return (
    // biome-ignore lint/a11y/noStaticElementInteractions: the cells are links
    <div
      className="grid"
      ref={box}
      style={{ "--grid-name": `${nameWidth}px` } as CSSProperties}
      onKeyDown={onKeyDown}
      onMouseOver={onPoint}
      onFocus={onPoint}
      onMouseLeave={() => setPointed(null)}
      onBlur={() => setPointed(null)}
    >
      <div className="grid-head">
        <div className="grid-name">
          <Pointed grid={grid} rows={rows} runs={runs} place={pointed} known={known} />
        </div>
        <div>
          <RunChart runs={grid.runs} width={all} height={58} pitch={PITCH_PX} label="Recent runs" />
          <div className="grid-dates" aria-hidden="true">
            {runs.map(({ id }, column) => {
              const run = known.get(id)
              return (
                run &&
                column >= FIRST_DATE &&
                (runs.length - 1 - column) % DATE_EVERY === 0 && (
                  <span key={id} style={{ right: (runs.length - 1 - column) * PITCH_PX + 2 }}>
                    {runDate(run).slice(5, 16)}
                  </span>
                )
              )
            })}
          </div>
        </div>
      </div>
      <section
        aria-label="Tasks in recent runs"
        style={{ height: list.getTotalSize(), width: all + nameWidth }}
      >
        {list.getVirtualItems().map(({ index, start }) => (
          <Row
            key={index}
            index={index}
            top={start}
            name={grid.tasks[index] ?? ""}
            label={labels[index] ?? ""}
            letters={rows[index] ?? ""}
            runs={runs}
            legend={grid.legend}
            outdated={grid.outdated}
            selection={selection}
            current={current.row === index ? current.column : null}
          />
        ))}
      </section>
    </div>
  )
}

interface RowProps {
  index: number
  top: number
  name: string
  label: string
  letters: string
  runs: RunBrief[]
  legend: GridData["legend"]
  outdated: GridData["outdated"]
  /** Column of the cell that Tab reaches. */
  current: number | null
  selection: Selection | null
}

const Row = memo(function Row({
  index,
  top,
  name,
  label,
  letters,
  runs,
  legend,
  outdated,
  current,
  selection,
}: RowProps) {
  return (
    <div className="grid-row" style={{ transform: `translateY(${top}px)` }}>
      <span className="grid-name cut-text" title={name}>
        {label}
      </span>
      {runs.map((run, column) => {
        const cell = readCell(letters[column] ?? "-", legend)
        const cause = own(outdated, run.id)
        const isSelected =
          selection?.tasks.includes(name) && selection.runs.some(({ id }) => id === run.id)
        return (
          <a
            key={run.id}
            className={`grid-cell ${cell ? `grid-${tone(cell.state)}` : ""}`}
            href={href(runPath(run.id, cell ? name : undefined))}
            aria-label={`${name}: ${describe(cell)}${cause ? ", outdated" : ""}, run ${run.id}${isSelected ? ", selected" : ""}`}
            data-selected={isSelected}
            data-outdated={Boolean(cause)}
            title={cause && `Outdated: ${cause}`}
            onClick={(event) => {
              if (!selection) return
              event.preventDefault()
              selection.onPick(name, run.id)
            }}
            data-place={`${index}/${column}`}
            tabIndex={column === current ? 0 : -1}
          >
            {cell && <Inside {...cell} />}
          </a>
        )
      })}
    </div>
  )
})

function describe(cell: Cell | null): string {
  if (!cell) return "not in this run's version"
  return word(cell.state) + (cell.isRepeated ? ", retried" : "")
}

function Inside({ state, isRepeated }: Cell) {
  if (tone(state) === "bad") {
    return (
      <svg viewBox="0 0 10 10" aria-hidden="true">
        <path d="M2.5 2.5l5 5m0-5l-5 5" />
      </svg>
    )
  }
  return isRepeated ? <i /> : null
}

interface PointedProps {
  grid: GridData
  rows: string[]
  runs: RunBrief[]
  place: Place | null
  known: Map<string, Run>
}

/** Says what the cell under the mouse is. */
function Pointed({ grid, rows, runs, place, known }: PointedProps) {
  const run = place && runs[place.column]
  const cell = place && readCell(rows[place.row]?.[place.column] ?? "-", grid.legend)
  if (!run) return <span className="quiet">newest on the right</span>
  const detail = known.get(run.id)
  return (
    <>
      <b className="cut-text">{grid.tasks[place.row]}</b>
      {describe(cell)}
      <span className="quiet">{detail ? runDate(detail) : <Ago time={run.created} />}</span>
      <span className="quiet cut-text">{detail && paramsText(detail)}</span>
    </>
  )
}

const KEY = [
  ["SUCCEEDED", false, "succeeded"],
  ["SUCCEEDED", true, "after a retry"],
  ["FAILED", false, "failed"],
  ["UPSTREAM_FAILED", false, "not reached"],
  ["RUNNING", false, "running"],
  ["WAITING", false, "waiting"],
] as const

/** Explains the marks of the cells. */
export function GridKey() {
  return (
    <p className="grid-key">
      {KEY.map(([state, isRepeated, text]) => (
        <span key={text}>
          <span className={`grid-cell grid-${tone(state)}`}>
            <Inside state={state} isRepeated={isRepeated} />
          </span>
          {text}
        </span>
      ))}
      <span>
        <span className="grid-cell grid-ok" data-outdated="true" />
        outdated
      </span>
    </p>
  )
}
