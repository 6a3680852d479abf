import { useState } from "react"
import { address, send } from "../api/http"
import { useMayAs } from "../api/me"
import { refresh } from "../api/queries"
import type { MuteList } from "../api/types"
import { Until } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { Mark } from "../states/mark"

/** For how long workflows can be muted here, in seconds. */
const TIMES = [
  [1_800, "30 minutes"],
  [7_200, "2 hours"],
  [28_800, "8 hours"],
  [86_400, "a day"],
  [604_800, "a week"],
] as const

/** Workflows that raise no alerts for a while, and the form that adds some. */
export function Mutes({ mutes }: { mutes: MuteList["items"] }) {
  const [workflows, setWorkflows] = useState("")
  const [seconds, setSeconds] = useState<number>(7_200)
  const mayChange = useMayAs("operator")
  const mute = useChange({
    mutationFn: (body: { workflows: string; seconds: number }) =>
      send(address(["alerts", "mutes"]), { method: "PUT", body }),
    onSuccess: () => setWorkflows(""),
    onSettled: () => refresh("alerts"),
  })
  return (
    <section aria-label="Muted">
      <header>
        <h2>Muted</h2>
      </header>
      <ul>
        {mutes.map((each) => (
          <li key={each.workflows}>
            <span className="alerts-muted">
              <Mark state="PAUSED" silent />
              <b>{each.workflows === "*" ? "all workflows" : each.workflows}</b>
              {each.until && (
                <span className="quiet">
                  ends <Until time={each.until} />
                </span>
              )}
            </span>
            <button
              type="button"
              className="button plain"
              aria-label={`Unmute ${each.workflows}`}
              disabled={mute.isPending || !mayChange}
              onClick={() => mute.mutate({ workflows: each.workflows, seconds: 0 })}
            >
              Unmute
            </button>
          </li>
        ))}
      </ul>
      <form
        className="alerts-mute"
        onSubmit={(event) => {
          event.preventDefault()
          mute.mutate({ workflows, seconds })
        }}
      >
        <input
          className="field"
          required
          placeholder="etl_*"
          aria-label="Workflows to mute"
          value={workflows}
          onChange={({ target }) => setWorkflows(target.value)}
        />
        <select
          className="field"
          aria-label="Duration"
          value={seconds}
          onChange={({ target }) => setSeconds(Number(target.value))}
        >
          {TIMES.map(([value, text]) => (
            <option key={value} value={value}>
              {text}
            </option>
          ))}
        </select>
        <button type="submit" className="button" disabled={mute.isPending || !mayChange}>
          Mute
        </button>
      </form>
      <p className="quiet">Alerts that occur while muted are never sent.</p>
      <ProblemText error={mute.error} />
    </section>
  )
}
