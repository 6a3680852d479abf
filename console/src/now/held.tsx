import { useMay } from "../api/me"
import { Command } from "../parts/command"
import { Mark } from "../states/mark"
import "./trouble_item.css"

/** Work that doesn't continue after a restore until an admin decides. */
export function Held() {
  const isAdmin = useMay("admin")
  return (
    <article className="trouble-item">
      <Mark state="ADVICE" size={20} />
      <div className="trouble-item-text">
        <h2>Held after a restore</h2>
        <p>
          Some runs or backfills may have done their work already, so they wait until{" "}
          {isAdmin ? "you release or cancel them:" : "an admin releases or cancels them."}
        </p>
        {isAdmin && <Command text="grampus cluster held" />}
      </div>
    </article>
  )
}
