import { type KeyboardEvent, useMemo, useState } from "react"
import { address } from "../api/http"
import { useRead, useRefreshAfter } from "../api/queries"
import type { DatasetVersion, PartitionStrip } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { bytes, count, number } from "../parts/text"
import { useWidth } from "../parts/width"
import { findGaps, nameOf, rangeOf, type Slots, type Span, sumUp, toBars, toSlots } from "./slots"
import { BackfillButton } from "./strip_backfill"
import "./strip.css"

const REFRESH_MS = 30_000
const MIN_BAR_PX = 9
const MAX_BAR_PX = 44
/** Zooming in shows at least so many slots around the bar. */
const ZOOM_MARGIN = 10
const MAX_GAPS = 8

function useStrip(name: string, version: number) {
  const path = address(["datasets", name, "strip"])
  const { data, error } = useRead<PartitionStrip>(path, { every: REFRESH_MS })
  useRefreshAfter(String(version), path)
  const table = useMemo(() => data && toSlots(data), [data])
  return { table, schedule: data?.loader?.schedule, error }
}

/** The partitions of the latest version, with their sizes and gaps. */
export function Strip({ latest }: { latest: DatasetVersion }) {
  const { table, schedule, error } = useStrip(latest.name, latest.version)
  return (
    <section className="strip" aria-label="Partitions">
      <ProblemText error={error} />
      {table && table.slots.length > 0 && (
        // With another first slot, the selection would mean other partitions.
        <Chart key={table.slots[0]?.key} table={table} schedule={schedule} />
      )}
    </section>
  )
}

function describe({ unit, slots }: Slots, span: Span): string {
  const { partitions, size, missing, outdated } = sumUp(slots, span)
  const facts = [
    partitions > 0 && `${bytes(size)} in ${count(partitions, "partition")}`,
    missing > 0 && `${count(missing, unit ?? "partition")} missing`,
    outdated > 0 && `${number(outdated)} outdated`,
  ]
  return facts.filter(Boolean).join(", ")
}

function Chart({ table, schedule }: { table: Slots; schedule: string | undefined }) {
  const whole: Span = [0, table.slots.length - 1]
  const [zoom, setZoom] = useState<Span | null>(null)
  const [chosen, setChosen] = useState<Span | null>(null)
  const gaps = useMemo(() => findGaps(table.slots), [table])
  const shown = zoom && zoom[1] <= whole[1] ? zoom : whole
  const inView = gaps.filter(([first, last]) => last >= shown[0] && first <= shown[1])
  const wanted = chosen ?? inView.at(-1)
  function onPick([first, last]: Span) {
    if (first < last) {
      setZoom([Math.max(0, first - ZOOM_MARGIN), Math.min(whole[1], last + ZOOM_MARGIN)])
    } else if (!chosen || chosen[0] < chosen[1]) setChosen([first, first])
    else if (chosen[0] === first) setChosen(null)
    else setChosen([Math.min(chosen[0], first), Math.max(chosen[0], first)])
  }
  return (
    <>
      <header>
        <h2>Partitions</h2>
        <span className="quiet">{describe(table, whole)}</span>
        {zoom && (
          <button type="button" className="button plain" onClick={() => setZoom(null)}>
            Zoom out
          </button>
        )}
      </header>
      <Bars table={table} shown={shown} chosen={chosen} onPick={onPick} />
      {inView.length > 0 && (
        <div className="buttons">
          <span className="quiet">Gaps</span>
          {inView.slice(-MAX_GAPS).map((gap) => (
            <button key={gap[0]} type="button" className="button" onClick={() => setChosen(gap)}>
              {nameOf(table, gap)}
            </button>
          ))}
          {inView.length > MAX_GAPS && (
            <span className="quiet">and {count(inView.length - MAX_GAPS, "earlier one")}</span>
          )}
        </div>
      )}
      <div className="buttons">
        {schedule && (
          <BackfillButton schedule={schedule} range={wanted ? rangeOf(table, wanted) : null} />
        )}
        <span role="status" className={chosen ? "" : "quiet"}>
          {chosen
            ? `${nameOf(table, chosen)}: ${describe(table, chosen)}`
            : "Click a bar to look closer, then another one to select a range."}
        </span>
      </div>
    </>
  )
}

interface BarsProps {
  table: Slots
  shown: Span
  chosen: Span | null
  onPick: (bar: Span) => void
}

function moveFocus({ key, currentTarget }: KeyboardEvent) {
  const { previousElementSibling: left, nextElementSibling: right } = currentTarget
  const next = key === "ArrowLeft" ? left : key === "ArrowRight" ? right : null
  if (next instanceof HTMLElement) next.focus()
}

/** If there is no room for each slot, a bar stands for several, and has their mean size. */
function Bars({ table, shown, chosen, onPick }: BarsProps) {
  const [box, width] = useWidth()
  const most = Math.max(3 * ZOOM_MARGIN, Math.floor(width / MIN_BAR_PX))
  const bars = toBars(shown, most).map((span) => ({ span, ...sumUp(table.slots, span) }))
  const tallest = Math.max(1, ...bars.map(({ mean }) => mean))
  const maxWidth = bars.length * MAX_BAR_PX
  return (
    <div ref={box}>
      <span className="number">{bytes(tallest)}</span>
      <div className="strip-bars" style={{ maxWidth }}>
        {bars.map(({ span, mean, partitions, missing, outdated }, index) => {
          const label = `${nameOf(table, span)}: ${describe(table, span)}`
          return (
            <button
              key={index}
              type="button"
              title={label}
              aria-label={label}
              aria-pressed={chosen !== null && span[1] >= chosen[0] && span[0] <= chosen[1]}
              data-missing={missing > 0}
              data-outdated={outdated > 0}
              tabIndex={index === bars.length - 1 ? 0 : -1}
              onKeyDown={moveFocus}
              onClick={() => onPick(span)}
            >
              {partitions > 0 && <i style={{ height: `${(100 * mean) / tallest}%` }} />}
            </button>
          )
        })}
      </div>
      <div className="strip-axis number" style={{ maxWidth }}>
        {[...new Set(shown)].map((at) => (
          <span key={at}>{nameOf(table, [at, at])}</span>
        ))}
      </div>
    </div>
  )
}
