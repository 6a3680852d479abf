import { address } from "../api/http"
import { usePages } from "../api/pages"
import { CALM_MS } from "../api/queries"
import type { Model } from "../api/types"
import { describeMetrics } from "../models/present"
import { useListKeys } from "../parts/list_keys"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { bytes, count } from "../parts/text"
import { useTitle } from "../parts/title"
import { href, modelPath } from "../routes/hash"
import "./models.css"

/** All models by name. */
export function ModelsPage() {
  useTitle("Models")
  const models = usePages<Model>(address(["models"], { limit: 100 }), CALM_MS)
  const list = useListKeys<HTMLDivElement>()
  return (
    <main className="page" aria-busy={!models.items && !models.error}>
      <h1>Models</h1>
      <ProblemText error={models.error} />
      <div ref={list} className="models-list">
        {Boolean(models.items?.length) && (
          <div className="models-row column-headings" aria-hidden="true">
            <span>Model</span>
            <span>Aliases</span>
            <span className="models-metrics">Latest metrics</span>
            <span className="models-services">Services</span>
            <span className="right">Versions</span>
          </div>
        )}
        {models.items?.map((model) => (
          <Row key={model.name} model={model} />
        ))}
      </div>
      {models.items?.length === 0 && (
        <p className="empty">
          No models yet. Add one with <code>grampus model add NAME PATH</code>, or with{" "}
          <code>models.add(…)</code> in a task.
        </p>
      )}
      {models.more && (
        <button type="button" className="button" onClick={models.more}>
          Show more models
        </button>
      )}
    </main>
  )
}

function Row({ model }: { model: Model }) {
  const { name, newest, aliases, services } = model
  return (
    <a className="models-row" href={href(modelPath(name))}>
      <span className="models-name">
        <b>{name}</b>
        <span className="quiet">
          {newest.format}, {bytes(newest.size)}
        </span>
      </span>
      <span className="models-aliases">
        {aliases.map(({ alias, version, rejected }) => (
          <span key={alias} className={rejected ? "models-rejected" : undefined} title={rejected}>
            {alias}{" "}
            <b>
              {name}@{version}
            </b>
            {rejected && " rejected"}
          </span>
        ))}
      </span>
      <span className="models-metrics number cut-text">{describeMetrics(newest.metrics)}</span>
      <span className="models-services quiet">
        {services.length > 0
          ? services
              .map((each) =>
                each.serving ? `${each.name} serves ${name}@${each.serving}` : each.name,
              )
              .join(", ")
          : "no service"}
      </span>
      <span className="models-newest right">
        {count(model.count, "version")}
        <span className="quiet">
          newest <Ago time={newest.created} />
        </span>
      </span>
    </a>
  )
}
