import { type FormEvent, useState } from "react"
import { useMayAs } from "../api/me"
import { own } from "../api/names"
import type { ScheduleAnswer } from "../api/types"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { Notes } from "../rerun/plan"
import type { Param } from "../workflow/definition"
import { byField, initialText, readTexts, type Texts, withDefaults } from "../workflow/form_values"
import { Field, withoutFields } from "../workflow/start_form"
import { Choice, Input, useBackfill } from "./backfill_start"
import type { Range } from "./days"

const TICKS = {
  missing: "Missing and failed",
  failed: "Only failed",
  all: "All, even if succeeded",
}

interface BackfillFormProps {
  schedule: ScheduleAnswer
  params: Param[]
  /** Two days, or two times such as `2026-03-01T05:00` in the time zone of the schedule. */
  range: Range
  today: string
  onClose: () => void
}

/** Says what a backfill would do, starts it, and opens the list of its runs. */
export function BackfillForm(props: BackfillFormProps) {
  const { schedule, range, today, onClose } = props
  const scheduled = (schedule.schedule.params ?? {}) as Record<string, unknown>
  const params = withDefaults(props.params, scheduled)
  const [first, setFirst] = useState(range[0])
  const [last, setLast] = useState(range[1])
  const [only, setOnly] = useState("missing")
  const [reverse, setReverse] = useState(false)
  const [texts, setTexts] = useState<Texts>(() =>
    Object.fromEntries(params.map((param) => [param.name, initialText(param)])),
  )
  const filled = readTexts(params, texts)
  const body = { workflow: schedule.name, first, last, only, reverse, params: filled.params }
  const isComplete = first !== "" && last !== "" && Object.keys(filled.errors).length === 0
  const { preview, error: problem, canStart, start, parallelField } = useBackfill(body, isComplete)
  const mayChange = useMayAs("operator", schedule.workflow)
  const errors = { ...byField(problem?.problems ?? []).fields, ...filled.errors }
  const runs = (isComplete && preview.data?.runs) || 0
  const hasTimes = range[0].includes("T")
  const type = hasTimes ? "datetime-local" : "date"
  const latest = hasTimes ? `${today}T23:59` : today
  function submit(event: FormEvent) {
    event.preventDefault()
    start()
  }
  return (
    <Dialog title={`Backfill ${schedule.name}`} onClose={onClose}>
      <form className="start-form" onSubmit={submit}>
        <div className="backfill-fields">
          <Input label="From" type={type} max={latest} value={first} onChange={setFirst} />
          <Input label="To" type={type} value={last} onChange={setLast} />
          <Choice label="Dates to run" options={TICKS} value={only} onChange={setOnly} />
          {parallelField}
        </div>
        <label className="start-form-null">
          <input
            type="checkbox"
            checked={reverse}
            onChange={(event) => setReverse(event.target.checked)}
          />
          Run the newest date first
        </label>
        {params.length > 0 && (
          <details open={params.some(({ required }) => required)}>
            <summary>Params for every run</summary>
            <div className="start-form">
              {params.map((param) => (
                <Field
                  key={param.name}
                  param={param}
                  text={own(texts, param.name) ?? null}
                  error={own(errors, param.name)}
                  onChange={(text) => setTexts({ ...texts, [param.name]: text })}
                />
              ))}
            </div>
          </details>
        )}
        <p role="status" className="backfill-plan">
          {isComplete &&
            preview.data &&
            `This range has ${count(preview.data.ticks, "run date")}. ${
              runs > 0 ? `The backfill will start ${count(runs, "run")}.` : "None needs a run."
            }`}
          {schedule.workflow_paused && " The workflow is paused, so runs wait until you resume it."}
        </p>
        {runs > 0 && <Notes notes={preview.data?.notes} />}
        <ProblemText error={problem && withoutFields(problem)} />
        <DialogButtons
          action="Start backfill"
          disabled={!isComplete || !canStart || !mayChange}
          onClose={onClose}
        />
      </form>
    </Dialog>
  )
}
