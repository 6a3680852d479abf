import { useState } from "react"
import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { ServedList } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { moment, useNow } from "../parts/time"
import { href, lineagePath } from "../routes/hash"
import "./lineage.css"

const SHOWN = 10

/** The versions that a service has served, or those at one moment. Each leads to its lineage. */
export function ServedModels({ service }: { service: string }) {
  const now = useNow()
  const [time, setTime] = useState("")
  const parsed = Date.parse(time)
  const query = Number.isNaN(parsed) ? {} : { at: new Date(parsed).toISOString() }
  const { data, error } = useRead<ServedList>(address(["services", service, "models"], query))
  return (
    <section className="lineage" aria-label="Served models">
      <header>
        <h2>Served models</h2>
        <label>
          At{" "}
          <input
            className="field"
            type="datetime-local"
            step={1}
            max="9999-12-31T23:59"
            value={time}
            onChange={(event) => setTime(event.target.value)}
          />
        </label>
      </header>
      <ProblemText error={error} />
      {data?.items.length === 0 && <p className="quiet">No model is recorded for that time.</p>}
      <ul className="lineage-periods">
        {data?.items.slice(0, SHOWN).map((each) => (
          <li key={`${each.model} ${each.version} ${each.began} ${each.canary}`}>
            <a className="text" href={href(lineagePath(each.model, each.version))}>
              {each.model}@{each.version}
            </a>
            <span>
              {each.canary ? "rollout" : "served"}{" "}
              {each.ended
                ? `from ${moment(each.began, now)} to ${moment(each.ended, now)}`
                : `since ${moment(each.began, now)}`}
            </span>
            {each.promoted_by && <span className="quiet">promoted by {each.promoted_by}</span>}
          </li>
        ))}
      </ul>
      {(data?.items.length ?? 0) > SHOWN && (
        <p className="quiet">To see earlier versions, choose a time.</p>
      )}
    </section>
  )
}
