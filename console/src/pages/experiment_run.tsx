import { metricNames } from "../comparison/rows"
import { Artifacts } from "../experiments/artifacts"
import { type Fact, Facts } from "../experiments/facts"
import { type LoggedRun, paramRank, sourceText, toRow } from "../experiments/present"
import { LOGGING_MS, RESTING_MS, useExperimentView, useLoggedCurves } from "../experiments/read"
import { RunModels } from "../experiments/run_models"
import { Loading } from "../parts/loading"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { duration, moment } from "../parts/time"
import { useTitle } from "../parts/title"
import { experimentPath, experimentRunPath, href, runPath } from "../routes/hash"
import { State } from "../states/mark"
import { Charts } from "../tracking/charts"
import { preciseText } from "../tracking/scale"
import { leadingNames } from "../tracking/scores"
import "./experiment_run.css"

/** One row on a laptop, which leaves room for the files. */
const FIRST_CHARTS = 3

/** One run of an experiment: its curves, pictures, files, params and models. */
export function ExperimentRunPage({ id }: { id: string }) {
  const { data: run, error } = useExperimentView<LoggedRun>("run", { run: id }, (read) =>
    read?.row.status === "RUNNING" ? LOGGING_MS : RESTING_MS,
  )
  const leading = leadingNames(metricNames(run ? [toRow(run.row)] : []))
  const read = useLoggedCurves(run ? [run.row] : [], leading)
  const [curves] = read.curves
  useTitle(run?.row.name ?? "Run")
  return (
    <main className="page logged-run" aria-busy={(!run && !error) || read.isReading}>
      <ProblemText error={error} />
      {!run && !error && <Loading />}
      {run && (
        <>
          <Head run={run} />
          <div className="logged-columns">
            <div className="logged-beside">
              <RunModels run={run} />
              <Details run={run} />
            </div>
            <div className="logged-main">
              <ProblemText error={read.error} />
              {!curves && !read.error && <Loading>Loading curves…</Loading>}
              {curves && (
                <Charts
                  sources={[{ id, label: "", look: 0, curves }]}
                  leading={leading}
                  hasMore={read.hasMore}
                  first={FIRST_CHARTS}
                  onlyCurves
                />
              )}
              {(curves || read.error) && <Artifacts run={run} />}
            </div>
          </div>
        </>
      )}
    </main>
  )
}

function Head({ run }: { run: LoggedRun }) {
  const { row, experiment, parent, nested_runs } = run
  const { started, ended, user, tags } = row
  const { name, state } = toRow(row)
  const job = tags["grampus.run"]
  const commit = tags["mlflow.source.git.commit"]
  const nested = new URLSearchParams({ filter: `tags.mlflow.parentRunId = '${row.id}'` })
  return (
    <header className="logged-head">
      <h1>
        <a className="quiet" href={href(experimentPath(experiment.id))}>
          {experiment.name}
        </a>{" "}
        <span className="quiet">/</span> {name}
      </h1>
      <p>
        <State state={state} />
        {started !== null && <span>started {moment(started, Date.now())}</span>}
        {started !== null && ended !== null && <span>took {duration(ended - started)}</span>}
        {user && <span>by {user}</span>}
        {commit && <span title={commit}>commit {commit.slice(0, 8)}</span>}
        {job && <a href={href(runPath(job, tags["grampus.task"]))}>Log of run {job}</a>}
        {parent && <a href={href(experimentRunPath(parent.id))}>Nested in {parent.name}</a>}
        {nested_runs > 0 && (
          <a href={href(`${experimentPath(experiment.id)}?${nested}`)}>
            {count(nested_runs, "nested run")}
          </a>
        )}
        <button
          type="button"
          className="button plain"
          onClick={() => document.querySelector(".logged-main > .files")?.scrollIntoView()}
        >
          Pictures and files ↓
        </button>
        <span className="id">{row.id}</span>
      </p>
      {tags["mlflow.note.content"] && <p className="logged-note">{tags["mlflow.note.content"]}</p>}
      {tags["grampus.warning"] && <p className="alert">Warning: {tags["grampus.warning"]}</p>}
      {run.is_deleted && (
        <p className="alert">
          This run was deleted. To restore it, call <code>MlflowClient().restore_run</code>.
        </p>
      )}
    </header>
  )
}

const byName = (values: Record<string, string>): Fact[] =>
  Object.entries(values)
    .map(([name, text]) => ({ name, text }))
    .sort((a, b) => a.name.localeCompare(b.name))

/** The params in which it differs from other runs come first. */
function Details({ run }: { run: LoggedRun }) {
  const row = toRow(run.row)
  const metrics = metricNames([row]).map((name) => {
    const value = row.metrics.get(name) ?? Number.NaN
    return { name, text: preciseText(value), exact: `${value}` }
  })
  const params = byName(run.row.params)
    .map((fact) => ({ ...fact, isStressed: run.differing_params.includes(fact.name) }))
    .sort(
      (a, b) =>
        Number(b.isStressed) - Number(a.isStressed) ||
        paramRank(a.name, a.text) - paramRank(b.name, b.text),
    )
  const tags = byName(run.row.tags)
  const isOwn = ({ name }: Fact) =>
    !/^(mlflow|grampus)\./.test(name) || name === "mlflow.source.name"
  const datasets = run.datasets.map(({ name, digest, source }) => ({
    name: `${name} ${digest}`,
    text: sourceText(source),
  }))
  return (
    <>
      <Facts title="Metrics" facts={metrics} first={6} />
      <Facts title="Params" facts={params} first={Math.max(8, run.differing_params.length)} />
      <Facts title="Datasets" facts={datasets} first={4} />
      <Facts
        title="Tags"
        facts={[...tags.filter(isOwn), ...tags.filter((tag) => !isOwn(tag))]}
        first={Math.min(8, tags.filter(isOwn).length)}
      />
    </>
  )
}
