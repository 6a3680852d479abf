import { useMemo } from "react"
import { address } from "../api/http"
import { LIVE_MS, useRead } from "../api/queries"
import type { Cluster, LiveAttemptList, ServiceList, Worker, WorkerList } from "../api/types"
import { workerHealth } from "../cluster/present"
import { useListKeys } from "../parts/list_keys"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { useHashSearch } from "../routes/hash"
import { Pools } from "../workers/pools"
import { describeSlots, order, sentence } from "../workers/present"
import { Queue } from "../workers/queue"
import { Quotas } from "../workers/quotas"
import { Reservations } from "../workers/reservations"
import { RemoveWorker, WorkerRow } from "../workers/worker_row"
import "./workers.css"

/** All workers with their slots, their load and what they run. */
export function WorkersPage() {
  const search = new URLSearchParams(useHashSearch())
  const chosen = search.get("name")
  const list = useListKeys<HTMLUListElement>()
  const workers = useRead<WorkerList>(address(["workers"]), { every: LIVE_MS })
  const attempts = useRead<LiveAttemptList>(address(["attempts"]), { every: LIVE_MS })
  const cluster = useRead<Cluster>(address(["cluster"]))
  const canRemove = cluster.data !== undefined && !cluster.data.is_node
  const { live, ended } = order(workers.data?.items ?? [])
  const { data: services } = useRead<ServiceList>(
    live.some(({ endpoints }) => endpoints > 0) ? address(["services"], { all: true }) : null,
  )
  const replicas = useMemo(
    () =>
      new Map(services?.items.flatMap(({ members }) => members).map((each) => [each.run, each])),
    [services],
  )
  const noticed = workerHealth(live, cluster.data?.conditions ?? [])
    .filter(({ state }) => state === "ADVICE")
    .map(({ worker, text }) => `${worker.name}: ${text}`)
  const running = new Map(attempts.data?.items.map((each) => [each.session, each]))
  return (
    <main className="page" aria-busy={workers.isPending}>
      <header className="workers-head">
        <h1>Workers</h1>
        {workers.data && <p role="status">{sentence(live, noticed)}</p>}
        {live.length > 0 && <p>{describeSlots(live)}</p>}
      </header>
      <ProblemText error={workers.error ?? attempts.error} />
      <ul ref={list} className="workers-list">
        {live.map((worker) => (
          <WorkerRow
            key={worker.name}
            worker={worker}
            running={running.get(worker.session)}
            replicas={replicas}
            isChosen={worker.name === chosen}
            canRemove={canRemove}
          />
        ))}
      </ul>
      {workers.data && live.length === 0 && (
        <p className="empty">
          Tasks wait until a worker joins. Create a join token with{" "}
          <code>grampus cluster token --role worker</code>, then start the worker with{" "}
          <code>grampus worker start --data DIR --join HOST:PORT --token-file FILE</code>.
        </p>
      )}
      <Queue queue={workers.data?.queue ?? []} waiting={workers.data?.waiting ?? 0} />
      {ended.length > 0 && <Ended workers={ended} canRemove={canRemove} />}
      <Reservations />
      <Pools />
      {workers.data && <Quotas chosen={search.get("quota")} />}
    </main>
  )
}

function Ended({ workers, canRemove }: { workers: Worker[]; canRemove: boolean }) {
  return (
    <details className="workers-ended">
      <summary>{count(workers.length, "worker")} ended</summary>
      <ul className="workers-list">
        {workers.map((worker) => (
          <li key={worker.name} className="workers-gone">
            <b className="cut-text">{worker.name}</b>
            <span className="quiet">
              ended <Ago time={worker.since} />
            </span>
            {canRemove && <RemoveWorker name={worker.name} />}
          </li>
        ))}
      </ul>
    </details>
  )
}
