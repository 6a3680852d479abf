import type { PointerEvent } from "react"
import { useWidth } from "../parts/width"
import { axisTop, type Sample, stepPath } from "./chart_scale"

export interface Series {
  name: string
  /** Colour and pattern of its line. */
  look: "main" | "second" | "third" | "bad"
  samples: Sample[]
}

interface ChartProps {
  title: string
  series: Series[]
  format: (value: number) => string
  /** The axis reaches at least this value. */
  least: number
  /** The times at the left and right edge, in ms. */
  from: number
  to: number
  /** The time under the pointer in any of the charts, or null. */
  pointed: number | null
  onPoint: (time: number | null) => void
}

/** In px: the height, and the room for the labels of the axes. */
const HEIGHT = 132
const LEFT = 52
const TOP = 8
const BOTTOM = 22

const DAY_MS = 86_400_000
const day = (time: number): string =>
  new Date(time).toLocaleDateString("en-US", { month: "short", day: "numeric" })

export const clock = (time: number, seconds = false): string =>
  new Date(time).toLocaleTimeString("en-GB", { timeStyle: seconds ? "medium" : "short" })

/** Values over time. The legend has those under the pointer, or else the latest ones. */
export function Chart({ title, series, format, least, from, to, pointed, onPoint }: ChartProps) {
  const [ref, width] = useWidth()
  const all = series.flatMap(({ samples }) => samples)
  const below = all.map((each) => ({ ...each, value: -(each.value ?? 0) }))
  const top = axisTop(all, least)
  const bottom = below.some(({ value }) => value > 0) ? -axisTop(below, least) : 0
  const x = (time: number) => LEFT + (Math.max(0, time - from) / (to - from)) * (width - LEFT)
  const y = (value: number) => TOP + ((top - value) / (top - bottom)) * (HEIGHT - TOP - BOTTOM)
  const shown = ({ samples }: Series) => {
    const found =
      pointed === null
        ? samples.slice(-2).findLast(({ value }) => value !== null)
        : samples.find(({ start, end }) => start <= pointed && pointed < end)
    return typeof found?.value === "number" ? format(found.value) : "–"
  }
  function point(event: PointerEvent<SVGSVGElement>) {
    const left = event.clientX - event.currentTarget.getBoundingClientRect().left - LEFT
    onPoint(left < 0 ? null : from + (left / (width - LEFT)) * (to - from))
  }
  const ticks = [
    [from, "start"],
    [(from + to) / 2, "middle"],
    [to, "end"],
  ] as const
  return (
    <figure className="chart" ref={ref}>
      <figcaption>
        <b className="cut-text" title={title}>
          {title}
        </b>
        {series.map((each) => (
          <span key={each.name} className={`chart-legend chart-${each.look}`}>
            {each.name} <span className="number">{shown(each)}</span>
          </span>
        ))}
      </figcaption>
      <svg
        width="100%"
        height={HEIGHT}
        role="img"
        aria-label={`${title} over time`}
        onPointerMove={point}
        onPointerLeave={() => onPoint(null)}
      >
        {width > 0 && (
          <>
            {[bottom, (bottom + top) / 2, top].map((value) => (
              <g key={value}>
                <path className="chart-grid" d={`M${LEFT} ${y(value)}H${width}`} />
                <text x={LEFT - 6} y={y(value) + 4} textAnchor="end">
                  {format(value)}
                </text>
              </g>
            ))}
            {ticks.map(([time, anchor]) => (
              <text key={anchor} x={x(time)} y={HEIGHT - 4} textAnchor={anchor}>
                {to - from > 2 * DAY_MS ? day(time) : clock(time)}
              </text>
            ))}
            {series.toReversed().map(({ name, look, samples }) => (
              <path key={name} className={`chart-line chart-${look}`} d={stepPath(samples, x, y)} />
            ))}
            {pointed !== null && (
              <path className="chart-pointer" d={`M${x(pointed)} ${TOP}V${y(bottom)}`} />
            )}
          </>
        )}
      </svg>
    </figure>
  )
}
