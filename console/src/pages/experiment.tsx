import { useEffect, useMemo, useState } from "react"
import { Comparison } from "../comparison/comparison"
import { extremeName, withExtreme } from "../comparison/extremes"
import { sourcesOf, useRanking, useView } from "../comparison/use_view"
import { isFilter, type LoggedTable, matches, toRow } from "../experiments/present"
import {
  LOGGING_MS,
  RESTING_MS,
  useExperimentView,
  useExtremes,
  useLoggedCurves,
} from "../experiments/read"
import { onSubmit } from "../login/form_fields"
import { Loading } from "../parts/loading"
import { ProblemText } from "../parts/problem_text"
import { count, number } from "../parts/text"
import { useTitle } from "../parts/title"
import { experimentRunPath, go, href, runPath } from "../routes/hash"
import { comparePath, useSettings } from "../tracking/settings"
import "./experiments.css"

/** A table is read again after this time for each of its rows, in ms, or later. */
const MS_PER_ROW = 6

function pause(table: LoggedTable | undefined): number {
  const isLogging = table?.rows.some(({ status }) => status === "RUNNING")
  return Math.max(isLogging ? LOGGING_MS : RESTING_MS, (table?.rows.length ?? 0) * MS_PER_ROW)
}

/** Compares the runs of an experiment, or those that one of Grampus's runs has logged. */
export function ExperimentPage({ experiment, job }: { experiment?: string; job?: string }) {
  const [settings, change] = useSettings()
  const text = settings.get("filter") ?? ""
  const [typed, setTyped] = useState(text)
  useEffect(() => setTyped(text), [text])
  const [filter, part] = isFilter(text) ? [text, ""] : [undefined, text.trim().toLowerCase()]
  const { data, error } = useExperimentView<LoggedTable>(
    "table",
    { experiment, job, filter },
    pause,
  )
  const logged = useMemo(() => {
    const found = data?.rows.filter((run) => matches(run, part))
    return new Map(found?.map((run) => [run.id, run]))
  }, [data, part])
  const rows = useMemo(() => [...logged.values()].map(toRow), [logged])
  const ranking = useRanking(rows)
  const { metric = "", isHigherBetter } = ranking
  const isAtBest = metric !== "" && settings.get("step") === "best"
  const { extremes, ...scores } = useExtremes(
    isAtBest ? { experiment, job, filter, metric } : null,
    pause(data),
  )
  const scored = useMemo(
    () => (extremes ? rows.map((row) => withExtreme(row, extremes, metric, isHigherBetter)) : rows),
    [rows, extremes, metric, isHigherBetter],
  )
  const score = isAtBest ? extremeName(metric, isHigherBetter) : undefined
  const view = useView(scored, { ...ranking, score, isSorted: true })
  const read = useLoggedCurves(
    view.drawn.flatMap(({ id }) => logged.get(id) ?? []),
    view.leading,
  )

  const only = job && !text && data?.total === 1 ? data.rows[0]?.id : undefined
  useEffect(() => {
    if (only) go(experimentRunPath(only), { replace: true })
  }, [only])
  const name = data?.experiment || "Experiment"
  useTitle(job ? `Logged by ${job}` : name)
  return (
    <main
      className="page compare-page"
      aria-busy={(!data && !error) || read.isReading || scores.isLoading}
    >
      <div className="compare-head">
        <h1>
          {job ? (
            <>
              <span className="quiet">Logged by</span> <a href={href(runPath(job))}>{job}</a>
            </>
          ) : (
            name
          )}
        </h1>
        {data && <span className="quiet">{count(logged.size, "run")}</span>}
        <form
          className="experiment-filter"
          onSubmit={onSubmit((field) => change({ filter: field("filter") }))}
        >
          <input
            className="field"
            name="filter"
            aria-label="Filter"
            value={typed}
            onChange={({ target }) => setTyped(target.value)}
            placeholder="A name, or metrics.auc > 0.9 and params.model = 'tree'"
          />
          <button type="submit" className="button">
            Filter
          </button>
        </form>
      </div>
      <ProblemText error={error ?? scores.error} />
      {filter && error?.status === 400 && (
        <p className="empty">
          Put unusual names in backticks, and the values of params in quotes:{" "}
          <code>metrics.`val/f1-score` &gt; 0.9 and params.lr = '0.1'</code>
        </p>
      )}
      {!data && !error && <Loading />}
      {data && data.total > data.rows.length && (
        <p className="alert">
          This page has only the newest {number(data.rows.length)} of {count(data.total, "run")}. To
          see others, add a filter such as <code>metrics.auc &gt; 0.9</code>.
        </p>
      )}
      {data && logged.size === 0 && (
        <p className="empty">{text ? "No run matches." : "No runs yet."}</p>
      )}
      {job && (error || data?.total === 0) && (
        <a className="text" href={href(comparePath([job]))}>
          Compare the metrics of its tasks instead
        </a>
      )}
      {logged.size > 0 && (
        <Comparison
          view={view}
          noun="Run"
          sources={sourcesOf(view, read.curves)}
          hasMoreCurves={read.hasMore}
          hasFailed={Boolean(read.error)}
          offersBestStep
          isScoring={scores.isLoading}
        >
          <ProblemText error={read.error} />
        </Comparison>
      )}
    </main>
  )
}
