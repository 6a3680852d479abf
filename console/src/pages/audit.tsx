import { address } from "../api/http"
import { usePages } from "../api/pages"
import { CALM_MS } from "../api/queries"
import type { AuditRow } from "../api/types"
import { type Fields, onSubmit } from "../login/form_fields"
import { ProblemText } from "../parts/problem_text"
import { number } from "../parts/text"
import { moment } from "../parts/time"
import { useTitle } from "../parts/title"
import { go, href, useHashSearch } from "../routes/hash"
import "../people/people.css"

const FILTERS = [
  ["user", "User"],
  ["token", "Token"],
  ["operation", "Operation"],
  ["target", "Target"],
] as const

type Filters = Record<string, string | undefined>

const read = (get: (name: string) => string | null): Filters =>
  Object.fromEntries(FILTERS.map(([name]) => [name, get(name)?.trim() || undefined]))

const route = (filters: Filters) => `/${address(["audit"], filters)}`

/** Who did what, newest first. Only admins can read it. */
export function AuditPage() {
  useTitle("Audit")
  const search = useHashSearch()
  const filters = read((name) => new URLSearchParams(search).get(name))
  const { items, error, more } = usePages<AuditRow>(address(["audit"], filters), CALM_MS)
  const only = (name: string, value: string, text = value) =>
    value && (
      <a className="text" href={href(route({ ...filters, [name]: value }))}>
        {text}
      </a>
    )
  if (error?.status === 403) {
    return (
      <main className="page">
        <ProblemText error={error} />
      </main>
    )
  }
  return (
    <main className="page" aria-busy={!items && !error}>
      <header className="people-head">
        <h1>Audit</h1>
        <p>Who changed what. Repeats of an action within an hour share one row.</p>
      </header>
      <form
        key={search}
        className="audit-filters"
        onSubmit={onSubmit((field: Fields) => go(route(read(field))))}
      >
        {FILTERS.map(([name, label]) => (
          <label key={name}>
            {label}
            <input className="field" name={name} defaultValue={filters[name]} spellCheck={false} />
          </label>
        ))}
        <button type="submit" className="button">
          Filter
        </button>
        {search && (
          <a className="button plain" href="#/audit">
            Show all
          </a>
        )}
      </form>
      <ProblemText error={error} />
      {items?.length === 0 && <p className="empty">No matching entries.</p>}
      {items && items.length > 0 && (
        <table className="audit-table">
          <thead>
            <tr>
              {["When", "User", "Token", "Operation", "Target", "Outcome", "Count"].map((title) => (
                <th key={title}>{title}</th>
              ))}
            </tr>
          </thead>
          <tbody>
            {items.map((row, index) => (
              <tr key={index}>
                <td>
                  <time dateTime={row.first} title={row.first}>
                    {moment(row.first, Date.now())}
                  </time>
                </td>
                <td>{only("user", row.who)}</td>
                <td className="quiet">{only("token", row.token, row.token_name || row.token)}</td>
                <td>{only("operation", row.operation)}</td>
                <td className="audit-target">{only("target", row.target)}</td>
                <td className={row.outcome === "ok" ? "quiet" : undefined}>{row.outcome}</td>
                <td className="number">{number(row.count)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {more && (
        <button type="button" className="button" onClick={more}>
          Show older entries
        </button>
      )}
    </main>
  )
}
