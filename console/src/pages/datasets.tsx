import { Overview } from "../datasets/overview"
import { useDatasetGraph } from "../datasets/troubles"
import { Versions } from "../datasets/versions"
import { ProblemText } from "../parts/problem_text"
import { useTitle } from "../parts/title"
import { useHashSearch } from "../routes/hash"

/** How data flows between all datasets, or the versions and files of one. */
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
  const { data, error } = useDatasetGraph()
  return (
    <main className="page" aria-busy={!data && !error}>
      <h1>Datasets</h1>
      <ProblemText error={error} />
      {data?.nodes.length === 0 && (
        <p className="empty">
          No datasets yet. A dataset is a folder that lasts from run to run. Give a task{" "}
          <code>{'writes={"shop": "data"}'}</code>, or upload a folder with{" "}
          <code>grampus dataset put shop ./data</code>.
        </p>
      )}
      {data && data.nodes.length > 0 && <Overview nodes={data.nodes} />}
    </main>
  )
}
