import { memo } from "react"
import type { Service } from "../api/types"
import { count } from "../parts/text"
import { WithCode } from "../parts/with_code"
import { href, servicePath } from "../routes/hash"
import { Mark } from "../states/mark"
import { OpenLink } from "./open_link"
import { conditionOf, describeVersion, MARKS, needsPerson } from "./present"
import { TrafficSummary } from "./traffic_summary"
import { Why } from "./why"
import "./service_row.css"

interface ServiceRowProps {
  service: Service
  why: Map<string, string>
  now: number
}

/** One service: its state, how many replicas answer, its traffic, where it runs, and what is wrong. */
export const ServiceRow = memo(function ServiceRow(props: ServiceRowProps) {
  const { service, why, now } = props
  const { name, ready, replicas, restarts, workers, note, stopped } = service
  const condition = conditionOf(service, now)
  const isUrgent = needsPerson(service, now)
  return (
    <li className="service-row">
      <Mark state={MARKS[condition]} size={20} silent />
      <div className="service-row-name">
        <h2>
          <a href={href(servicePath(name))}>{name}</a>
        </h2>
        <p className={isUrgent ? "service-row-bad" : "quiet"}>{condition}</p>
      </div>
      <p className="service-row-ready">
        <b>
          {ready} of {stopped ? 0 : replicas} ready
        </b>
        <span className="quiet">{describeVersion(service)}</span>
      </p>
      <TrafficSummary service={service} />
      <p className="service-row-where">
        <Where workers={workers} />
        {restarts > 0 && <span className="quiet">{count(restarts, "restart")}</span>}
      </p>
      <OpenLink service={service} />
      {isUrgent ? (
        <Why service={service} why={why} />
      ) : (
        note &&
        note !== condition && (
          <p className="service-row-note quiet">
            <WithCode text={note} />
          </p>
        )
      )}
    </li>
  )
})

/** More workers are only counted. */
const MAX_WORKERS = 3

export function Where({ workers }: { workers: string[] }) {
  const more = workers.length - MAX_WORKERS
  if (workers.length === 0) return <span className="quiet">not on a worker</span>
  return (
    <span title={workers.join(", ")}>
      {workers.slice(0, MAX_WORKERS).map((worker, index) => (
        <span key={worker}>
          {index > 0 && ", "}
          <a className="text" href={href(`/workers?name=${encodeURIComponent(worker)}`)}>
            {worker}
          </a>
        </span>
      ))}
      {more > 0 && <span className="quiet"> and {more} more</span>}
    </span>
  )
}
