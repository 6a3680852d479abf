import type { Service } from "../api/types"
import { useRunReasons } from "../parts/run_reasons"
import { count } from "../parts/text"
import { WithCode } from "../parts/with_code"
import { explainedRuns, missingReasons, needsPerson, revisionName, takesRequests } from "./present"

/** Why replicas of services that need a person have no worker, by run. */
export const useWhy = (services: Service[], now: number): Map<string, string> =>
  useRunReasons(explainedRuns(services.filter((service) => needsPerson(service, now))))

interface WhyProps {
  service: Service
  why: Map<string, string>
}

/** What is wrong with a service: each reason once. */
export function Why({ service, why }: WhyProps) {
  const reasons = missingReasons(service, why)
  const { rejected, alias, alias_rejected, errors } = service
  const newest = revisionName(service.version, service.model)
  const live = revisionName(service.live, service.live_model)
  return (
    <div className="alert">
      {errors && (
        <p>
          Its callers get errors: <WithCode text={errors} />.
        </p>
      )}
      {service.failing && service.ready > 0 && !rejected && (
        <p>
          {live} keeps serving because {newest} fails to start.
        </p>
      )}
      {rejected && (
        <p>
          {newest} was rejected: <WithCode text={rejected} />.{" "}
          {takesRequests(service) && service.live > 0 && <b>{live} keeps serving.</b>}
        </p>
      )}
      {alias_rejected && (
        <p>
          {!rejected && `${alias_rejected}. `}
          {alias} still points to the bad version, so batch jobs cannot use it until you roll it
          back or move it.
        </p>
      )}
      {reasons.map(({ reason, replicas }) => (
        <p key={reason}>
          {service.replicas > 1 && <b>{count(replicas, "replica")}: </b>}
          <WithCode text={reason} />
        </p>
      ))}
      {reasons.length === 0 && !rejected && !alias_rejected && !errors && (
        <p>
          <WithCode text={service.note} />
        </p>
      )}
    </div>
  )
}
