import { address } from "../api/http"
import { CALM_MS, useRead } from "../api/queries"
import type { ServiceStory as Story } from "../api/types"
import { Loading } from "../parts/loading"
import { ProblemText } from "../parts/problem_text"
import { moment, useNow } from "../parts/time"
import { WithCode } from "../parts/with_code"
import { href, runPath } from "../routes/hash"
import "./story.css"

const MAX_LINES = 100

/** Who changed a service, how updates ended, and when replicas started and ended. Newest first. */
export function ServiceStory({ name }: { name: string }) {
  const now = useNow()
  const path = address(["services", name, "story"], { limit: MAX_LINES })
  const { data, error } = useRead<Story>(path, { every: CALM_MS })
  return (
    <section aria-label="History">
      <h2>History</h2>
      <ProblemText error={error} />
      {!data && !error && <Loading />}
      <ol className="service-story">
        {data?.items.toReversed().map(({ revision, at, run, text }) => (
          <li key={`${revision} ${run}`}>
            <time dateTime={at}>{moment(at, now)}</time>
            {run ? (
              <span>
                <WithCode text={text} />{" "}
                <a className="id text" href={href(runPath(run, "main"))}>
                  {run}
                </a>
              </span>
            ) : (
              <b>
                <WithCode text={text} />
              </b>
            )}
          </li>
        ))}
      </ol>
    </section>
  )
}
