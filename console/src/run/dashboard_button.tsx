import { address, send } from "../api/http"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { href } from "../routes/hash"
import type { LogLine } from "./log_lines"

/** The runner prints this before the task's code starts (`tasks/engines/attempt.py`). */
const ANNOUNCEMENT = /^grampus: (\w+) is ready on .*`grampus run open \S+ (\d+) /
const FIRST_LINES = 200

/** Opens the dashboard of a running task's engine, if its log names one. */
export function DashboardButton(props: { run: string; task: string; lines: LogLine[] }) {
  const found = props.lines.slice(0, FIRST_LINES).map((line) => ANNOUNCEMENT.exec(line.text))
  const [, engine, port] = found.find(Boolean) ?? []
  const path = address(["runs", props.run, "tasks", props.task, "ports"])
  const open = useChange({
    mutationFn: () => send<{ service: string }>(path, { body: { port: Number(port) } }),
    onSuccess: ({ service }) => window.location.assign(href(`/open?service=${service}`)),
  })
  if (!port) return null
  return (
    <>
      <ProblemText error={open.error} />
      <button
        type="button"
        className="button plain"
        disabled={open.isPending}
        onClick={() => open.mutate()}
      >
        {engine} dashboard
      </button>
    </>
  )
}
