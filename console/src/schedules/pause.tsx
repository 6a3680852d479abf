import { useState } from "react"
import { useMayChange } from "../api/connection"
import { address, send } from "../api/http"
import { useMay } from "../api/me"
import { refresh } from "../api/queries"
import { workflowOf } from "../api/rights"
import { serverNow } from "../api/server_time"
import { Input } from "../calendar/backfill_start"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { moment, ms, until } from "../parts/time"
import { useChange } from "../parts/use_change"
import { href, workflowPath } from "../routes/hash"
import "./pause.css"

/** As " until Mon 23 Nov, 06:00:00", in the zone of the browser. Nothing if a pause has no end. */
export const untilText = (end: string | null | undefined) =>
  end ? ` until ${moment(end, serverNow())}` : ""

interface PauseUntilProps {
  of: "schedules" | "workflows"
  name: string
  isPaused: boolean
  plain?: boolean
  /** True if the workflow has a schedule, which could be paused instead. */
  isScheduled?: boolean
}

/** The button that pauses until a time, or gives a pause another end. */
export function PauseUntil(props: PauseUntilProps) {
  const { name, isPaused, plain = false } = props
  const [isOpen, setOpen] = useState(false)
  const mayChange = useMayChange()
  if (!useMay("operator", workflowOf(name))) return null
  const label = isPaused ? "Resume at…" : "Pause until…"
  return (
    <>
      <button
        type="button"
        className={plain ? "button plain" : "button"}
        disabled={!mayChange}
        onClick={() => setOpen(true)}
      >
        {label}
      </button>
      {isOpen && <EndForm {...props} onClose={() => setOpen(false)} />}
    </>
  )
}

function EndForm(props: PauseUntilProps & { onClose: () => void }) {
  const { of, name, isPaused, isScheduled, onClose } = props
  const [local, setLocal] = useState("")
  const end = Number.isNaN(ms(local)) ? "" : new Date(local).toISOString()
  const isAhead = ms(end) > serverNow()
  const pause = useChange({
    // Only somebody who has seen the pause may give it an end.
    mutationFn: () =>
      send(address([of, name, "pause"], { until: end, force: isPaused }), { method: "POST" }),
    onSuccess: onClose,
    onSettled: () => refresh(),
  })
  const what = of === "schedules" ? `the schedule of ${name}` : name
  return (
    <Dialog title={isPaused ? `Resume ${what} later` : `Pause ${what}`} onClose={onClose}>
      <form
        className="start-form pause-form"
        onSubmit={(event) => {
          event.preventDefault()
          pause.mutate()
        }}
      >
        {!isPaused && (
          <p>
            {of === "schedules"
              ? "The schedule starts no runs. You can still start and retry runs yourself."
              : "New runs and retries wait until the workflow resumes. Runs that have started continue."}
            {isScheduled && (
              <>
                {" "}
                Its schedule starts no runs. To keep starting runs yourself,{" "}
                <a href={href(`${workflowPath(name)}?show=schedule`)} onClick={onClose}>
                  pause only its schedule
                </a>
                .
              </>
            )}
          </p>
        )}
        <Input
          label={`Resume at (${Intl.DateTimeFormat().resolvedOptions().timeZone})`}
          type="datetime-local"
          value={local}
          onChange={setLocal}
        />
        <p className="quiet" role="status">
          {end && (isAhead ? `It resumes ${until(end, serverNow())}.` : "That time has passed.")}
        </p>
        <ProblemText error={pause.error} />
        <DialogButtons
          action={isPaused ? "Set the end" : "Pause"}
          disabled={!isAhead || pause.isPending}
          onClose={onClose}
        />
      </form>
    </Dialog>
  )
}
