import { useEffect } from "react"
import { address, send } from "../api/http"
import { useMayAs } from "../api/me"
import { refresh, useRead } from "../api/queries"
import type { NotificationDetail } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { State } from "../states/mark"
import { lookOf } from "./present"

const WAIT_MS = 500

/** Sends a test message to a channel, and says whether the receiver has taken it. */
export function SendTest({ to }: { to: string }) {
  const mayChange = useMayAs("admin")
  const test = useChange({
    mutationFn: () => send<{ id: number }>(address(["alerts", "notifications"]), { body: { to } }),
  })
  const path = test.data ? address(["alerts", "notifications", test.data.id]) : null
  const { data } = useRead<NotificationDetail>(path, {
    every: (found) => (found?.ended ? false : WAIT_MS),
  })
  const isOver = Boolean(data?.ended)
  useEffect(() => {
    if (isOver) void refresh(address(["alerts", "notifications"]))
  }, [isOver])
  return (
    <>
      <button
        type="button"
        className="button"
        aria-label={`Send a test to ${to}`}
        disabled={test.isPending || !mayChange || (test.data !== undefined && !isOver)}
        onClick={() => test.mutate()}
      >
        Send a test
      </button>
      <ProblemText error={test.error} />
      {data && (
        <span className="alerts-test" role="status">
          <State {...lookOf(data)} />
        </span>
      )}
    </>
  )
}
