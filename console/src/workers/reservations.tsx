import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { ReservationList } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import "./pools.css"

/** The groups of workers that are reserved for a team. Nothing if there are none. */
export function Reservations() {
  const { data, error } = useRead<ReservationList>(address(["reservations"]))
  if (error) return <ProblemText error={error} />
  if (!data || data.items.length === 0) return null
  return (
    <section className="pools">
      <h2>Reserved groups</h2>
      <ul>
        {data.items.map(({ group, pattern, author }) => (
          <li key={`${group} ${pattern}`} className="pool">
            <h3 className="cut-text">{group}</h3>
            <span className="cut-text" title={pattern}>
              for {pattern}
            </span>
            <span className="quiet cut-text">by {author}</span>
          </li>
        ))}
      </ul>
    </section>
  )
}
