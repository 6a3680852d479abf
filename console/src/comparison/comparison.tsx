import { type ReactNode, useMemo, useState } from "react"
import { Loading } from "../parts/loading"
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
  /** True if reading curves has failed, so the missing ones aren't on their way. */
  hasFailed?: boolean
  /** True if the page can rank by the best point of each curve. */
  offersBestStep?: boolean
  /** True while the scores are being read. */
  isScoring?: boolean
  /** A note above the charts. */
  children?: ReactNode
}

/** The best run, a table of all, and charts of the selected or first ones. */
export function Comparison(props: ComparisonProps) {
  const { view, noun, sources, hasMoreCurves, hasFailed, isScoring, children } = props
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
      {score !== undefined && rows.length > 1 && <Best {...props} />}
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
            {params.length > 0 && (
              <select
                className="field"
                aria-label="Group by"
                value={view.group ?? ""}
                onChange={({ target }) =>
                  change({ group: target.value, closed: target.value && "1", flipped: "" })
                }
              >
                <option value="">{view.group === undefined ? "Group by…" : "No groups"}</option>
                {params.map((name) => (
                  <option key={name} value={name}>
                    {name}
                  </option>
                ))}
              </select>
            )}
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
          {view.group !== undefined && (
            <p className="empty">
              Grouped by {view.group}. Each group shows the mean of its finished{" "}
              {noun.toLowerCase()}s.
            </p>
          )}
        </div>
        {!isWide && (
          // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it
          <section className="comparison-charts" aria-label="Charts" tabIndex={0}>
            {selected.length > 1 && selected.length <= MAX_SIDE_BY_SIDE && (
              <Differences view={view} />
            )}
            {children}
            {sources.length < drawn.length && !hasFailed && (
              <Loading>
                Loading curves: {sources.length} of {count(drawn.length, noun.toLowerCase())}
              </Loading>
            )}
            <Charts
              sources={sources}
              stressed={looks.has(pointed ?? "") ? pointed : undefined}
              leading={view.leading}
              hasMore={hasMoreCurves ?? false}
              onlyCurves
            >
              {score !== undefined && params.length > 0 && !isScoring && (
                <ScorePlots view={view} stressed={pointed} most={hasOnlyScores ? 4 : 1} />
              )}
            </Charts>
            {score === undefined && <p className="empty">No metrics yet.</p>}
            {selected.length === 0 && isCut && !hasOnlyScores && (
              <p className="empty">
                Curves are drawn for {count(MAX_DRAWN, noun.toLowerCase())}. Sort the table or
                select rows to see others.
              </p>
            )}
          </section>
        )}
      </div>
    </>
  )
}

/** Says which run has won, and by which rule. */
function Best({ view, offersBestStep, isScoring }: ComparisonProps) {
  const { best, metric = "", score = "", metrics, params, isHigherBetter } = view
  const [, change] = useSettings()
  const rank = (rule: Record<string, string>) => change({ ...rule, sort: "", desc: "" })
  return (
    <section className="comparison-best" aria-label="Best run">
      <select
        className="field"
        aria-label="Best value"
        value={isHigherBetter ? "highest" : "lowest"}
        onChange={({ target }) => rank({ score: metric, best: target.value })}
      >
        <option value="highest">Highest</option>
        <option value="lowest">Lowest</option>
      </select>
      <select
        className="field"
        aria-label="Score"
        value={metric}
        onChange={({ target }) => rank({ score: target.value, best: "" })}
      >
        {metrics.map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      {offersBestStep && (
        <select
          className="field"
          aria-label="Step that counts"
          value={score === metric ? "" : "best"}
          onChange={({ target }) => rank({ step: target.value })}
        >
          <option value="">at the last step</option>
          <option value="best">at any step</option>
        </select>
      )}
      {isScoring ? (
        <Loading />
      ) : best ? (
        <>
          <span>
            <b>{valueText(best.metrics.get(score) ?? Number.NaN)}</b> in{" "}
            <a href={href(best.path)}>{best.name}</a>
          </span>
          <span className="number">{describeParams(best, params, 6)}</span>
        </>
      ) : (
        <span className="quiet">Nothing has finished with this metric.</span>
      )}
    </section>
  )
}
