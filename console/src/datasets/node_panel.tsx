import type { DataNode } from "../api/types"
import { Ago } from "../parts/live"
import { bytes } from "../parts/text"
import { datasetPath, href, modelPath, servicePath } from "../routes/hash"
import { State } from "../states/mark"
import { idOf, stateOf } from "./flow"
import { hasTroubles, Troubles } from "./troubles"
import { Workflows } from "./workflows"

const PAGES = { dataset: datasetPath, model: modelPath, service: servicePath }
const MAX_SOURCES = 12

export const focusPath = (id: string) => `/datasets?focus=${encodeURIComponent(id)}`

/** The selected node of the graph. */
export function NodePanel({ node, nodes }: { node: DataNode; nodes: DataNode[] }) {
  const { kind, name, latest } = node
  const sources = node.sources.flatMap((at) => nodes[at] ?? [])
  return (
    <aside aria-label={`Selected ${kind}`}>
      <h2>{name}</h2>
      {latest && (
        <p className="quiet">
          Version {latest.version}, {bytes(latest.size)}, written <Ago time={latest.at} />
        </p>
      )}
      {node.state && !hasTroubles(node) && <State state={stateOf(node)} />}
      <Troubles node={node} />
      {kind === "dataset" && <Workflows name={name} />}
      {sources.length > 0 && (
        <p className="dataset-workflows dataset-uses">
          <span className="quiet">Made from</span>
          {sources.slice(0, MAX_SOURCES).map((source) => (
            <a key={idOf(source)} className="text" href={href(PAGES[source.kind](source.name))}>
              {source.name}
            </a>
          ))}
          {sources.length > MAX_SOURCES && `and ${sources.length - MAX_SOURCES} more`}
        </p>
      )}
      <div className="buttons">
        <a className="button" href={href(PAGES[kind](name))}>
          Open the {kind}
        </a>
        <a className="button" href={href(focusPath(idOf(node)))}>
          Only its lineage
        </a>
      </div>
    </aside>
  )
}
