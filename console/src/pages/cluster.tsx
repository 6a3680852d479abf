import { Fragment } from "react"
import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { Cluster } from "../api/types"
import { Grow } from "../cluster/grow"
import { Members } from "../cluster/members"
import { adviceToShow, isAlone, majority, sentence, splitCommands } from "../cluster/present"
import { WorkerTiles } from "../cluster/worker_tiles"
import { ConditionItem } from "../now/condition_item"
import { ProblemText } from "../parts/problem_text"
import { count, number } from "../parts/text"
import { duration } from "../parts/time"
import "./cluster.css"

const POLL_MS = 2_000

/** Who leads, which servers lag, how many may be lost, how the workers are, and what to do. */
export function ClusterPage() {
  const { data, error } = useRead<Cluster>(address(["cluster"]), { every: POLL_MS })
  if (!data) {
    return (
      <main className="page" aria-busy={!error}>
        <ProblemText error={error} />
      </main>
    )
  }
  const alone = isAlone(data)
  const advice = adviceToShow(data)
  return (
    <main className="page">
      <header className="cluster-head">
        <h1>
          <span role="status">{sentence(data)}</span>
        </h1>
        {!alone && <Leader cluster={data} />}
      </header>
      <ProblemText error={error} />
      <section aria-label="Servers">
        <header className="cluster-part">
          <h2>{alone ? "Server" : "Raft members"}</h2>
          {!alone && <Votes cluster={data} />}
        </header>
        <Members cluster={data} />
      </section>
      {data.conditions.length > 0 && (
        <section className="cluster-problems" aria-label="Problems">
          {data.conditions.map((each) => (
            <ConditionItem key={`${each.kind} ${each.subject}`} condition={each} />
          ))}
        </section>
      )}
      {advice.length > 0 && <Advice sentences={advice} />}
      <WorkerTiles cluster={data} />
      {alone && <Grow cluster={data} />}
      <Facts cluster={data} />
    </main>
  )
}

function Leader({ cluster: { leader, led } }: { cluster: Cluster }) {
  return leader === null ? (
    <p>There has been no leader for {duration(led)}</p>
  ) : (
    <p>
      {leader} has been the leader for {duration(led)}
    </p>
  )
}

/** One box for each voter, so that it is seen how far the majority is. */
function Votes({ cluster }: { cluster: Cluster }) {
  const { votes, needed } = majority(cluster)
  const answering = votes.filter(Boolean).length
  return (
    <p className="cluster-votes">
      <span aria-hidden="true">
        {votes.map((answers, index) => (
          <i key={index} className={answers ? "fill-ok" : "cluster-silent"} />
        ))}
      </span>
      {answering} of {count(votes.length, "voter")} responding, {needed} needed
    </p>
  )
}

function Advice({ sentences }: { sentences: string[] }) {
  return (
    <section className="cluster-advice">
      <h2>What to do</h2>
      <ul>
        {sentences.map((text) => (
          <li key={text}>
            {splitCommands(text).map((part, index) =>
              part.isCommand ? (
                <code key={index}>{part.text}</code>
              ) : (
                <Fragment key={index}>{part.text}</Fragment>
              ),
            )}
          </li>
        ))}
      </ul>
    </section>
  )
}

function Facts({ cluster }: { cluster: Cluster }) {
  const { held_back } = cluster
  const version =
    held_back.length > 0
      ? `${cluster.apply_version}, held back by ${held_back.join(", ")}`
      : String(cluster.apply_version)
  const facts = [
    ["Cluster", cluster.cluster],
    ["History", cluster.history],
    ["Term", number(cluster.term)],
    ["Log", `${number(cluster.commit)} entries committed, ${number(cluster.applied)} applied`],
    ["Apply version", version],
    ["Served by", cluster.server],
  ]
  return (
    <dl className="cluster-facts">
      {facts.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd className="number">{value}</dd>
        </div>
      ))}
    </dl>
  )
}
