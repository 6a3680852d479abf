import { useState } from "react"
import { address } from "../api/http"
import { useMay } from "../api/me"
import { useRead } from "../api/queries"
import type { Quota, QuotaList, QuotaUsage } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { ProblemText } from "../parts/problem_text"
import { count, number } from "../parts/text"
import { href } from "../routes/hash"
import { QuotaForm } from "./quota_form"
import "./quotas.css"

/** At most so many workflows with waiting tasks are named. */
const MAX_NAMED = 3

/** The limits of teams, what they use, and who waits. `chosen` is what the search has found. */
export function Quotas({ chosen }: { chosen: string | null }) {
  const { data, error } = useRead<QuotaList>(address(["quotas"], { usage: true }))
  const [isAdding, setAdding] = useState(false)
  const isAdmin = useMay("admin")
  if (!data) return <ProblemText error={error} />
  if (data.items.length === 0 && !isAdmin && chosen === null) return null
  return (
    <section className="quotas" aria-label="Quotas" ref={chosen === "" ? scrollTo : undefined}>
      <header>
        <h2>Quotas</h2>
        {isAdmin && (
          <button type="button" className="button" onClick={() => setAdding(true)}>
            Add a quota
          </button>
        )}
      </header>
      {data.items.length === 0 && (
        <p className="empty">No quotas yet. A quota limits the slots and GPUs that a team uses.</p>
      )}
      <ul>
        {data.items.map((quota) => (
          <Row
            key={quota.pattern}
            quota={quota}
            usage={data.usage[quota.pattern]}
            isChosen={quota.pattern === chosen}
          />
        ))}
      </ul>
      {isAdding && <QuotaForm taken={data.items} onClose={() => setAdding(false)} />}
    </section>
  )
}

const scrollTo = (row: HTMLElement | null) => row?.scrollIntoView({ block: "center" })

interface RowProps {
  quota: Quota
  usage: QuotaUsage | undefined
  isChosen: boolean
}

function Row({ quota, usage, isChosen }: RowProps) {
  const { pattern, slots, gpus, priority } = quota
  const [isEditing, setEditing] = useState(false)
  const isAdmin = useMay("admin")
  return (
    <li
      className="quota"
      ref={isChosen ? scrollTo : undefined}
      aria-current={isChosen || undefined}
    >
      <div>
        <h3 className="cut-text">{pattern}</h3>
        {priority !== null && <span className="quiet">priority up to {priority}</span>}
      </div>
      <Use used={usage?.slots ?? 0} limit={slots} noun="slot" />
      <Use used={usage?.gpus ?? 0} limit={gpus} noun="GPU" />
      <Waiting pattern={pattern} byWorkflow={Object.entries(usage?.waiting ?? {})} />
      <span className="buttons">
        {isAdmin && (
          <button
            type="button"
            className="button plain"
            aria-label={`Edit ${pattern}`}
            onClick={() => setEditing(true)}
          >
            Edit
          </button>
        )}
        <ActionButton
          needs={["admin"]}
          label="Delete"
          name={pattern}
          path={address(["quotas", pattern])}
          method="DELETE"
          plain
          confirm={{
            title: `Delete the quota of ${pattern}?`,
            text: "The team can then use all free slots and GPUs.",
            action: "Delete",
          }}
        />
      </span>
      {isEditing && <QuotaForm before={quota} onClose={() => setEditing(false)} />}
    </li>
  )
}

function Use({ used, limit, noun }: { used: number; limit: number | null; noun: string }) {
  if (limit === null) return <span className="quiet">{count(used, noun)} used, no limit</span>
  return (
    <span>
      {number(used)} of {count(limit, noun)} used
    </span>
  )
}

function Waiting({ pattern, byWorkflow }: { pattern: string; byWorkflow: [string, number][] }) {
  // The server leaves out the workflows that your roles hide.
  const seesAll = useMay("viewer", pattern)
  const tasks = byWorkflow.reduce((sum, [, each]) => sum + each, 0)
  if (tasks === 0) return <span className="quota-waiting quiet">{seesAll && "none waiting"}</span>
  const more = byWorkflow.length - MAX_NAMED
  return (
    <span className="quota-waiting">
      <span className="tone-warn">{count(tasks, "task")} waiting</span>
      {byWorkflow.slice(0, MAX_NAMED).map(([workflow]) => (
        <a
          key={workflow}
          className="text"
          href={href(`/runs?workflow=${encodeURIComponent(workflow)}&state=open`)}
        >
          {workflow}
        </a>
      ))}
      {more > 0 && <span className="quiet">and {number(more)} more</span>}
    </span>
  )
}
