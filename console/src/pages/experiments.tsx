import type { Summary } from "../experiments/present"
import { useExperimentView } from "../experiments/read"
import { useListKeys } from "../parts/list_keys"
import { Ago } from "../parts/live"
import { Loading } from "../parts/loading"
import { ProblemText } from "../parts/problem_text"
import { count, number } from "../parts/text"
import { useTitle } from "../parts/title"
import { experimentPath, href } from "../routes/hash"
import { State } from "../states/mark"
import { loggedValue } from "../tracking/curves"
import { valueText } from "../tracking/scale"
import { byInterest, isLowerBetter } from "../tracking/scores"
import { useSettings } from "../tracking/settings"
import "./experiments.css"

/** All experiments, the one with the newest run first. */
export function ExperimentsPage() {
  useTitle("Experiments")
  const { data, error } = useExperimentView<Summary[]>("experiments", {})
  const [settings, change] = useSettings()
  const list = useListKeys<HTMLDivElement>()
  const find = settings.get("find") ?? ""
  // MLflow creates `Default` by itself.
  const all = data?.filter(({ id, runs }) => id !== "0" || runs > 0) ?? []
  const shown = all.filter(({ name }) => name.toLowerCase().includes(find.toLowerCase()))
  return (
    <main className="page" aria-busy={!data && !error}>
      <div className="compare-head">
        <h1>Experiments</h1>
        {all.length > 8 && (
          <input
            className="field experiments-find"
            aria-label="Find an experiment"
            placeholder="Find an experiment"
            value={find}
            onChange={({ target }) => change({ find: target.value })}
          />
        )}
      </div>
      <ProblemText error={error} />
      {!data && !error && <Loading>Loading. The first visit can take a few seconds.</Loading>}
      <div ref={list} className="experiments-list">
        {shown.length > 0 && (
          <div className="experiments-row column-headings" aria-hidden="true">
            <span>Experiment</span>
            <span>Score</span>
            <span>Runs</span>
            <span className="right">Last run</span>
          </div>
        )}
        {shown.map((experiment) => (
          <ExperimentRow key={experiment.id} experiment={experiment} />
        ))}
      </div>
      {data && (
        <p className="empty">
          {shown.length === 0 && (find ? "No experiment matches. " : "No experiments yet. ")}
          Tasks log here with <code>grampus.log_metric</code> or MLflow. To log from your own
          machine, see <code>grampus experiment env</code>.
        </p>
      )}
    </main>
  )
}

function ExperimentRow({ experiment }: { experiment: Summary }) {
  const { id, name, runs, running, failed, started, users, metrics } = experiment
  const [first] = byInterest(new Map(metrics.map((each) => [each.name, each.runs])))
  const score = metrics.find((each) => each.name === first)
  const isLower = isLowerBetter(first ?? "")
  const date = new Date(started ?? Number.NaN)
  return (
    <a className="experiments-row" href={href(experimentPath(id))}>
      <span className="experiments-name">
        <b>{name}</b>
        <span className="quiet cut-text">{users.slice(0, 5).join(", ")}</span>
      </span>
      <span className="experiments-name">
        {score && (
          <>
            <span className="number">
              {valueText(loggedValue(isLower ? score.least : score.greatest))}
            </span>
            <span className="quiet cut-text">
              {isLower ? "lowest" : "highest"} {score.name}
            </span>
          </>
        )}
      </span>
      <span className="experiments-runs">
        {count(runs, "run")}
        {running > 0 && <State state="RUNNING" text={`${number(running)} running`} />}
        {failed > 0 && <State state="FAILED" text={`${number(failed)} failed`} />}
      </span>
      <span className="quiet right">{date.getTime() > 0 && <Ago time={date.toISOString()} />}</span>
    </a>
  )
}
