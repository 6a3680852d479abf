import { type ReactNode, useMemo, useRef, useState } from "react"
import { beginOf, type Curves, SYSTEM } from "./curves"
import { type Line, MetricChart } from "./metric_chart"
import { valueText } from "./scale"
import { interest } from "./scores"
import { useSettings } from "./settings"
import "./charts.css"

/** More charts are drawn only on request. */
const FIRST_CHARTS = 24
/** Weights of the moving average, by position of the slider. */
const SMOOTHING = [0, 0.5, 0.7, 0.8, 0.9, 0.95, 0.98, 0.99]

export interface Source extends Pick<Line, "id" | "label" | "look"> {
  curves: Curves
}

/** Returns the same list as long as it has the same sources, so that no chart is laid out again. */
function useStable(sources: Source[]): Source[] {
  const kept = useRef(sources)
  const isSame = (one: Source, at: number) =>
    (["id", "label", "look", "curves"] as const).every(
      (key) => one[key] === kept.current[at]?.[key],
    )
  if (sources.length !== kept.current.length || !sources.every(isSame)) kept.current = sources
  return kept.current
}

/** The lines of each metric, by name as the server sorts them. The worker's samples come last. */
function linesByName(sources: Source[]): [string, Line[]][] {
  const lines = new Map<string, Line[]>()
  for (const { curves, ...source } of sources) {
    const begin = beginOf(curves)
    for (const [name, points] of curves) {
      lines.set(name, [...(lines.get(name) ?? []), { ...source, points, begin }])
    }
  }
  const order = (name: string) => `${Number(name.startsWith(SYSTEM))}${name}`
  return [...lines].sort(([a], [b]) => (order(a) < order(b) ? -1 : 1))
}

/** Which charts the address asks for. */
export function useWantedCharts(): { find: string; limit: number } {
  const [settings] = useSettings()
  return { find: settings.get("find") ?? "", limit: Number(settings.get("charts")) || FIRST_CHARTS }
}

interface ChartsProps {
  sources: Source[]
  stressed?: string | undefined
  /** The metrics whose charts come first. */
  leading?: string[]
  /** True if the sources have only their first curves. */
  hasMore?: boolean
  /** True if the page shows metrics with a single value elsewhere. */
  onlyCurves?: boolean
  /** Another chart, which comes after the first one. */
  children?: ReactNode
}

const isCurve = ([name, lines]: [string, Line[]]) =>
  name.startsWith(SYSTEM) || lines.some(({ points }) => points.length > 1)

/** A chart for each metric, with a line for each source. The address holds the settings. */
export function Charts(props: ChartsProps) {
  const { sources, stressed, leading = [], hasMore, onlyCurves, children } = props
  const [settings, change] = useSettings()
  const isByTime = settings.get("x") === "time"
  const isLog = settings.has("log")
  const smoothing = SMOOTHING.find((weight) => `${weight}` === settings.get("smooth")) ?? 0
  const drawing = useMemo(() => ({ isByTime, isLog, smoothing }), [isByTime, isLog, smoothing])
  const stable = useStable(sources)
  const all = useMemo(() => linesByName(stable), [stable])
  const { find, limit } = useWantedCharts()
  // Right after the field is cleared, the sources may still have only what it had found.
  const [isFinding, setFinding] = useState(false)
  const found = all.filter(([name]) => name.toLowerCase().includes(find.toLowerCase()))
  const curves = found.filter(isCurve)
  const values = onlyCurves ? [] : found.filter((each) => !isCurve(each))
  const rank = (name: string) => (leading.includes(name) ? leading.indexOf(name) : leading.length)
  const charts = curves
    .toSorted(([a], [b]) => rank(a) - rank(b))
    .slice(0, limit)
    .sort(([a], [b]) => rank(a) - rank(b) || interest(b) - interest(a))
    .map(([name, lines]) => (
      <MetricChart key={name} name={name} lines={lines} drawing={drawing} stressed={stressed} />
    ))
  return (
    <div className="metrics">
      {values.length > 0 && (
        <dl className="metrics-values">
          {values.map(([name, [line]]) => (
            <div key={name}>
              <dt className="cut-text">{name}</dt>
              <dd className="number">{valueText(line?.points[0]?.value ?? Number.NaN)}</dd>
            </div>
          ))}
        </dl>
      )}
      <div className="metrics-bar" hidden={curves.length === 0 && !find && !isFinding}>
        <Choice
          label="Horizontal axis"
          choices={{ "": "By step", time: "By time" }}
          chosen={isByTime ? "time" : ""}
          onChoose={(x) => change({ x })}
        />
        <label>
          <input
            type="checkbox"
            checked={isLog}
            onChange={() => change({ log: isLog ? "" : "1" })}
          />
          Log scale
        </label>
        <label>
          Smoothing
          <input
            type="range"
            max={SMOOTHING.length - 1}
            value={SMOOTHING.indexOf(smoothing)}
            aria-valuetext={`${smoothing}`}
            onChange={({ target }) =>
              change({ smooth: `${SMOOTHING[Number(target.value)] || ""}` })
            }
          />
        </label>
        {(all.length > 8 || find || isFinding) && (
          <input
            className="field"
            type="text"
            placeholder="Find a metric"
            aria-label="Find a metric"
            value={find}
            onFocus={() => setFinding(true)}
            onChange={({ target }) => change({ find: target.value })}
          />
        )}
      </div>
      <div className="metrics-charts">
        {charts[0]}
        {children}
        {charts.slice(1)}
      </div>
      {find && found.length === 0 && <p className="empty">No metric has this in its name.</p>}
      {(hasMore || curves.length > limit) && (
        <button type="button" className="button" onClick={() => change({ charts: `${limit * 2}` })}>
          Show more charts
        </button>
      )}
    </div>
  )
}

interface ChoiceProps {
  label: string
  /** The text of each button, by value. */
  choices: Record<string, string>
  chosen: string
  onChoose: (value: string) => void
}

export function Choice({ label, choices, chosen, onChoose }: ChoiceProps) {
  return (
    <div className="inspector-attempts" role="tablist" aria-label={label}>
      {Object.entries(choices).map(([value, text]) => (
        <button
          key={value}
          type="button"
          role="tab"
          className="button plain"
          aria-selected={value === chosen}
          onClick={() => onChoose(value)}
        >
          {text}
        </button>
      ))}
    </div>
  )
}
