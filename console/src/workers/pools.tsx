import { useState } from "react"
import { address } from "../api/http"
import { useMay } from "../api/me"
import { CALM_MS, useRead } from "../api/queries"
import type { Pool, PoolList } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { count, number } from "../parts/text"
import { href, runPath } from "../routes/hash"
import { PoolForm } from "./pool_form"
import "./pools.css"

/** At most so many tasks of a pool are named. */
const MAX_NAMED = 5

/** Pools limit how many tasks use the same database or API. Nothing if there are none. */
export function Pools() {
  const { data, error } = useRead<PoolList>(address(["pools"]), { every: CALM_MS })
  if (!data?.items.length) return <ProblemText error={error} />
  return (
    <section className="pools">
      <h2>Pools</h2>
      <ProblemText error={error} />
      <ul>
        {data.items.map((pool) => (
          <Row key={pool.name} pool={pool} />
        ))}
      </ul>
    </section>
  )
}

function Row({ pool }: { pool: Pool }) {
  const { name, used, places, rate, waiting, holders } = pool
  const [isEditing, setEditing] = useState(false)
  const isAdmin = useMay("admin")
  return (
    <li className="pool">
      <h3 className="cut-text">{name}</h3>
      <span>
        {number(used)} of {count(places, "slot")} used
        {rate && <span className="quiet">, rate {rate}</span>}
      </span>
      <span className={waiting > 0 ? "tone-warn" : "quiet"}>
        {waiting > 0 ? `${count(waiting, "task")} waiting` : "none waiting"}
      </span>
      <span className="pool-holders">
        {holders.slice(0, MAX_NAMED).map(({ run, task, attempt }) => (
          <a key={`${run}/${task}/${attempt}`} className="text" href={href(runPath(run, task))}>
            {task}
          </a>
        ))}
        {holders.length > MAX_NAMED && (
          <span className="quiet">and {number(holders.length - MAX_NAMED)} more</span>
        )}
      </span>
      {isAdmin && (
        <button
          type="button"
          className="button plain"
          aria-label={`Edit pool ${name}`}
          onClick={() => setEditing(true)}
        >
          Edit
        </button>
      )}
      {isEditing && <PoolForm pool={pool} onClose={() => setEditing(false)} />}
    </li>
  )
}
