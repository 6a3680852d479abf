import { type PointerEvent, useMemo, useState } from "react"
import { own } from "../api/names"
import { bytes } from "../parts/text"
import { duration } from "../parts/time"
import { useWidth } from "../parts/width"
import { type Curves, type Point, SYSTEM, smooth, valueAt } from "./curves"
import * as scale from "./scale"

export interface Line {
  id: string
  /** Names it among several lines. */
  label: string
  /** Selects colour and pattern, from 0 on. */
  look: number
  points: Point[]
  /** All curves of its task. */
  curves: Curves
  /** When its task logged for the first time, in ms. */
  begin: number
}

export interface Drawing {
  isByTime: boolean
  /** The metric on the horizontal axis, in place of the step. */
  axis: string | undefined
  isLog: boolean
  /** From 0, which draws the values as they are, to below 1. */
  smoothing: number
}

/** In px: the height, and the room around the plot. */
export const HEIGHT = 232
const LEFT = 58
export const RIGHT = 14
export const TOP = 16
export const BOTTOM = 22

/** The room for the labels of the vertical axis. */
export const leftOf = (labels: string[]) => Math.max(LEFT, scale.widthOf(labels) + 8)

const size = (value: number) => bytes(value).replace(".0 ", " ")
const percent = (value: number) => `${Math.round(value)} %`

const SAMPLES: Record<string, [title: string, format: (value: number) => string]> = {
  [`${SYSTEM}memory`]: ["Memory", size],
  [`${SYSTEM}cpu`]: ["CPUs", scale.valueText],
  [`${SYSTEM}gpu`]: ["GPU", percent],
  [`${SYSTEM}gpu_memory`]: ["GPU memory", size],
}

export const lookClass = (look: number) => `look-${look % 10}${look >= 10 ? " look-dashed" : ""}`

/** Places the lines of one metric. Returns null if none has a point to draw. */
function layOut(name: string, lines: Line[], drawing: Drawing, width: number) {
  const isSample = name.startsWith(SYSTEM)
  const { isByTime, axis, isLog, smoothing } = isSample
    ? { isByTime: true, axis: undefined, isLog: false, smoothing: 0 }
    : drawing
  const series = lines.map((line) => {
    const placeOf = (step: number) =>
      axis === undefined ? step : valueAt(line.curves.get(axis) ?? [], step)
    const points = isByTime
      ? line.points.filter(({ at }) => at !== null).sort((a, b) => Number(a.at) - Number(b.at))
      : line.points.filter(({ step }) => Number.isFinite(placeOf(step)))
    const values = points.map(({ value }) => value)
    const along = points.map(({ at, step }) => (isByTime ? Number(at) - line.begin : placeOf(step)))
    return { line, points, along, values, shown: smoothing ? smooth(values, smoothing) : values }
  })
  if (series.every(({ points }) => points.length === 0)) return null
  const [title, format] = own(SAMPLES, name) ?? [name, scale.valueText]
  const across = scale.extent(series.map(({ along }) => along))
  const xAxis = (isByTime ? scale.timeAxis : axis ? scale.linearAxis : scale.stepAxis)(
    ...across,
    Math.max(2, width / 90),
  )
  const [low, high] = scale.extent(
    series.map(({ values }) => values),
    isLog ? 0 : undefined,
  )
  const yAxis =
    format === size
      ? scale.sizeAxis(high || 2 ** 30, 5)
      : (isLog ? scale.logAxis : scale.linearAxis)(
          isSample ? 0 : low,
          format === percent ? 100 : isSample ? high || 1 : high,
          6,
        )
  const left = leftOf(scale.tickTexts(yAxis.ticks, format))
  const x = (value: number) => left + xAxis.place(value) * (width - left - RIGHT)
  const y = (value: number) => TOP + (1 - yAxis.place(value)) * (HEIGHT - TOP - BOTTOM)
  const xText = (value: number) =>
    isByTime ? (value ? duration(value) : "0") : scale.valueText(value)
  const drawn = series.map(({ line, points, along, values, shown }) => {
    const xs = along.map(x)
    const ys = shown.map(y)
    /** The positions of the points that differ from the one before in this way, one in each px. */
    const marks = (isMarked: (point: Point, before: Point | undefined) => boolean) => [
      ...new Set(
        points.flatMap((point, at) =>
          isMarked(point, points[at - 1]) ? [Math.round(xs[at] ?? 0)] : [],
        ),
      ),
    ]
    return {
      ...{ line, points, along, xs, ys },
      path: scale.linePath(xs, ys),
      raw: smoothing ? scale.linePath(xs, values.map(y)) : "",
      restarts: marks((point, before) => before !== undefined && before.attempt < point.attempt),
      gaps: marks(
        ({ value }, before) => !Number.isFinite(value) && Number.isFinite(before?.value ?? 0),
      ),
    }
  })
  const labels = (axis: scale.Axis, place: (value: number) => number, text: typeof format) =>
    scale
      .tickTexts(axis.ticks, text)
      .map((label, at) => ({ label, at: place(axis.ticks[at] ?? 0) }))
  return {
    ...{ title, format, isByTime, xText, drawn },
    by: isByTime ? "time" : (axis ?? "step"),
    isPartial:
      axis !== undefined && series.some(({ line, points }) => points.length < line.points.length),
    xTicks: scale.spaced(labels(xAxis, x, xText)),
    yTicks: labels(yAxis, y, format),
  }
}

