import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { DatasetDetails, DatasetVersion } from "../api/types"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { bytes, number } from "../parts/text"
import { datasetPath, href, runPath } from "../routes/hash"
import { State } from "../states/mark"
import { Changes } from "./changes"
import { Files } from "./files"
import { idOf, stateOf } from "./flow"
import { focusPath } from "./node_panel"
import { isRecords, Table, TaskLink, WrittenBy } from "./parts"
import { Strip } from "./strip"
import { hasTroubles, Troubles, useDatasetGraph } from "./troubles"
import { Workflows } from "./workflows"

/** One dataset: its versions, and the files of the chosen one. `trial` shows a private copy. */
export function Versions(props: {
  name: string
  version: number | undefined
  trial: string | undefined
}) {
  const { name, trial } = props
  const { data, error } = useRead<DatasetDetails>(address(["datasets", name], { run: trial }))
  const dataset = error?.status === 404 ? undefined : data
  const node = useDatasetGraph().data?.nodes.find((each) => idOf(each) === name)
  const isUnwritten = !trial && error?.status === 404 && node?.latest === null
  const chosen = props.version ?? dataset?.latest.version
  const shown = dataset?.versions.find(({ version }) => version === chosen)
  const earlier = shown && dataset?.versions.find(({ version }) => version < shown.version)
  const since = earlier?.version ?? (shown?.is_draft ? shown.before : 0)
  return (
    <main className="page" aria-busy={!data && !error}>
      <header className="dataset-head dataset-uses">
        <h1>{name}</h1>
        {node && !trial && !hasTroubles(node) && <State state={stateOf(node)} />}
        {node && <a href={href(focusPath(name))}>Lineage</a>}
      </header>
      <ProblemText error={isUnwritten ? null : error} />
      {node && !trial && <Troubles node={node} />}
      <Workflows name={name} />
      {dataset?.latest.trial && (
        <p>
          This is {dataset.latest.is_draft ? "a draft of the run" : "the private copy of the trial"}{" "}
          <a className="text" href={href(runPath(dataset.latest.trial))}>
            {dataset.latest.trial}
          </a>
          . The real dataset doesn't change{dataset.latest.is_draft && " unless that run succeeds"}.
        </p>
      )}
      {dataset?.writer && (
        <p>
          <TaskLink {...dataset.writer} /> is writing the next version.
        </p>
      )}
      {dataset && !trial && dataset.latest.partitions > 0 && <Strip latest={dataset.latest} />}
      {dataset && (
        <Table
          label="Versions"
          head={["Version", "Written", "Size", "New", "Files", "By", "Run date", "Read by"]}
        >
          {dataset.versions.map((each) => (
            <Row key={each.version} version={each} isChosen={each === shown} />
          ))}
        </Table>
      )}
      {shown && since > 0 && !isRecords(name) && <Changes version={shown} since={since} />}
      {shown && <Files version={shown} />}
      {dataset && !shown && (
        <p className="empty">
          {name}@{chosen} is no longer kept.
        </p>
      )}
    </main>
  )
}

function Row({ version: row, isChosen }: { version: DatasetVersion; isChosen: boolean }) {
  const { name, version, trial, readers } = row
  // Each task once, with its newest run.
  const tasks = readers.filter(
    (one, at) =>
      at === readers.findIndex((x) => x.workflow === one.workflow && x.task === one.task),
  )
  return (
    <tr aria-current={isChosen || undefined}>
      <th scope="row">
        <a className="text" href={href(datasetPath(name, version, trial))}>
          {name}@{version}
        </a>
        {row.is_draft && <span className="quiet"> draft</span>}
        {row.is_undone && <span className="quiet"> undone</span>}
      </th>
      <td>
        <Ago time={row.at} />
      </td>
      <td>{bytes(row.size)}</td>
      <td>{bytes(row.added)}</td>
      <td>{number(row.files)}</td>
      <td>
        <WrittenBy version={row} />
      </td>
      <td>{row.tick?.slice(0, 16).replace("T", " ")}</td>
      <td className="dataset-readers">
        {tasks.map((reader) => (
          <TaskLink key={`${reader.run}/${reader.task}`} {...reader} />
        ))}
      </td>
    </tr>
  )
}
