/** The tables of locks, registrations and sessions, each with who holds them. */

import type { ReactNode } from "react"
import { address } from "../api/http"
import { usePages } from "../api/pages"
import { CALM_MS } from "../api/queries"
import type { ListedLock, ListedRegistration, ListedSession, SessionHolder } from "../api/types"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { duration } from "../parts/time"
import { href } from "../routes/hash"
import { keysRoute } from "./listing"
import { addressAndData } from "./registration"
import "./holders.css"

export function Holders() {
  return (
    <>
      <List<ListedLock>
        title="Locks"
        columns={["Lock", "Holder", "Since", "Token", "Value", "Waiting"]}
        cells={(lock) => [
          <KeyLink key="name" name={lock.holder.key} text={lock.name} />,
          <Who key="who" session={lock.holder.session} />,
          lock.since && <Ago key="since" time={lock.since} />,
          lock.holder.token,
          lock.holder.value,
          <Some key="waiters" total={lock.waiting}>
            {lock.waiters.map((each) => (
              <Who key={each.key} session={each.session} />
            ))}
          </Some>,
        ]}
      >
        To take a lock away from its holder, run <code>grampus kv break NAME</code>.
      </List>
      <List<ListedRegistration>
        title="Registrations"
        columns={["Name", "Holder", "Since", "Address"]}
        cells={(each) => [
          <KeyLink key="name" name={`/members/${each.name}/${each.id}`} text={each.name} />,
          <Who key="who" session={each.session} />,
          each.session && <Ago key="since" time={each.session.opened} />,
          <Address key="address" value={each.address} />,
        ]}
      />
      <List<ListedSession>
        title="Sessions"
        columns={["Session", "Holder", "Since", "TTL", "Keys"]}
        cells={(session) => [
          session.id,
          <Who key="who" session={session} />,
          <Ago key="since" time={session.opened} />,
          duration(session.ttl),
          <Some key="keys" total={session.key_count}>
            {session.keys.map((key) => (
              <KeyLink key={key} name={key} text={key} />
            ))}
          </Some>,
        ]}
      />
    </>
  )
}

interface ListProps<T> {
  /** In lower case, it is also the path in the API. */
  title: string
  columns: string[]
  cells: (item: T) => ReactNode[]
  /** A hint below the table. */
  children?: ReactNode
}

function List<T>({ title, columns, cells, children }: ListProps<T>) {
  const noun = title.toLowerCase()
  const { items, error, more } = usePages<T>(address([noun]), CALM_MS)
  // The list of keys above says which role is missing.
  if (error?.status === 403) return null
  return (
    <section className="holders" aria-label={title} aria-busy={!items && !error}>
      <h2>{title}</h2>
      <ProblemText error={error} />
      {items?.length === 0 && <p className="quiet">No {noun} right now.</p>}
      {items && items.length > 0 && (
        <>
          <table>
            <thead>
              <tr>
                {columns.map((column) => (
                  <th key={column}>{column}</th>
                ))}
              </tr>
            </thead>
            <tbody>
              {items.map((item, row) => (
                <tr key={row}>
                  {cells(item).map((cell, column) => (
                    <td key={column} data-column={columns[column]}>
                      {cell}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
          {children && <p className="quiet">{children}</p>}
        </>
      )}
      {more && (
        <button type="button" className="button" onClick={more}>
          Show more {noun}
        </button>
      )}
    </section>
  )
}

function Who({ session }: { session: SessionHolder | null }) {
  if (session === null) return <div className="quiet">No session</div>
  return (
    <div title={`Session ${session.id}`}>
      {session.name}
      {session.user && <span className="quiet"> ({session.user})</span>}
      {session.revoked && <b> is ending: lock broken</b>}
    </div>
  )
}

function Address({ value }: { value: string }) {
  const [where, data] = addressAndData(value)
  return (
    <div>
      {where}
      {data && <div className="quiet">{data}</div>}
    </div>
  )
}

function KeyLink({ name, text }: { name: string; text: string }) {
  return (
    <div>
      <a className="text" href={href(keysRoute(name.slice(0, name.lastIndexOf("/") + 1), name))}>
        {text}
      </a>
    </div>
  )
}

/** The first entries of a list that has `total`. */
function Some({ total, children }: { total: number; children: ReactNode[] }) {
  if (total === 0) return null
  return (
    <div>
      {children}
      {total > children.length && <div className="quiet">and {total - children.length} more</div>}
    </div>
  )
}
