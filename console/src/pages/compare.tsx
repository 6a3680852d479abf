import { useQuery } from "@tanstack/react-query"
import { connection } from "../api/connection"
import { address } from "../api/http"
import { CALM_MS, useRead } from "../api/queries"
import type { Run } from "../api/types"
import { Comparison } from "../comparison/comparison"
import type { Row } from "../comparison/rows"
import { sourcesOf, useRanking, useView } from "../comparison/use_view"
import { Loading } from "../parts/loading"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { useTitle } from "../parts/title"
import { href, runPath } from "../routes/hash"
import { Choice } from "../tracking/charts"
import { readTable, type TaskRow, type Which, withCurves } from "../tracking/read_table"
import { useSettings } from "../tracking/settings"
import { useCurves } from "../tracking/use_curves"

/** The table shows the present values of so many running tasks. */
const MAX_FOLLOWED = 64
const LIVE_MS = 2_000

const toRow = (task: TaskRow, which: Which, hasRuns: boolean): Row => ({
  id: task.id,
  name: hasRuns ? `${task.run}/${task.name}` : task.name,
  path: `${runPath(task.run, task.task)}?tab=metrics`,
  state: task.state,
  params: task.params,
  metrics: new Map([...task.metrics].map(([name, values]) => [name, values[which]])),
  tags: new Map(),
})

/** Compares the tasks of some runs, or the elements of one task. It needs no MLflow. */
export function ComparePage({ runs, task }: { runs: string[]; task: string | undefined }) {
  const [settings, change] = useSettings()
  const only = runs.length === 1 ? runs[0] : undefined
  const { data: run } = useRead<Run>(only ? address(["runs", only]) : null)
  const { data, error } = useQuery({
    queryKey: ["comparison", runs, task],
    queryFn: ({ signal }) => readTable(runs, task, signal),
    refetchInterval: ({ state }) =>
      connection.pause(state.data?.rows.some(({ isLive }) => isLive) ? LIVE_MS : CALM_MS),
  })
  useTitle(only ? `Metrics of ${run?.workflow ?? only}` : `Metrics of ${count(runs.length, "run")}`)

  const stored = data?.rows ?? []
  const followed = stored.filter((row) => !row.isComplete).slice(0, MAX_FOLLOWED)
  const present = new Map(useCurves(followed).map((read, at) => [followed[at]?.id, read?.curves]))
  const tasks = stored
    .map((row) => withCurves(row, present.get(row.id) ?? new Map()))
    .filter((row) => task !== undefined || row.isComplete || row.metrics.size > 0)
  const which =
    (["least", "greatest"] as const).find((each) => each === settings.get("value")) ?? "last"
  const rows = tasks.map((each) => toRow(each, which, !only))
  const view = useView(rows, useRanking(rows))
  const drawn = view.drawn.flatMap(({ id }) => tasks.find((each) => each.id === id) ?? [])
  const curves = useCurves(drawn).map((read) => read?.curves)
  return (
    <main className="page compare-page" aria-busy={!data && !error}>
      <div className="compare-head">
        <h1>
          {only ? (
            <a href={href(runPath(only, task))}>
              {run?.workflow}
              {task && ` / ${task}`}
            </a>
          ) : (
            count(runs.length, "run")
          )}{" "}
          <span className="quiet">metrics</span>
        </h1>
        {only && <span className="id">{only}</span>}
        <Choice
          label="Value of each metric"
          choices={{ last: "Last", least: "Min", greatest: "Max" }}
          chosen={which}
          onChoose={(value) => change({ value: value === "last" ? "" : value })}
        />
      </div>
      <ProblemText error={error} />
      {!data && !error && <Loading />}
      {data && tasks.length === 0 && (
        <p className="empty">
          No metrics yet. A task logs them with <code>grampus.log_metric("loss", value)</code>.
        </p>
      )}
      {data?.isCut && (
        <p className="quiet">
          There are more rows. <code>grampus run metrics</code> lists all of them.
        </p>
      )}
      {tasks.length > 0 && <Comparison view={view} noun="Task" sources={sourcesOf(view, curves)} />}
    </main>
  )
}