type Layout = NonNullable<ReturnType<typeof layOut>>

/** The point under the pointer: of each line the nearest across, and of these the nearest. */
function nearest({ drawn }: Layout, x: number, y: number) {
  const found = drawn.flatMap((each) => {
    let best = -1
    let least = Number.POSITIVE_INFINITY
    each.xs.forEach((at, index) => {
      if (Math.abs(at - x) < least) [best, least] = [index, Math.abs(at - x)]
    })
    const top = Number.isFinite(each.ys[best]) ? (each.ys[best] as number) : TOP
    return best < 0 ? [] : [{ each, index: best, top, distance: Math.hypot(least, top - y) }]
  })
  return found.sort((a, b) => a.distance - b.distance)[0]
}

export interface Tick {
  label: string
  /** In px. */
  at: number
}

export function Axes({ xTicks, yTicks, width }: { xTicks: Tick[]; yTicks: Tick[]; width: number }) {
  const left = leftOf(yTicks.map(({ label }) => label))
  return (
    <>
      {yTicks.map(({ label, at }) => (
        <g key={label}>
          <path className="metric-grid" d={`M${left} ${at}H${width - RIGHT}`} />
          <text x={left - 8} y={at + 4} textAnchor="end">
            {label}
          </text>
        </g>
      ))}
      {xTicks.map(({ label, at }) => (
        <text
          key={at}
          x={at}
          y={HEIGHT - 4}
          textAnchor={at + scale.widthOf([label]) / 2 > width ? "end" : "middle"}
        >
          {label}
        </text>
      ))}
    </>
  )
}

interface ChartProps {
  name: string
  lines: Line[]
  drawing: Drawing
  /** The line that stands out, if any. */
  stressed?: string | undefined
}

/** The curves of one metric. The caption has the value under the pointer, or the last one. */
export function MetricChart({ name, lines, drawing, stressed }: ChartProps) {
  const [ref, width] = useWidth()
  const layout = useMemo(() => layOut(name, lines, drawing, width), [name, lines, drawing, width])
  const [pointer, setPointer] = useState<[number, number] | null>(null)
  function onMove(event: PointerEvent<SVGSVGElement>) {
    const box = event.currentTarget.getBoundingClientRect()
    setPointer([event.clientX - box.left, event.clientY - box.top])
  }
  const pointed = layout && pointer ? nearest(layout, ...pointer) : undefined
  const [only] = layout?.drawn.length === 1 ? layout.drawn : []
  const told = pointed ?? (only && { each: only, index: only.points.length - 1 })
  const point = told?.each.points[told.index]
  const front = pointed?.each.line.id ?? stressed
  return (
    <figure className="metric" ref={ref}>
      <figcaption>
        <b className="cut-text" title={name}>
          {layout?.title ?? name}
        </b>
        {layout && told && point && (
          <>
            <span className="quiet cut-text">{told.each.line.label}</span>
            <span className="number">
              <b>{layout.format(point.value)}</b> {layout.isByTime ? "after" : `at ${layout.by}`}{" "}
              {layout.xText(told.each.along[told.index] ?? 0)}
              {pointed && point.attempt > 1 && `, attempt ${point.attempt}`}
            </span>
          </>
        )}
      </figcaption>
      {!layout && <p className="empty">These points have no {drawing.axis ?? "timestamps"}.</p>}
      {layout && width > 0 && (
        <svg
          width={width}
          height={HEIGHT}
          role="img"
          aria-label={`${layout.title} by ${layout.by}`}
          onPointerMove={onMove}
          onPointerLeave={() => setPointer(null)}
        >
          <Axes xTicks={layout.xTicks} yTicks={layout.yTicks} width={width} />
          {layout.drawn.map(({ line, path, raw, restarts, gaps, points }) => (
            <g
              key={line.id}
              className={lookClass(line.look)}
              opacity={front === undefined || front === line.id ? 1 : 0.25}
            >
              {restarts.map((at) => (
                <g key={at} className="metric-restart">
                  <path d={`M${at} ${TOP}V${HEIGHT - BOTTOM}`} />
                  {only && restarts.length < 4 && (
                    <text x={at + 4} y={TOP - 2}>
                      restart
                    </text>
                  )}
                </g>
              ))}
              {raw && <path className="metric-line metric-raw" d={raw} />}
              <path className={`metric-line${points.length === 1 ? " metric-dot" : ""}`} d={path} />
              {gaps.map((at) => (
                <path key={at} className="metric-gap" d={`M${at - 4} ${TOP - 12}l8 8m0 -8l-8 8`}>
                  <title>NaN or infinity</title>
                </path>
              ))}
            </g>
          ))}
          {pointed && (
            <circle
              className={`metric-pointed ${lookClass(pointed.each.line.look)}`}
              cx={pointed.each.xs[pointed.index]}
              cy={pointed.top}
              r={4}
            />
          )}
        </svg>
      )}
      {layout?.isPartial && (
        <p className="quiet">Steps without a value of {layout.by} are left out.</p>
      )}
    </figure>
  )
}
