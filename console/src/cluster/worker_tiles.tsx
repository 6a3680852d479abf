import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { Cluster, WorkerList } from "../api/types"
import { Loading } from "../parts/loading"
import { ProblemText } from "../parts/problem_text"
import { count, number } from "../parts/text"
import { href } from "../routes/hash"
import { State } from "../states/mark"
import { describeSlots } from "../workers/present"
import { Slots } from "../workers/worker_row"
import { workerHealth } from "./present"
import "./worker_tiles.css"

const MAX_TILES = 20

/** The health and the slots of the workers. */
export function WorkerTiles({ cluster: { leader, conditions } }: { cluster: Cluster }) {
  const { data, error, isLoading } = useRead<WorkerList>(
    leader === null ? null : address(["workers"]),
  )
  // An earlier answer could show lost workers as healthy.
  const known = error ? undefined : data
  const all = workerHealth(known?.items ?? [], conditions)
  const ended = (known?.items.length ?? 0) - all.length
  return (
    <section aria-label="Workers">
      <header className="cluster-part">
        <h2>
          <a href={href("/workers")}>Workers</a>
        </h2>
        {all.length > 0 && (
          <p>
            {number(all.filter(({ isWell }) => isWell).length)} of {number(all.length)} healthy,{" "}
            {describeSlots(all.map(({ worker }) => worker))}
          </p>
        )}
        {ended > 0 && <p>{count(ended, "worker")} ended</p>}
        {isLoading && <Loading />}
      </header>
      <ProblemText error={error} />
      {leader === null && <p className="empty">Their health is unknown until there is a leader.</p>}
      {known && all.length === 0 && <p className="empty">Tasks wait until a worker joins.</p>}
      <div className="worker-tiles">
        {all
          .slice(0, MAX_TILES)
          .map(({ worker: { name, group, slots, busy }, state, text, isWell }) => (
            <a
              key={name}
              href={href(`/workers?name=${encodeURIComponent(name)}`)}
              data-well={isWell}
            >
              <span className="cut-text" title={`${name}, group ${group}`}>
                <b>{name}</b> <span className="quiet">group {group}</span>
              </span>
              <State state={state} text={text} />
              <Slots slots={slots} busy={busy} />
            </a>
          ))}
      </div>
      {all.length > MAX_TILES && (
        <p className="empty">
          <a className="text" href={href("/workers")}>
            Show all {count(all.length, "worker")}
          </a>
        </p>
      )}
    </section>
  )
}
