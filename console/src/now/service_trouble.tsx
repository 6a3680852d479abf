import type { Service } from "../api/types"
import { Ago } from "../parts/live"
import { href, runPath, servicePath } from "../routes/hash"
import { AfterRejection, RollBack } from "../services/actions"
import { conditionOf, MARKS, shortSince } from "../services/present"
import { Why } from "../services/why"
import { Mark } from "../states/mark"
import "./trouble_item.css"

interface ServiceTroubleProps {
  service: Service
  why: Map<string, string>
  now: number
}

/** A service that needs a person: how many replicas answer, and why the others do not. */
export function ServiceTrouble({ service, why, now }: ServiceTroubleProps) {
  const { name, ready, replicas, members } = service
  const since = shortSince(service)
  const missing = members.find(({ down_since, attempt }) => down_since && attempt > 0)
  const condition = conditionOf(service, now)
  return (
    <article className="trouble-item">
      <Mark state={MARKS[condition]} size={20} />
      <div className="trouble-item-text">
        <h2>
          <a href={href(servicePath(name))}>{name}</a>
          {since !== null && (
            <span className="trouble-item-when">
              <Ago time={new Date(since).toISOString()} />
            </span>
          )}
        </h2>
        <p>
          service, {condition}: {ready} of {replicas} ready
        </p>
        <Why service={service} why={why} />
        <div className="buttons">
          {(service.failing || service.errors) && !service.rejected && (
            <RollBack service={service} />
          )}
          <AfterRejection service={service} />
          <a className="button" href={href(servicePath(name))}>
            View service
          </a>
          {missing && (
            <a className="button" href={href(runPath(missing.run, "main"))}>
              View log
            </a>
          )}
        </div>
      </div>
    </article>
  )
}
