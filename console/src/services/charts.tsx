import { useState } from "react"
import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { ServiceTraffic, TrafficPoint } from "../api/types"
import { Loading } from "../parts/loading"
import { ProblemText } from "../parts/problem_text"
import { moment, ms } from "../parts/time"
import { Chart, clock, type Series } from "./chart"
import { percent, rate, samples } from "./chart_scale"
import { duration } from "./present"
import "./charts.css"

const SPANS = {
  "15m": { label: "Last 15 minutes", length: 900_000 },
  "3h": { label: "Last 3 hours", length: 10_800_000 },
  "24h": { label: "Last 24 hours", length: 86_400_000 },
}
type Span = keyof typeof SPANS

const short = (value: number): string => String(Number(value.toPrecision(3)))

/** Requests, errors and latency of a service over time. */
export function TrafficCharts({ name, title }: { name: string; title: string }) {
  const [span, setSpan] = useState<Span>("15m")
  const [pointed, setPointed] = useState<number | null>(null)
  const path = address(["services", name, "traffic"], { history: span })
  const { data, error, isPending, isPlaceholderData } = useRead<ServiceTraffic>(path, {
    keep: true,
  })
  const isLoading = isPending || isPlaceholderData
  const history = data?.history
  const points = history?.points ?? []
  const last = points.at(-1)
  const to = last ? ms(last.at) + last.seconds * 1000 : Date.now()
  const { length } = SPANS[span]
  // A short history gets more room than its share of the span.
  const from = Math.min(to - length / 3, Math.max(to - length, history ? ms(history.since) : 0))
  const axis = { from, to, pointed, onPoint: setPointed }
  const line = (
    name: string,
    look: Series["look"],
    value: (point: TrafficPoint) => number | null,
  ): Series => ({ name, look, samples: samples(points, value) })
  return (
    <section className="charts" aria-label="Traffic">
      <header>
        <h2>{title}</h2>
        {isLoading && <Loading />}
        {pointed !== null && <span className="quiet number">at {clock(pointed, true)}</span>}
        <select
          className="field"
          aria-label="Time range"
          value={span}
          onChange={(event) => setSpan(event.target.value as Span)}
        >
          {Object.entries(SPANS).map(([value, { label }]) => (
            <option key={value} value={value}>
              {label}
            </option>
          ))}
        </select>
      </header>
      <ProblemText error={error} />
      <div className="charts-row" aria-busy={isLoading}>
        <Chart
          title="Requests"
          series={[line("per second", "main", rate)]}
          format={short}
          least={0.1}
          {...axis}
        />
        <Chart
          title="Errors"
          series={[
            line("5xx", "bad", ({ failed, requests }) => percent(failed, requests)),
            line("4xx", "second", ({ refused, requests }) => percent(refused, requests)),
          ]}
          format={(value) => `${short(value)} %`}
          least={1}
          {...axis}
        />
        <Chart
          title="Latency"
          series={[
            line("p50", "main", ({ p50_ms }) => p50_ms),
            line("p95", "second", ({ p95_ms }) => p95_ms),
          ]}
          format={duration}
          least={1}
          {...axis}
        />
      </div>
      {history && ms(history.since) > to - length && (
        <p className="quiet">
          Counted since {moment(history.since, to)}. The history starts over when the server
          restarts or another one becomes the leader.
        </p>
      )}
    </section>
  )
}
