import { useQuery } from "@tanstack/react-query"
import { useState } from "react"
import { connection } from "../api/connection"
import { address } from "../api/http"
import { CALM_MS, useRead } from "../api/queries"
import type { Run } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { useTitle } from "../parts/title"
import { href, runPath } from "../routes/hash"
import { Charts, Choice } from "../tracking/charts"
import { readTable } from "../tracking/read_table"
import { differingParams, type Row, sortRows, withCurves } from "../tracking/rows"
import { useSettings } from "../tracking/settings"
import { ComparisonTable } from "../tracking/table"
import { useCurves } from "../tracking/use_curves"
import "./compare.css"

/** The curves of so many rows fit into a chart. */
const MAX_DRAWN = 20
/** The table shows the present values of so many running tasks. */
const MAX_FOLLOWED = 64
const LIVE_MS = 2_000

/** Compares the metrics of the tasks of some runs, or of the elements of one task. */
export function ComparePage({ runs, task }: { runs: string[]; task: string | undefined }) {
  const [settings, change] = useSettings()
  const [stressed, setStressed] = useState<string>()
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
  const all = stored
    .map((row) => withCurves(row, present.get(row.id) ?? new Map()))
    .filter((row) => task !== undefined || row.isComplete || row.metrics.size > 0)
  const which =
    (["least", "greatest"] as const).find((each) => each === settings.get("value")) ?? "last"
  const sort = { name: settings.get("sort") ?? "", isDescending: settings.has("desc") }
  const rows = sortRows(all, sort.name, which, sort.isDescending)

  // Until somebody ticks a row, the first ones are drawn. Sorting doesn't change their colours.
  const ticked = settings.get("draw")?.split(" ") ?? rows.slice(0, MAX_DRAWN).map(({ id }) => id)
  const drawn = all.filter(({ id }) => ticked.includes(id)).slice(0, MAX_DRAWN)
  const looks = new Map(
    drawn.map((row, at) => [row.id, all.length > MAX_DRAWN ? at : all.indexOf(row)]),
  )
  const curves = useCurves(drawn)
  const params = differingParams(all).slice(0, 3)
  const labelOf = (row: Row) =>
    params
      .flatMap((name) => (row.params.has(name) ? [`${name}=${row.params.get(name)}`] : []))
      .join(" ") || (only ? row.name : row.id)
  const sources = drawn.flatMap((row, at) => {
    const found = curves[at]?.curves
    return found
      ? [{ id: row.id, label: labelOf(row), look: looks.get(row.id) ?? 0, curves: found }]
      : []
  })
  function toggle(id: string) {
    const others = [...looks.keys()].filter((other) => other !== id)
    change({ draw: (looks.has(id) ? others : [...others, id]).join(" ") || "none" })
  }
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
      {data && rows.length === 0 && (
        <p className="empty">
          No metrics yet. A task logs them with <code>grampus.log_metric("loss", value)</code>.
        </p>
      )}
      {rows.length > 0 && (
        <>
          <ComparisonTable
            {...{ rows, which, sort, looks }}
            hasRuns={!only}
            isFull={looks.size >= MAX_DRAWN}
            onSort={(name) =>
              change({ sort: name, desc: name === sort.name && !sort.isDescending ? "1" : "" })
            }
            onToggle={toggle}
            onPoint={setStressed}
          />
          {data?.isCut && (
            <p className="empty">
              There are more rows. <code>grampus run metrics</code> lists all of them.
            </p>
          )}
          {rows.length > MAX_DRAWN && (
            <p className="empty">A chart has the curves of at most {MAX_DRAWN} rows.</p>
          )}
          <Charts sources={sources} stressed={stressed} />
        </>
      )}
    </main>
  )
}
