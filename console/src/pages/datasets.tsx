import { useRead } from "../api/queries"
import type { Dataset } from "../api/types"
import { Table, TaskLink, WrittenBy } from "../datasets/parts"
import { Versions } from "../datasets/versions"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { bytes, number } from "../parts/text"
import { useTitle } from "../parts/title"
import { datasetPath, href, useHashSearch } from "../routes/hash"

/** All datasets by name, or the versions and files of one. */
export function DatasetsPage({ name }: { name: string | undefined }) {
  useTitle(name ?? "Datasets")
  const search = new URLSearchParams(useHashSearch())
  if (!name) return <AllDatasets />
  const version = Number(search.get("version")) || undefined
  return (
    <Versions key={name} name={name} version={version} trial={search.get("run") ?? undefined} />
  )
}

function AllDatasets() {
  const { data, error } = useRead<{ items: Dataset[] }>("datasets")
  return (
    <main className="page" aria-busy={!data && !error}>
      <h1>Datasets</h1>
      <ProblemText error={error} />
      {data?.items.length === 0 && (
        <p className="empty">
          No datasets yet. A dataset is a folder that lasts from run to run. Give a task{" "}
          <code>{'writes={"shop": "data"}'}</code>, or upload a folder with{" "}
          <code>grampus dataset put shop ./data</code>.
        </p>
      )}
      {data && data.items.length > 0 && (
        <Table label="Datasets" head={["Dataset", "Version", "Size", "Files", "Written", "By"]}>
          {data.items.map(({ name, latest, writer }) => (
            <tr key={name}>
              <th scope="row">
                <a className="text" href={href(datasetPath(name))}>
                  {name}
                </a>
              </th>
              <td>{latest.version}</td>
              <td>{bytes(latest.size)}</td>
              <td>{number(latest.files)}</td>
              <td>
                <Ago time={latest.at} />
              </td>
              <td>
                <WrittenBy version={latest} />
                {writer && (
                  <>
                    ; <TaskLink {...writer} /> is writing now
                  </>
                )}
              </td>
            </tr>
          ))}
        </Table>
      )}
    </main>
  )
}
