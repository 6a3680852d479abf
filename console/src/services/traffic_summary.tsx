import { useEffect, useRef, useState } from "react"
import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { Service, ServiceTraffic } from "../api/types"
import { count } from "../parts/text"
import { describeErrors, describeLatency } from "./present"
import "./traffic.css"

/** The requests, errors and latency of a service. Only rows in view ask the leader for them. */
export function TrafficSummary({ service: { name } }: { service: Service }) {
  const cell = useRef<HTMLParagraphElement>(null)
  const [isInView, setInView] = useState(false)
  useEffect(() => {
    const observer = new IntersectionObserver((entries) =>
      setInView(entries.at(-1)?.isIntersecting ?? false),
    )
    if (cell.current) observer.observe(cell.current)
    return () => observer.disconnect()
  }, [])
  const { data, error } = useRead<ServiceTraffic>(
    isInView ? address(["services", name, "traffic"]) : null,
    { keep: true },
  )
  const total = error ? undefined : data?.total
  return (
    <p className="service-row-traffic" ref={cell}>
      {error && <span className="quiet">requests unknown</span>}
      {total?.requests === 0 && <span className="quiet">no requests</span>}
      {total && total.requests > 0 && (
        <>
          <span>
            {count(total.requests, "request")},{" "}
            <span className={total.failed > 0 ? "traffic-bad" : "quiet"}>
              {describeErrors(total)}
            </span>
          </span>
          <span className="quiet">{describeLatency(total)}</span>
        </>
      )}
    </p>
  )
}
