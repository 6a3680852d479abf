import { useState } from "react"
import { own } from "../api/names"
import type { ModelDetail, ModelVersion } from "../api/types"
import { Ago } from "../parts/live"
import { bytes } from "../parts/text"
import { WideTable } from "../parts/wide_table"
import { experimentRunPath, href, runPath } from "../routes/hash"
import { useExperimentRuns } from "./experiment_runs"
import { metric, metricNames } from "./present"
import { PromoteButton } from "./promote"
import "./versions.css"

/** More metrics need a wider table, so they are shown on request. */
const MAX_METRICS = 5

/** The versions of a model, newest first, with their metrics side by side. */
export function Versions({ model }: { model: ModelDetail }) {
  const [hasAll, setAll] = useState(false)
  const all = metricNames(model.versions)
  const names = hasAll ? all : all.slice(0, MAX_METRICS)
  const experimentRuns = useExperimentRuns(model)
  return (
    <section aria-label="Versions">
      <header className="versions-head">
        <h2>Versions</h2>
        {all.length > MAX_METRICS && (
          <button type="button" className="button plain" onClick={() => setAll(!hasAll)}>
            {hasAll ? "Show fewer metrics" : `Show all ${all.length} metrics`}
          </button>
        )}
      </header>
      <WideTable className="versions-scroll" label="Table of versions">
        <table className="versions">
          <thead>
            <tr>
              <th scope="col">Version</th>
              <th scope="col">Aliases</th>
              {names.map((name) => (
                <th key={name} scope="col" className="right">
                  {name}
                </th>
              ))}
              <th scope="col">Served by</th>
              <th scope="col">Created by</th>
              <th scope="col" className="right">
                Size
              </th>
              <th scope="col" className="right">
                Added
              </th>
              <td className="versions-action pinned" />
            </tr>
          </thead>
          <tbody>
            {model.versions.map((version) => (
              <Row
                key={version.version}
                model={model}
                version={version}
                names={names}
                experimentRun={experimentRuns.get(version.version)}
              />
            ))}
          </tbody>
        </table>
      </WideTable>
      {model.next && (
        <p className="quiet">
          <code>grampus model show {model.name}</code> lists older versions.
        </p>
      )}
    </section>
  )
}

function Row({
  model,
  version,
  names,
  experimentRun,
}: {
  model: ModelDetail
  version: ModelVersion
  names: string[]
  experimentRun: string | undefined
}) {
  const { metrics, origin, author, base, size, created } = version
  const aliases = model.aliases.filter((each) => each.version === version.version)
  const services = model.services.filter(({ serving }) => serving === version.version)
  return (
    <tr>
      <th scope="row">
        {model.name}@{version.version}
      </th>
      <td className={aliases.some(({ rejected }) => rejected) ? "aliases-rejected" : undefined}>
        {aliases
          .map(({ alias, rejected }) => (rejected ? `${alias} (rejected)` : alias))
          .join(", ")}
      </td>
      {names.map((name) => {
        const value = own(metrics, name)
        return (
          <td key={name} className="number right">
            {value === undefined ? "" : metric(value)}
          </td>
        )
      })}
      <td>{services.map(({ name }) => name).join(", ")}</td>
      <td>
        {origin ? (
          <a className="text" href={href(runPath(origin.run, origin.task))}>
            {origin.task} <span className="quiet">of {origin.workflow}</span>
          </a>
        ) : (
          author
        )}
        {experimentRun && (
          <>
            {", "}
            <a className="text" href={href(experimentRunPath(experimentRun))}>
              experiment run
            </a>
          </>
        )}
        {base !== null && (
          <span className="quiet">
            , from {model.name}@{base}
          </span>
        )}
      </td>
      <td className="number right">{bytes(size)}</td>
      <td className="quiet right">
        <Ago time={created} />
      </td>
      <td className="versions-action pinned">
        <PromoteButton model={model.name} version={version.version} plain />
      </td>
    </tr>
  )
}
