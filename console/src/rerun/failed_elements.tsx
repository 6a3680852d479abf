import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { Element, Run } from "../api/types"
import { number } from "../parts/text"
import { fitSelection } from "./picks"
import { RerunButton } from "./rerun"

/** The most that the server lists at once. */
const LIMIT = 1000

/** Retries the failed elements of a task that has tolerated them, and keeps the others. */
export function RetryFailed({ run, task, failed }: { run: Run; task: string; failed: number }) {
  const place = ["runs", run.id, "tasks", task, "elements"]
  const { data } = useRead<{ items: Element[] }>(
    address(place, { state: ["FAILED", "TIMED_OUT"], limit: LIMIT }),
  )
  const names = fitSelection(data?.items.map(({ name }) => name) ?? [])
  if (names.length === 0) return null
  const which = names.length < failed ? `the first ${number(names.length)} failed` : "failed"
  return <RerunButton run={run} tasks={names} text={`Retry ${which} elements…`} />
}
