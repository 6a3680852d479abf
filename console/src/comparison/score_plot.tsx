import { type PointerEvent, useMemo, useState } from "react"
import { cutMiddle } from "../parts/text"
import { useWidth } from "../parts/width"
import { go } from "../routes/hash"
import { Axes, BOTTOM, HEIGHT, leftOf, lookClass, RIGHT, TOP } from "../tracking/metric_chart"
import { extent, linearAxis, logAxis, tickTexts, valueText } from "../tracking/scale"
import { useSettings } from "../tracking/settings"
import { paramText, type Row } from "./rows"
import { byEffect, paramAxis } from "./score_points"
import type { View } from "./use_view"

/** The pointer selects a run within this distance, in px. */
const REACH = 24
const MARGIN = 8
const MAX_PARAMS = 200

function layOut(rows: Row[], param: string, score: string, isLog: boolean, width: number) {
  const having = rows.flatMap((row) => {
    const [value, result] = [row.params.get(param), row.metrics.get(score) ?? Number.NaN]
    return value !== undefined && Number.isFinite(result) ? [{ row, value, result }] : []
  })
  const across = paramAxis(
    having.map(({ value }) => value),
    Math.max(2, width / 90),
  )
  const results = having.map(({ result }) => result)
  const [low, high] = extent([results])
  const up = (isLog && low > 0 ? logAxis : linearAxis)(low, high, 6)
  const yLabels = tickTexts(up.ticks, valueText)
  const left = leftOf(yLabels)
  const x = (place: number) => left + MARGIN + place * (width - left - RIGHT - 2 * MARGIN)
  const y = (value: number) => TOP + (1 - up.place(value)) * (HEIGHT - TOP - BOTTOM - MARGIN)
  const room = Math.max(4, Math.floor((width - left) / across.ticks.length / 7) - 1)
  return {
    points: having.map((each) => ({ ...each, x: x(across.place(each.value)), y: y(each.result) })),
    xTicks: across.ticks.map(({ label, at }) => ({ label: cutMiddle(label, room), at: x(at) })),
    yTicks: yLabels.map((label, at) => ({ label, at: y(up.ticks[at] ?? 0) })),
  }
}

type Point = ReturnType<typeof layOut>["points"][number]

/** One path for all points, because there may be 10,000. */
const dots = (points: Point[]) =>
  points.map(({ x, y }) => `M${x.toFixed(1)} ${y.toFixed(1)}h0`).join("")

interface PlotsProps {
  view: View
  stressed: string | undefined
  /** The number of plots, if there are enough params. */
  most: number
}

/** The score against the params on which it depends most. */
export function ScorePlots({ view, stressed, most }: PlotsProps) {
  const { rows, params, score = "" } = view
  const choices = useMemo(
    () => byEffect(rows, params.slice(0, MAX_PARAMS), score),
    [rows, params, score],
  )
  return ["by", "by2", "by3", "by4"]
    .slice(0, Math.min(most, choices.length))
    .map((setting, at) => (
      <ScorePlot
        key={setting}
        {...{ view, stressed, choices, setting }}
        usual={choices[at] ?? ""}
      />
    ))
}

interface PlotProps extends Omit<PlotsProps, "most"> {
  choices: string[]
  /** The name under which the address holds the chosen param, and the param without a choice. */
  setting: string
  usual: string
}

/** The score of every run against one param. */
function ScorePlot({ view, stressed, choices, setting, usual }: PlotProps) {
  const { rows, score = "", looks } = view
  const [settings, change] = useSettings()
  const [ref, width] = useWidth()
  const param = choices.find((name) => name === settings.get(setting)) ?? usual
  const isLog = settings.has("log")
  const { points, xTicks, yTicks } = useMemo(
    () => layOut(rows, param, score, isLog, width),
    [rows, param, score, isLog, width],
  )
  const others = useMemo(() => dots(points), [points])
  const [pointedId, setPointedId] = useState<string>()
  function nearest(
    event: Pick<PointerEvent<SVGSVGElement>, "clientX" | "clientY" | "currentTarget">,
  ) {
    const box = event.currentTarget.getBoundingClientRect()
    let [found, least]: [Row | undefined, number] = [undefined, REACH]
    for (const { row, x, y } of points) {
      const distance = Math.hypot(box.left + x - event.clientX, box.top + y - event.clientY)
      if (distance < least) [found, least] = [row, distance]
    }
    return found
  }
  const pointed = points.find(({ row }) => row.id === (pointedId ?? stressed))
  const ringed = pointed ?? points.find(({ row }) => row === view.best)
  return (
    <figure className="metric score-plot" ref={ref}>
      <figcaption>
        <b className="cut-text" title={score}>
          {score}
        </b>
        by
        <select
          className="field"
          aria-label="Param to plot"
          value={param}
          onChange={({ target }) => change({ [setting]: target.value })}
        >
          {choices.map((name) => (
            <option key={name} value={name}>
              {name}
            </option>
          ))}
        </select>
      </figcaption>
      {points.length === 0 && <p className="empty">No run has both.</p>}
      {points.length > 0 && width > 0 && (
        // The table has the same links for the keyboard.
        // biome-ignore lint/a11y/useKeyWithClickEvents: see above
        <svg
          width={width}
          height={HEIGHT}
          role="img"
          aria-label={`${score} by ${param}`}
          cursor={pointedId ? "pointer" : undefined}
          onPointerMove={(event) => setPointedId(nearest(event)?.id)}
          onPointerLeave={() => setPointedId(undefined)}
          onClick={(event) => {
            const row = nearest(event)
            if (row) go(row.path)
          }}
        >
          <Axes xTicks={xTicks} yTicks={yTicks} width={width} />
          <path className="score-others" d={others} strokeWidth={points.length > 500 ? 3 : 7} />
          {points
            .filter(({ row }) => looks.has(row.id))
            .map(({ row, x, y }) => (
              <circle
                key={row.id}
                className={`score-dot ${lookClass(looks.get(row.id) ?? 0)}`}
                data-finished={row.state === "SUCCEEDED"}
                {...{ cx: x, cy: y, r: 4 }}
              />
            ))}
          {ringed && <circle className="score-ring" cx={ringed.x} cy={ringed.y} r={8} />}
          {pointed && (
            <text className="score-told" x={width - RIGHT} y={TOP - 6} textAnchor="end">
              {cutMiddle(pointed.row.name, 22)}: {valueText(pointed.result)} at{" "}
              {paramText(pointed.value, 14)}
            </text>
          )}
        </svg>
      )}
    </figure>
  )
}
