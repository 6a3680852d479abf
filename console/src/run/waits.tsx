import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { Explanation } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { UserActionButton } from "../parts/user_action"
import "./waits.css"

/** How often the reasons are read, in ms. */
export const EXPLAIN_MS = 3_000

/** The page has a form for an approval, so it doesn't repeat the question or name a command. */
export const reasonText = ({ code, text }: { code: string; text: string }): string =>
  code === "approval" ? "Someone needs to approve or decline it." : text

/** Why a task does not run yet. The first reason is the decisive one. */
export function Waits({ run, task }: { run: string; task: string }) {
  const { data, error } = useRead<Explanation>(address(["runs", run, "explain"], { task }), {
    every: EXPLAIN_MS,
  })
  const reasons = [...(data?.reasons ?? []), ...(data?.tasks[0]?.reasons ?? [])]
  return (
    <section className="waits">
      <h3>Why it's waiting</h3>
      <ProblemText error={error} />
      {data && reasons.length === 0 && <p>Nothing is blocking it. It's about to start.</p>}
      <ul>
        {reasons.map(({ code, text, action }, index) => (
          <li key={`${code}${index}`}>
            {reasonText({ code, text })}{" "}
            <UserActionButton action={action} workflow={data?.workflow ?? ""} />
          </li>
        ))}
      </ul>
    </section>
  )
}

/** Why the first waiting element of a `map` does not run, as for a full pool. Nothing if none waits. */
export function ElementWaits({ run, task }: { run: string; task: string }) {
  const { data } = useRead<Explanation>(address(["runs", run, "explain"], { task }), {
    every: EXPLAIN_MS,
  })
  const element = data?.tasks[1]
  if (!element?.reasons[0]) return null
  return (
    <section className="waits">
      <h3>Why {element.task} is waiting</h3>
      <p>{reasonText(element.reasons[0])}</p>
      <UserActionButton action={element.reasons[0].action} workflow={data?.workflow ?? ""} />
    </section>
  )
}
