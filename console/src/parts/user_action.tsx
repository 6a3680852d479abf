import { declareLost } from "../api/changes"
import { address } from "../api/http"
import { workflowOf } from "../api/rights"
import type { UserAction } from "../api/types"
import { href, runPath, workflowPath } from "../routes/hash"
import { Again } from "../run/again"
import { ActionButton } from "./action_button"

interface UserActionProps {
  action: UserAction | null | undefined
  /** The workflow of the run that waits. */
  workflow?: string
}

/** The button for what the server says you can do about a wait or a problem. */
export function UserActionButton({ action, workflow = "" }: UserActionProps) {
  if (!action) return null
  const { kind, subject, task } = action
  switch (kind) {
    case "retry-run":
      return <Link to={runPath(subject)} text="View the run to retry" />
    case "declare-lost":
      return <DeclareLost workflow={workflow} run={subject} task={task} />
    case "drain-worker":
      return (
        <ActionButton
          needs={["admin"]}
          label="Drain"
          name={subject}
          path={address(["workers", subject, "drain"])}
        />
      )
    case "show-ticks":
      return <Link to={scheduleTab(subject, "schedule")} text="View its run dates" />
    case "repair-dates":
      return <Link to={scheduleTab(subject, "calendar")} text="Open the calendar" />
    case "trust-clock":
      return <TrustClock />
    case "stop-cleanup":
      return null // The summary of a run always has that button, in place of Cancel run.
  }
}

function DeclareLost(props: { workflow: string; run: string; task: string }) {
  const { workflow, run, task } = props
  return (
    <Again
      workflow={workflow}
      text="Retry on another worker…"
      title={`Abandon ${task} on its unreachable worker?`}
      action="Retry"
      change={() => declareLost(run, task)}
    >
      If the task is still running there, two copies run until that worker reconnects.
    </Again>
  )
}

export function TrustClock() {
  return (
    <ActionButton
      needs={["admin"]}
      label="The clock is right"
      name="so that schedules start runs again"
      path={address(["schedules:trust-clock"])}
    />
  )
}

const scheduleTab = (schedule: string, show: string) =>
  `${workflowPath(workflowOf(schedule))}?${new URLSearchParams({ show, schedule })}`

function Link({ to, text }: { to: string; text: string }) {
  return (
    <a className="button" href={href(to)}>
      {text}
    </a>
  )
}
