import { address } from "../api/http"
import { useMe } from "../api/me"
import { LIVE_MS, useRead } from "../api/queries"
import type { Interpreter, InterpreterActivity, InterpreterList } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { useRunReasons } from "../parts/run_reasons"
import { href, runPath } from "../routes/hash"
import { State } from "../states/mark"
import { describeResources, interpreterLook, notePath } from "./present"
import "./interpreters.css"

/** More of them wait for the same reason. */
const MAX_EXPLAINED = 10
/** The server asks each kernel. */
const ACTIVITY_MS = 2_000

/** The processes that run the cells of notes. `url` is that of the Workbench, if it answers. */
export function Interpreters({ url }: { url: string | null }) {
  const { data, error } = useRead<InterpreterList>(address(["interpreters"]), { every: LIVE_MS })
  const isAnyReady = data?.items.some(({ state }) => state === "READY")
  const activity = useRead<InterpreterActivity>(
    isAnyReady ? address(["interpreters", "activity"]) : null,
    { every: ACTIVITY_MS },
  )
  const waiting = data?.items.filter(({ state }) => state === "WAITING").slice(0, MAX_EXPLAINED)
  const why = useRunReasons(waiting?.map(({ run }) => run) ?? [])
  return (
    <section className="interpreters" aria-label="Kernels">
      <header>
        <div>
          <h2>Kernels</h2>
          <p className="quiet">
            A kernel runs a notebook's cells and keeps its variables, even after you close the tab.
          </p>
        </div>
      </header>
      <ProblemText error={error} />
      {data && data.items.length > 0 && (
        <ul>
          {data.items.map((each) => (
            <Row
              key={each.id}
              interpreter={each}
              isBusy={activity.data?.busy[each.id]}
              why={why.get(each.run) ?? each.reason}
              url={url}
            />
          ))}
        </ul>
      )}
      {data?.items.length === 0 && <p className="empty">No kernels are running.</p>}
    </section>
  )
}

interface RowProps {
  interpreter: Interpreter
  /** Undefined if it hasn't answered. */
  isBusy: boolean | undefined
  /** Why it is not ready, or "". */
  why: string
  /** Address of the Workbench. */
  url: string | null
}

function Row({ interpreter, isBusy, why, url }: RowProps) {
  const { id, run, note, kernel, group, worker, created, person } = interpreter
  const me = useMe()
  const name = note || id.slice(0, 8)
  const look = interpreterLook(interpreter, isBusy)
  const resources = describeResources(interpreter)
  return (
    <li>
      <span className="interpreters-state">
        <State state={look.state} text={look.text} />
      </span>
      <b className="interpreters-note">
        {note && url ? (
          <a className="text" href={url + notePath(note)} target="_blank" rel="noopener noreferrer">
            {note}
          </a>
        ) : (
          name
        )}
      </b>
      <span>
        {kernel}
        {group !== "default" && <span className="quiet"> in {group}</span>}
        {resources && <span className="quiet"> with {resources}</span>}
      </span>
      <span>{worker ? `on ${worker}` : <span className="quiet">not on a worker</span>}</span>
      <span className="quiet">
        started <Ago time={created} />
        {me?.has_users && ` by ${person}`}
      </span>
      <span className="buttons">
        <a className="button plain" href={href(runPath(run, "main"))} aria-label={`Log of ${name}`}>
          Log
        </a>
        <ActionButton
          label="Stop"
          name={name}
          plain
          path={address(["interpreters", id])}
          method="DELETE"
          confirm={{
            title: `Stop the kernel of ${name}?`,
            text: `${isBusy ? "It is running a cell or command right now. That" : "A cell that is still running"} ends, and all variables are lost. The saved notebook isn't affected.`,
            action: "Stop",
          }}
        />
      </span>
      {why && <p className={look.isBad ? "alert" : "quiet"}>{why}</p>}
    </li>
  )
}
