import { useState } from "react"
import type { DataNode } from "../api/types"
import { Ago } from "../parts/live"
import { bytes, number } from "../parts/text"
import { datasetPath, href, workflowPath } from "../routes/hash"
import { State } from "../states/mark"
import { stateOf } from "./flow"
import { Table } from "./parts"

const PAGE = 50
const HEAD = ["Dataset", "State", "Version", "Size", "Files", "Written", "Writers"]

export function List({ datasets }: { datasets: DataNode[] }) {
  const [limit, setLimit] = useState(PAGE)
  const rows = datasets.slice(0, limit).map((node) => ({ ...node, state: stateOf(node) }))
  return (
    <>
      <Table label="Datasets" head={HEAD}>
        {rows.map(({ name, state, latest, writers }) => (
          <tr key={name}>
            <th scope="row">
              <a className="text" href={href(datasetPath(name))}>
                {name}
              </a>
            </th>
            <td>
              <State state={state} />
            </td>
            <td>{latest?.version}</td>
            <td>{latest && bytes(latest.size)}</td>
            <td>{latest && number(latest.files)}</td>
            <td>{latest && <Ago time={latest.at} />}</td>
            <td className="dataset-readers">
              {writers.map((writer) => (
                <a key={writer} className="text" href={href(workflowPath(writer))}>
                  {writer}
                </a>
              ))}
            </td>
          </tr>
        ))}
      </Table>
      {datasets.length > limit && (
        <button type="button" className="button" onClick={() => setLimit(limit + 10 * PAGE)}>
          Show more of the {number(datasets.length)} datasets
        </button>
      )}
    </>
  )
}
