import { useState } from "react"
import { useMayChange } from "../api/connection"
import { address } from "../api/http"
import { useMe } from "../api/me"
import { LIVE_MS, useRead, useReads } from "../api/queries"
import { toServerTime } from "../api/server_time"
import type {
  ConditionList,
  Explanation,
  Overview,
  QuestionList,
  Run,
  RunBrief,
  ServiceList,
  WorkflowSummary,
} from "../api/types"
import { Next, Running, Services, Waiting } from "../now/beside"
import { ConditionItem } from "../now/condition_item"
import { DatesItem } from "../now/dates"
import { FirstSteps } from "../now/first_steps"
import { Held } from "../now/held"
import { Jobs } from "../now/jobs"
import { explainWait, follow, markOf, NOTHING, pitchOf, sentence, type Wait } from "../now/present"
import { groupDates } from "../now/present_dates"
import { chooseJobs } from "../now/present_jobs"
import { ServiceTrouble } from "../now/service_trouble"
import { TroubleItem } from "../now/trouble_item"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { RunChart } from "../parts/run_chart"
import { count } from "../parts/text"
import { moment } from "../parts/time"
import { useTitle } from "../parts/title"
import { useWidth } from "../parts/width"
import { OpenQuestions } from "../questions/question_list"
import { href, workflowPath } from "../routes/hash"
import { needsPerson } from "../services/present"
import { useWhy } from "../services/why"
import { Mark } from "../states/mark"
import { tone } from "../states/states"
import "./now.css"

const MAX_DATED = 20

/** What needs a person, your jobs, what runs, what waits and what comes next. */
export function NowPage() {
  const { data, error, dataUpdatedAt } = useRead<Overview>(address(["overview"]), {
    every: LIVE_MS,
  })
  const [shown, setShown] = useState({ at: 0, present: NOTHING })
  const at = toServerTime(dataUpdatedAt)
  if (data && shown.at !== at) {
    setShown({ at, present: follow(shown.present, data, at) })
  }
  const { present } = shown
  const all = useRead<ServiceList>(address(["services"]))
  const services = all.data?.items.filter((service) => needsPerson(service, shown.at)) ?? []
  const why = useWhy(services, shown.at)
  const questions = useRead<QuestionList>(address(["questions"]))
  const asked = questions.data?.items ?? []
  // A run that waits for an approval is listed with the approvals.
  const waiting = present.waiting.runs.filter(({ id }) => !asked.some(({ run }) => run === id))
  const waitingCount = present.waiting.count - present.waiting.runs.length + waiting.length
  const waits = useWaits(waiting, shown.at)
  const stuck = waits.filter(({ isStuck }) => isStuck).length
  const mine = asked.filter(({ may_approve }) => may_approve).length
  const me = useMe()
  const jobs = me && chooseJobs(data?.jobs ?? [], me, shown.at)
  // Without a leader the overview stands still, and can't say why.
  const isCurrent = useMayChange() && !error
  const health = useRead<ConditionList>(isCurrent ? null : address(["health"]))
  const conditions = health.data?.conditions ?? data?.conditions ?? []
  const problems = conditions.map((each) => (
    <ConditionItem key={`${each.kind}/${each.subject}`} condition={each} />
  ))
  const dates = groupDates(
    data ?? { failed_backfills: [], failed_runs: [], to_repair: {} },
    present.trouble.map(({ name }) => name),
  )
  const dated = [...dates].filter(([name]) => !present.trouble.some((each) => each.name === name))
  const items = services.length + present.trouble.length + dated.length
  const text = sentence(present, {
    dated: [...dates.keys()],
    conditions,
    stuck,
    blocked: waits.filter(({ isBlocked }) => isBlocked).length,
    services: services.length,
    asked: mine,
    held: data?.held ?? 0,
    jobs: jobs?.failed ?? 0,
    isIncomplete: Boolean(error ?? all.error ?? questions.error),
  })
  useTitle(data ? text : "")
  // What needs a person is at the top, so that the rest would move if the services came later.
  if (!data || all.isPending || questions.isPending || (!jobs && data.jobs.length > 0)) {
    return (
      <main className="page" aria-busy={!error}>
        <ProblemText error={error} />
        {error && problems}
      </main>
    )
  }
  const active = all.data?.items.filter(({ stopped }) => !stopped) ?? []
  if (data.workflows.length + data.runs.length + services.length + active.length === 0) {
    return (
      <main className="page">
        <h1>{problems.length > 0 ? text : "No workflows yet"}</h1>
        {problems}
        <FirstSteps />
      </main>
    )
  }
  return (
    <main className="page now">
      <header className="now-head">
        <h1 aria-live="polite">{text}</h1>
        <p>{describeRuns(data.runs, at)}</p>
      </header>
      <History runs={data.runs} />
      <div className="now-columns">
        <div className="now-workflows">
          {problems}
          {data.held > 0 && <Held />}
          <OpenQuestions questions={asked} />
          <div>
            {asked.length > 0 && items > 0 && <h3 className="now-failing">Failing or outdated</h3>}
            {services.map((service) => (
              <ServiceTrouble key={service.name} service={service} why={why} now={shown.at} />
            ))}
            {present.trouble.map((trouble) => (
              <TroubleItem key={trouble.name} trouble={trouble} dates={dates.get(trouble.name)} />
            ))}
            {dated.slice(0, MAX_DATED).map(([name, each]) => (
              <DatesItem key={name} name={name} dates={each} />
            ))}
            {dated.length > MAX_DATED && (
              <a className="text" href={href("/workflows")}>
                and {count(dated.length - MAX_DATED, "more workflow")} with dates to repair
              </a>
            )}
          </div>
          {jobs && <Jobs jobs={jobs} />}
          <Others
            title={items === 0 ? "Workflows" : "Other workflows"}
            workflows={present.others.filter(({ name }) => !dates.has(name))}
            more={data.more}
          />
        </div>
        <aside className="now-beside">
          <Running count={data.running.count} rows={present.running} />
          <Waiting count={waitingCount} waits={waits} />
          <Services services={active} now={shown.at} />
          <Next ticks={data.next} />
        </aside>
      </div>
    </main>
  )
}

