import type { Replica, Service } from "../api/types"
import { Ago } from "../parts/live"
import { href, runPath } from "../routes/hash"
import { State } from "../states/mark"
import { replicaLook, revisionName } from "./present"
import { Where } from "./service_row"
import "./replicas.css"

/** The processes of a service, newest first. */
export function Replicas({ service }: { service: Service }) {
  const { members } = service
  return (
    <section aria-label="Replicas">
      <h2>Replicas</h2>
      <ul className="replicas">
        {members.map((replica) => (
          <Row key={replica.run} replica={replica} />
        ))}
      </ul>
      {members.length === 0 && <p className="empty">No replicas are running.</p>}
    </section>
  )
}

function Row({ replica }: { replica: Replica }) {
  const { run, version, model, worker, attempt, since, reason } = replica
  const { state, text } = replicaLook(replica)
  return (
    <li>
      <State state={state} text={text} />
      <span className="replicas-where">
        {revisionName(version, model)}
        {worker ? " on " : ", "}
        <Where workers={worker ? [worker] : []} />
      </span>
      <span className="quiet">
        <Ago time={since} />
      </span>
      <span className="quiet">{attempt > 0 ? `attempt ${attempt}` : "not started"}</span>
      <a className="button plain" href={href(runPath(run, "main"))} aria-label={`Log of ${run}`}>
        Log
      </a>
      {reason && (
        <p className="quiet" title={reason}>
          {reason}
        </p>
      )}
    </li>
  )
}
