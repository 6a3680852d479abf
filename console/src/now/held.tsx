import { address } from "../api/http"
import { useMay } from "../api/me"
import { useRead } from "../api/queries"
import type { HeldList } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { backfillRunsPath, href, runPath } from "../routes/hash"
import { utcText } from "../run/tick"
import { Mark } from "../states/mark"
import "./trouble_item.css"

const MAX_ROWS = 20
const decide = (action: "release" | "cancel") => address(["cluster", "held", action])

/** Work and users that wait after a restore until an admin decides. */
export function Held() {
  const isAdmin = useMay("admin")
  const { data, error } = useRead<HeldList>(isAdmin ? address(["cluster", "held"]) : null)
  const items = data?.items ?? []
  const hasUsers = items.some((item) => item.access)
  return (
    <article className="trouble-item">
      <Mark state="ADVICE" size={20} />
      <div className="trouble-item-text">
        <h2>Held after a restore</h2>
        <p>
          Some runs or backfills may have done their work already, so they wait until{" "}
          {isAdmin ? "you release or cancel them." : "an admin releases or cancels them."}
          {hasUsers && " Users and webhooks wait too. Release those that should still have access."}
        </p>
        <ProblemText error={error} />
        {items
          .slice(0, MAX_ROWS)
          .map((item) =>
            item.access ? <UserRow key={item.id} {...item} /> : <Row key={item.id} {...item} />,
          )}
        {items.length > MAX_ROWS && <p>and {count(items.length - MAX_ROWS, "more", "more")}</p>}
        <div className="buttons">
          <ActionButton
            needs={["admin"]}
            label="Release all…"
            path={decide("release")}
            body={{ all: true }}
            confirm={{
              title: "Release everything that is held?",
              text: "Work that the original cluster has finished will run a second time, and all users and webhooks get their access back.",
              action: "Release all",
            }}
          />
        </div>
      </div>
    </article>
  )
}

function UserRow({ id, access }: HeldList["items"][number]) {
  return (
    <div className="buttons trouble-item-row">
      <span className="text">
        {id}: {access}
      </span>
      <ActionButton label="Release" name={id} path={decide("release")} body={{ ids: [id] }} plain />
    </div>
  )
}

function Row({ id, kind, workflow, tick }: HeldList["items"][number]) {
  const name = `${kind} ${id}`
  const body = { ids: [id] }
  return (
    <div className="buttons trouble-item-row">
      <a className="text" href={href(kind === "run" ? runPath(id) : backfillRunsPath(id))}>
        {kind} of {workflow}
        {tick && ` for ${utcText(tick)} UTC`}
      </a>
      <ActionButton label="Release" name={name} path={decide("release")} body={body} plain />
      <ActionButton
        label="Cancel"
        name={name}
        path={decide("cancel")}
        body={body}
        confirm={{
          title: `Cancel this ${kind} of ${workflow}?`,
          text: "Nothing more of it runs, not even cleanup tasks.",
          action: `Cancel ${kind}`,
        }}
        plain
      />
    </div>
  )
}