/** An explanation is asked of the leader, so not as often as the overview. */
const EXPLAIN_MS = 5_000

function useWaits(runs: Run[], now: number): Wait[] {
  const explanations = useReads<Explanation>(
    runs.map(({ id }) => address(["runs", id, "explain"])),
    EXPLAIN_MS,
  )
  return runs.map((run, index) => explainWait(run, explanations[index], now))
}

/** As "230 runs since 15:12, 19 failed". */
function describeRuns(runs: RunBrief[], now: number): string {
  const oldest = runs.at(-1)
  if (!oldest) return "No runs yet"
  const failed = runs.filter(({ state }) => tone(state) === "bad").length
  const since = moment(oldest.created, now).replace(/:\d\d$/, "")
  return `${count(runs.length, "run")} since ${since}, ${failed || "none"} failed`
}

/** From this width in px, the runs have room for the legend between the times below them. */
const LEGEND_PX = 400

function History({ runs }: { runs: RunBrief[] }) {
  const [box, width] = useWidth()
  const pitch = pitchOf(runs.length, width)
  const shown = Math.min(runs.length, Math.floor(width / pitch))
  const oldest = runs[shown - 1]
  const legend = <span>bar height shows duration; failed runs point down</span>
  const isWide = shown * pitch >= LEGEND_PX
  return (
    <div className="now-history" ref={box}>
      <RunChart runs={runs} width={width} height={92} pitch={pitch} label="Recent runs" />
      <p>
        {!isWide && legend}
        {/* As wide as the runs, which are at the right. */}
        <span className="now-times" style={{ width: shown * pitch }}>
          <span>{oldest && <Ago time={oldest.created} />}</span>
          {isWide && legend}
          <span>now</span>
        </span>
      </p>
    </div>
  )
}

interface OthersProps {
  title: string
  workflows: WorkflowSummary[]
  more: number
}

function Others({ title, workflows, more }: OthersProps) {
  const [box, width] = useWidth()
  if (workflows.length === 0) return null
  return (
    <section ref={box} className="now-others">
      <h3>{title}</h3>
      {workflows.map(({ name, newest, paused, history }) => (
        <a key={name} className="now-other" href={href(workflowPath(name))}>
          <Mark state={markOf(paused, false, history)} />
          <b className="cut-text">{name}</b>
          <RunChart
            runs={history}
            width={width > 700 ? 168 : 96}
            height={30}
            pitch={width > 700 ? 7 : 4}
            label={`Runs of ${name}`}
          />
          <span className="quiet right">
            {newest ? <Ago time={newest.created} /> : "never run"}
          </span>
        </a>
      ))}
      {more > 0 && (
        <a className="now-other quiet" href={href("/workflows")}>
          and {count(more, "other workflow")}
        </a>
      )}
    </section>
  )
}
