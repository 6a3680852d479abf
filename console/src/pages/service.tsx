import { address } from "../api/http"
import { LIVE_MS, useRead } from "../api/queries"
import type { ServiceDetail } from "../api/types"
import { ServedModels } from "../lineage/served_models"
import { ExampleRequest } from "../models/example_request"
import { TryModel } from "../models/try_model"
import { Ago } from "../parts/live"
import { Loading } from "../parts/loading"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { useNow } from "../parts/time"
import { useTitle } from "../parts/title"
import { href, modelPath } from "../routes/hash"
import { AfterRejection, ServiceActions } from "../services/actions"
import { TrafficCharts } from "../services/charts"
import { OpenLink } from "../services/open_link"
import { Preflight } from "../services/preflight"
import { conditionOf, describeVersion, isFirstStart, MARKS, needsPerson } from "../services/present"
import { Records } from "../services/records"
import { Replicas } from "../services/replicas"
import { ServiceStory } from "../services/story"
import { Traffic } from "../services/traffic"
import { UpdateSteps } from "../services/update_steps"
import { useWhy, Why } from "../services/why"
import { State } from "../states/mark"
import "./service.css"

/** One service: why replicas are missing, its replicas, and what happened to it. */
export function ServicePage({ name }: { name: string }) {
  const now = useNow()
  const { data: service, error } = useRead<ServiceDetail>(address(["services", name]), {
    every: LIVE_MS,
  })
  const condition = service && conditionOf(service, now)
  const why = useWhy(service ? [service] : [], now)
  useTitle(condition ? `${name} ${condition}` : name)
  if (!service || !condition || error?.status === 404) {
    return (
      <main className="page" aria-busy={!error}>
        <ProblemText error={error} />
        {error?.status === 404 && (
          <p className="empty">
            <a className="text" href={href("/services")}>
              Show all services
            </a>
          </p>
        )}
      </main>
    )
  }
  const {
    ready,
    replicas,
    restarts,
    stopped,
    applied_at,
    url_problem,
    model,
    live_model,
    alias,
    rolled_back,
    rejected,
  } = service
  const isFirst = isFirstStart(service, now)
  return (
    <main className="page">
      <header className="service-head">
        <div>
          <h1>{name}</h1>
          <p className="service-facts">
            <State state={MARKS[condition]} text={condition} />
            <span>
              {ready} of {stopped ? 0 : replicas} ready
            </span>
            {service.scaling && <span>{service.scaling}</span>}
            <b>{describeVersion(service)}</b>
            {rolled_back ? (
              <span>
                rolled back {rolled_back.change} by {rolled_back.author},{" "}
                <Ago time={rolled_back.at} />
              </span>
            ) : (
              <span>
                last applied <Ago time={applied_at} />
              </span>
            )}
            {restarts > 0 && <span>{count(restarts, "restart")}</span>}
            {model && <ModelLink model={alias || live_model || model} follows={alias !== ""} />}
          </p>
        </div>
        <div className="service-buttons">
          <ServiceActions service={service} />
          <OpenLink service={service} />
        </div>
      </header>
      <ProblemText error={error} />
      {url_problem && <p className="alert">It cannot be opened: {url_problem}</p>}
      {needsPerson(service, now) && <Why service={service} why={why} />}
      {service.probation > 0 && (
        <p className="quiet">
          Revision {service.live} is on probation, because it went live after too few requests. If
          it fails its gates, the service returns to revision {service.probation}.
        </p>
      )}
      {(rejected || service.alias_rejected) && (
        <div className="buttons service-next">
          <AfterRejection service={service} />
        </div>
      )}
      {service.update && <UpdateSteps service={service} update={service.update} />}
      <Preflight service={service} />
      {isFirst ? (
        <div className="service-first">
          <Loading>
            Starting for the first time. This can take a few minutes if it has to install packages
            or load a model.
          </Loading>
        </div>
      ) : (
        <TrafficCharts name={name} title="Traffic" />
      )}
      <Records name={name} />
      <div className="service-columns">
        <div>
          <Replicas service={service} />
          <Traffic service={service} />
          {model && !isFirst && <ServedModels service={name} />}
          <TryModel service={service} />
          <ExampleRequest key={live_model} service={service} />
        </div>
        <ServiceStory name={name} />
      </div>
    </main>
  )
}

/** The model of a service: the alias that it follows, or its fixed version. */
function ModelLink({ model, follows }: { model: string; follows: boolean }) {
  return (
    <span>
      {follows ? "follows" : "model"}{" "}
      <a className="text" href={href(modelPath(model.split("@", 1)[0] ?? model))}>
        {model}
      </a>
    </span>
  )
}
