import { address } from "../api/http"
import { LIVE_MS, useRead } from "../api/queries"
import type { Service, ServiceTraffic, VersionTraffic } from "../api/types"
import { Loading } from "../parts/loading"
import { count, number } from "../parts/text"
import { describeErrors, describeLatency, revisionName } from "./present"
import "./traffic.css"

/** How requests to a service go, by revision. */
export function Traffic({ service }: { service: Service }) {
  const { name, update } = service
  const { data, isPending } = useRead<ServiceTraffic>(address(["services", name, "traffic"]), {
    every: LIVE_MS,
  })
  const shown = (update ? data?.step : data?.versions) ?? []
  return (
    <section className="traffic" aria-label="Requests by revision">
      <h2>Requests by revision</h2>
      {isPending && <Loading />}
      {data && shown.length > 0 && (
        <ul>
          {shown.map((each) => (
            <Row key={each.version} traffic={each} isLive={each.version === service.live} />
          ))}
        </ul>
      )}
      {data && (
        <p className="quiet">
          {shown.length === 0 && "No requests "}
          {shown.length > 0 && "Through all gateways, "}
          {update ? "since this step began" : `in the last ${minutes(data.seconds)}`}
        </p>
      )}
    </section>
  )
}

const minutes = (seconds: number): string =>
  seconds < 90 ? count(seconds, "second") : count(Math.round(seconds / 60), "minute")

function Row({ traffic, isLive }: { traffic: VersionTraffic; isLive: boolean }) {
  const { version, model, requests, waiting } = traffic
  return (
    <li>
      <b>
        {version === 0 ? "at the gateway" : revisionName(version, model)}
        {isLive && <span className="quiet"> serving</span>}
      </b>
      <span>
        {number(requests)} {requests === 1 ? "request" : "requests"}
        {waiting > 0 && (
          <span className="quiet">
            , {number(waiting)} {version === 0 ? "queued" : "in flight"}
          </span>
        )}
      </span>
      <span className={traffic.failed > 0 ? "traffic-bad" : "quiet"}>
        {describeErrors(traffic)}
      </span>
      <span className="number">{describeLatency(traffic)}</span>
    </li>
  )
}
