import { useMutation, useQuery } from "@tanstack/react-query"
import { type FormEvent, useState } from "react"
import { address, type Problem, send } from "../api/http"
import { writeJson } from "../api/json"
import { useMayAs } from "../api/me"
import { own } from "../api/names"
import { refresh } from "../api/queries"
import { newRunId } from "../api/run_id"
import type { BackfillPreview, ScheduleAnswer } from "../api/types"
import { Dialog } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { backfillRunsPath, go } from "../routes/hash"
import type { Param } from "../workflow/definition"
import { byField, initialText, readTexts, type Texts } from "../workflow/form_values"
import { Field, withoutFields } from "../workflow/start_form"
import type { Range } from "./days"

interface BackfillFormProps {
  schedule: ScheduleAnswer
  params: Param[]
  range: Range
  today: string
  onClose: () => void
}

/** Says what a backfill would do, starts it, and opens the list of its runs. */
export function BackfillForm({ schedule, params, range, today, onClose }: BackfillFormProps) {
  const [first, setFirst] = useState(range[0])
  const [last, setLast] = useState(range[1])
  const [only, setOnly] = useState("missing")
  const [parallel, setParallel] = useState("1")
  const [reverse, setReverse] = useState(false)
  const [texts, setTexts] = useState<Texts>(() =>
    Object.fromEntries(params.map((param) => [param.name, initialText(param)])),
  )
  // One ID for this form, so that a double click or a repeated request starts one backfill.
  const [id] = useState(() => `bf-${newRunId()}`)
  const filled = readTexts(params, texts)
  const body = { workflow: schedule.name, first, last, only, reverse, params: filled.params }
  const isComplete = first !== "" && last !== "" && Object.keys(filled.errors).length === 0
  const preview = useQuery<BackfillPreview, Problem>({
    queryKey: ["backfills:preview", writeJson(body)],
    queryFn: ({ signal }) =>
      send<BackfillPreview>(address(["backfills:preview"]), { body, signal }),
    enabled: isComplete,
    gcTime: 0,
  })
  const start = useMutation<{ id: string }, Problem>({
    mutationFn: () =>
      send(address(["backfills"]), { body: { ...body, id, max_parallel: Number(parallel) } }),
    onSuccess: (started) => go(backfillRunsPath(started.id)),
    onSettled: () => void refresh("schedules"),
  })
  const mayChange = useMayAs("operator", schedule.workflow)
  const problem = preview.error ?? start.error
  const errors = { ...byField(problem?.problems ?? []).fields, ...filled.errors }
  const runs = (isComplete && preview.data?.runs) || 0
  function submit(event: FormEvent) {
    event.preventDefault()
    start.mutate()
  }
  return (
    <Dialog title={`Backfill ${schedule.name}`} onClose={onClose}>
      <form className="start-form" onSubmit={submit}>
        <div className="backfill-fields">
          <label>
            From
            <input
              className="field"
              type="date"
              required
              max={today}
              value={first}
              onChange={(event) => setFirst(event.target.value)}
            />
          </label>
          <label>
            To
            <input
              className="field"
              type="date"
              required
              value={last}
              onChange={(event) => setLast(event.target.value)}
            />
          </label>
          <label>
            Ticks to run
            <select
              className="field"
              value={only}
              onChange={(event) => setOnly(event.target.value)}
            >
              <option value="missing">Missing and failed</option>
              <option value="failed">Only failed</option>
              <option value="all">All, even if succeeded</option>
            </select>
          </label>
          <label>
            Parallel runs
            <input
              className="field"
              type="number"
              required
              min={1}
              value={parallel}
              onChange={(event) => setParallel(event.target.value)}
            />
          </label>
        </div>
        <label className="start-form-null">
          <input
            type="checkbox"
            checked={reverse}
            onChange={(event) => setReverse(event.target.checked)}
          />
          Run the newest tick first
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
            `This range has ${count(preview.data.ticks, "tick")}. ${
              runs > 0 ? `The backfill will start ${count(runs, "run")}.` : "None needs a run."
            }`}
          {schedule.workflow_paused && " The workflow is paused, so runs wait until you resume it."}
        </p>
        <ProblemText error={problem && withoutFields(problem)} />
        <div className="buttons dialog-buttons">
          <button type="button" className="button" onClick={onClose}>
            Cancel
          </button>
          <button
            type="submit"
            className="button primary"
            disabled={runs === 0 || start.isPending || start.isSuccess || !mayChange}
          >
            Start backfill
          </button>
        </div>
      </form>
    </Dialog>
  )
}
