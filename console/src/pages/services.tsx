import { address } from "../api/http"
import { LIVE_MS, useRead } from "../api/queries"
import type { ServiceList } from "../api/types"
import { useListKeys } from "../parts/list_keys"
import { ProblemText } from "../parts/problem_text"
import { useNow } from "../parts/time"
import { useTitle } from "../parts/title"
import { order, sentence } from "../services/present"
import { ServiceRow } from "../services/service_row"
import { useWhy } from "../services/why"
import "./services.css"

/** All services. */
export function ServicesPage() {
  useTitle("Services")
  const now = useNow()
  const list = useListKeys<HTMLUListElement>()
  const services = useRead<ServiceList>(address(["services"], { all: true }), { every: LIVE_MS })
  const own = services.data?.items.filter(({ name }) => !name.includes(".")) ?? []
  const why = useWhy(own, now)
  return (
    <main className="page" aria-busy={services.isPending}>
      <header className="services-head">
        <h1>Services</h1>
        {services.data && <p role="status">{sentence(own, now)}</p>}
      </header>
      <ProblemText error={services.error} />
      {own.length > 0 && (
        <div className="service-headings column-headings" aria-hidden="true">
          <span />
          <span>Service</span>
          <span>Replicas</span>
          <span>Last 5 minutes</span>
          <span>Workers</span>
        </div>
      )}
      <ul ref={list} className="services-list">
        {order(own, now).map((service) => (
          <ServiceRow key={service.name} service={service} why={why} now={now} />
        ))}
      </ul>
      {services.data && own.length === 0 && (
        <p className="empty">
          No services yet. A service is a long-running program, such as a dashboard or a model
          server. Start one with <code>grampus service apply FILE</code>.
        </p>
      )}
    </main>
  )
}
