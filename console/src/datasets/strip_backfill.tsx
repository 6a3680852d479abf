import { useState } from "react"
import { address } from "../api/http"
import { useMay } from "../api/me"
import { useRead } from "../api/queries"
import { workflowOf } from "../api/rights"
import type { Calendar, ScheduleAnswer, Workflow } from "../api/types"
import { BackfillForm } from "../calendar/backfill_form"
import type { Range } from "../calendar/days"
import { ProblemText } from "../parts/problem_text"
import type { Definition } from "../workflow/definition"
import { settableParams } from "../workflow/param_keys"

interface BackfillProps {
  schedule: string
  /** Null for today. */
  range: Range | null
}

/** Opens the calendar's form for the schedule that loads a table. */
export function BackfillButton(props: BackfillProps) {
  const [isOpen, setOpen] = useState(false)
  const mayStart = useMay("operator", workflowOf(props.schedule))
  return (
    <>
      <button type="button" className="button" disabled={!mayStart} onClick={() => setOpen(true)}>
        Backfill…
      </button>
      {isOpen && <Form {...props} onClose={() => setOpen(false)} />}
    </>
  )
}

function Form({ schedule: name, range, onClose }: BackfillProps & { onClose: () => void }) {
  const schedule = useRead<ScheduleAnswer>(address(["schedules", name]))
  const workflow = useRead<Workflow>(address(["workflows", workflowOf(name)]))
  const calendar = useRead<Calendar>(address(["schedules", name, "calendar"], { days: 1 }))
  if (!schedule.data || !workflow.data || !calendar.data) {
    return <ProblemText error={schedule.error ?? workflow.error ?? calendar.error} />
  }
  const { today } = calendar.data
  return (
    <BackfillForm
      schedule={schedule.data}
      params={settableParams(workflow.data.definition as unknown as Definition)}
      range={range ?? [today, today]}
      today={today}
      onClose={onClose}
    />
  )
}
