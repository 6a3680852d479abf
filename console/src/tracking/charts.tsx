import { type ReactNode, useMemo, useRef, useState } from "react"
import { count } from "../parts/text"
import { beginOf, type Curves, SYSTEM } from "./curves"
import { type Line, MetricChart } from "./metric_chart"
import { valueText } from "./scale"
import { interest, isClock } from "./scores"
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
      lines.set(name, [...(lines.get(name) ?? []), { ...source, curves, points, begin }])
    }
  }
  const order = (name: string) => `${Number(name.startsWith(SYSTEM))}${name}`
  return [...lines].sort(([a], [b]) => (order(a) < order(b) ? -1 : 1))
}

/** In the address, this precedes a metric on the horizontal axis. */
const BY_METRIC = "metrics."

/** Which charts the address asks for. */
export function useWantedCharts() {
  const [settings] = useSettings()
  const x = settings.get("x")
  return {
    find: settings.get("find") ?? "",
    limit: Number(settings.get("charts")) || FIRST_CHARTS,
    axis: x?.startsWith(BY_METRIC) ? x.slice(BY_METRIC.length) : undefined,
  }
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
  /** How many charts are shown until you ask for more. */
  first?: number
  /** Another chart, which comes after the first one. */
  children?: ReactNode
}

const isCurve = ([name, lines]: [string, Line[]]) =>
  name.startsWith(SYSTEM) || lines.some(({ points }) => points.length > 1)

/** A chart for each metric, with a line for each source. The address holds the settings. */
export function Charts(props: ChartsProps) {
  const { sources, stressed, leading = [], hasMore, onlyCurves, first, children } = props
  const [settings, change] = useSettings()
  const isByTime = settings.get("x") === "time"
  const isLog = settings.has("log")
  const smoothing = SMOOTHING.find((weight) => `${weight}` === settings.get("smooth")) ?? 0
  const { find, limit, axis } = useWantedCharts()
  const drawing = useMemo(
    () => ({ isByTime, axis, isLog, smoothing }),
    [isByTime, axis, isLog, smoothing],
  )
  const stable = useStable(sources)
  const all = useMemo(() => linesByName(stable), [stable])
  // Right after the field is cleared, the sources may still have only what it had found.
  const [isFinding, setFinding] = useState(false)
  const found = all.filter(([name]) => name.toLowerCase().includes(find.toLowerCase()))
  const curves = found.filter(isCurve)
  const values = onlyCurves ? [] : found.filter((each) => !isCurve(each))
  const rank = (name: string) => (leading.includes(name) ? leading.indexOf(name) : leading.length)
  const axes = new Set(
    all
      .filter(isCurve)
      .map(([name]) => name)
      .filter((name) => !name.startsWith(SYSTEM))
      .concat(axis ?? []),
  )
  const main = curves.filter(([name]) => name === leading[0] || !isClock(name))
  const isFolded = !find && !settings.has("charts") && main.length > 0
  const charts = (isFolded ? main : curves)
    .toSorted(([a], [b]) => rank(a) - rank(b))
    .slice(0, limit)
    .sort(([a], [b]) => rank(a) - rank(b) || interest(b) - interest(a))
    .slice(0, isFolded ? first : undefined)
    .map(([name, lines]) => (
      <MetricChart key={name} name={name} lines={lines} drawing={drawing} stressed={stressed} />
    ))
  const isCut = hasMore || curves.length > limit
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
        <select
          className="field"
          aria-label="Horizontal axis"
          value={axis !== undefined ? BY_METRIC + axis : isByTime ? "time" : ""}
          onChange={({ target }) => change({ x: target.value })}
        >
          <option value="">By step</option>
          <option value="time">By time</option>
          {[...axes].map((name) => (
            <option key={name} value={BY_METRIC + name}>
              By {name}
            </option>
          ))}
        </select>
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
      {(isCut || curves.length > charts.length) && (
        <button
          type="button"
          className="button"
          onClick={() => change({ charts: `${isCut ? limit * 2 : limit}` })}
        >
          Show {isCut ? "more charts" : count(curves.length - charts.length, "more chart")}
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
