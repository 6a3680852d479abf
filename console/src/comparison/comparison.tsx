import { type ReactNode, useMemo, useState } from "react"
import { count } from "../parts/text"
import { href } from "../routes/hash"
import { Charts, type Source } from "../tracking/charts"
import { valueText } from "../tracking/scale"
import { useSettings } from "../tracking/settings"
import { Differences } from "./differences"
import { ScorePlots } from "./score_plot"
import { ComparisonTable } from "./table"
import { describeParams, MAX_DRAWN, type View } from "./use_view"
import "./comparison.css"

/** So many selected runs fit side by side. */
const MAX_SIDE_BY_SIDE = 4

interface ComparisonProps {
  view: View
  /** What a row is, such as "Run". */
  noun: string
  /** The curves of `view.drawn`. */
  sources: Source[]
  hasMoreCurves?: boolean
  /** A note above the charts. */
  children?: ReactNode
}

/** The best run, a table of all, and charts of the selected or first ones. */
export function Comparison({ view, noun, sources, hasMoreCurves, children }: ComparisonProps) {
  const { rows, params, score, selected, drawn, looks } = view
  const [settings, change] = useSettings()
  const [pointed, setPointed] = useState<string>()
  const isWide = settings.has("wide")
  const hasNested = view.placed.some(({ nested }) => nested > 0)
  const hasOnlyScores =
    sources.length === drawn.length &&
    sources.every(({ curves }) => [...curves.values()].every((points) => points.length < 2))
  const isCut = drawn.length === MAX_DRAWN && rows.length > MAX_DRAWN
  // Moving the pointer over the table changes only the charts.
  const table = useMemo(
    () => <ComparisonTable view={view} noun={noun} onPoint={setPointed} />,
    [view, noun],
  )
  return (
    <>
      {score !== undefined && rows.length > 1 && <Best view={view} />}
      <div className={`comparison-panes${isWide ? " comparison-wide" : ""}`}>
        <div className="comparison-left">
          <div className="comparison-bar">
            <input
              className="field"
              aria-label="Find a column"
              placeholder="Find a column"
              value={settings.get("column") ?? ""}
              onChange={({ target }) => change({ column: target.value })}
            />
            {hasNested && (
              <button
                type="button"
                className="button plain"
                onClick={() => change({ closed: view.areClosed ? "" : "1", flipped: "" })}
              >
                {view.areClosed ? "Expand all" : "Collapse all"}
              </button>
            )}
            {selected.length > 0 && (
              <button type="button" className="button plain" onClick={() => change({ draw: "" })}>
                Clear selection
              </button>
            )}
            <button
              type="button"
              className="button plain"
              onClick={() => change({ wide: isWide ? "" : "1" })}
            >
              {isWide ? "Show charts" : "Hide charts"}
            </button>
          </div>
          {table}
        </div>
        {!isWide && (
          // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it
          <section className="comparison-charts" aria-label="Charts" tabIndex={0}>
            {selected.length > 1 && selected.length <= MAX_SIDE_BY_SIDE && (
              <Differences view={view} />
            )}
            {children}
            <Charts
              sources={sources}
              stressed={looks.has(pointed ?? "") ? pointed : undefined}
              leading={view.leading}
              hasMore={hasMoreCurves ?? false}
              onlyCurves
            >
              {score !== undefined && params.length > 0 && (
                <ScorePlots view={view} stressed={pointed} most={hasOnlyScores ? 4 : 1} />
              )}
            </Charts>
            {score === undefined && <p className="empty">No metrics yet.</p>}
            {selected.length === 0 && isCut && !hasOnlyScores && (
              <p className="empty">
                Curves are drawn for the first {count(MAX_DRAWN, noun.toLowerCase())}. Sort the
                table or select rows to see others.
              </p>
            )}
          </section>
        )}
      </div>
    </>
  )
}

/** Says which run has won, and by which rule. */
function Best({ view: { best, score = "", metrics, params, isHigherBetter } }: { view: View }) {
  const [, change] = useSettings()
  return (
    <section className="comparison-best" aria-label="Best run">
      <select
        className="field"
        aria-label="Best value"
        value={isHigherBetter ? "highest" : "lowest"}
        onChange={({ target }) => change({ score, best: target.value })}
      >
        <option value="highest">Highest</option>
        <option value="lowest">Lowest</option>
      </select>
      <select
        className="field"
        aria-label="Score"
        value={score}
        onChange={({ target }) => change({ score: target.value, best: "" })}
      >
        {metrics.map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      {best ? (
        <>
          <span>
            <b>{valueText(best.metrics.get(score) ?? Number.NaN)}</b> in{" "}
            <a href={href(best.path)}>{best.name}</a>
          </span>
          <span className="number cut-text">{describeParams(best, params, 6)}</span>
        </>
      ) : (
        <span className="quiet">Nothing has finished with this metric.</span>
      )}
    </section>
  )
}
