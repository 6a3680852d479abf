import { type FormEvent, useId, useState } from "react"
import { address, send } from "../api/http"
import { useMayAs } from "../api/me"
import { refresh, useRead } from "../api/queries"
import type { components } from "../api/schema"
import { ProblemText } from "../parts/problem_text"
import { useTitle } from "../parts/title"
import { useChange } from "../parts/use_change"
import { go, useHashSearch, workflowPath } from "../routes/hash"
import "../workflow/start_form.css"
import "./notebooks.css"

type NoteScheduleDraft = components["schemas"]["NoteScheduleDraft"]

const SCHEDULES = ["workbench", "schedules"]
const EXAMPLES = [
  ["0 * * * *", "every hour"],
  ["0 6 * * *", "every day at 06:00"],
  ["0 6 * * 1-5", "on weekdays at 06:00"],
  ["0 6 * * 1", "on Mondays at 06:00"],
  ["0 6 1 * *", "on the first of each month at 06:00"],
] as const

/** The form that the button "Schedule…" of JupyterLab opens. */
export function NoteSchedulePage() {
  const path = new URLSearchParams(useHashSearch()).get("note") ?? ""
  useTitle(`Schedule ${path}`)
  const draft = useRead<NoteScheduleDraft>(address(SCHEDULES, { path }))
  return (
    <main className="page" aria-busy={draft.isPending}>
      <h1>Schedule {path}</h1>
      <p className="quiet">Each run executes the newest version of the notebook, in its folder.</p>
      <ProblemText error={draft.error} />
      {draft.data && <Form key={`${path} ${draft.data.cron}`} path={path} draft={draft.data} />}
    </main>
  )
}

function Form({ path, draft }: { path: string; draft: NoteScheduleDraft }) {
  const [name, setName] = useState(draft.name)
  const [cron, setCron] = useState(draft.cron ?? "0 6 * * *")
  const [tz, setTz] = useState(draft.tz ?? Intl.DateTimeFormat().resolvedOptions().timeZone)
  const [texts, setTexts] = useState(() =>
    Object.fromEntries(draft.params.map((param) => [param.name, param.text ?? ""])),
  )
  const apply = useChange({
    mutationFn: () => {
      const params = Object.fromEntries(Object.entries(texts).filter(([, text]) => text !== ""))
      return send(address(SCHEDULES), { body: { path, name, cron, tz, params } })
    },
    onSuccess: async () => {
      go(`${workflowPath(name)}?show=schedule`)
      await refresh()
    },
  })
  const mayChange = useMayAs("author")
  function submit(event: FormEvent) {
    event.preventDefault()
    apply.mutate()
  }
  const given = [
    ...draft.secrets.map((each) => `the secret ${each}`),
    ...draft.connections.map((each) => `the connection ${each}`),
  ]
  const meaning = EXAMPLES.find(([text]) => text === cron.trim())?.[1]
  const isChange = draft.cron !== null && name === draft.name
  return (
    <form className="start-form note-schedule" onSubmit={submit}>
      <Field
        label="When"
        kind="cron"
        help={meaning ?? "minute, hour, day of the month, month, day of the week"}
        value={cron}
        onChange={setCron}
        list="note-schedule-examples"
      />
      <datalist id="note-schedule-examples">
        {EXAMPLES.map(([text, what]) => (
          <option key={text} value={text} label={what} />
        ))}
      </datalist>
      <Field label="Time zone" value={tz} onChange={setTz} />
      <Field label="Workflow name" value={name} onChange={setName} />
      {draft.params.map((param) => (
        <Field
          key={param.name}
          label={param.name}
          kind="param"
          placeholder={param.default || "as in the notebook"}
          value={texts[param.name] ?? ""}
          onChange={(text) => setTexts({ ...texts, [param.name]: text })}
        />
      ))}
      {draft.params.length === 0 && (
        <p className="quiet">
          To set variables here, tag the cell that defines them with <code>parameters</code>.
        </p>
      )}
      {draft.group && <p>It runs on workers in the group {draft.group}.</p>}
      {given.length > 0 && <p>Its cells can use {given.join(", ")}.</p>}
      <ProblemText error={apply.error} />
      <div className="buttons">
        <button type="submit" className="button primary" disabled={apply.isPending || !mayChange}>
          {isChange ? "Update schedule" : "Create schedule"}
        </button>
      </div>
    </form>
  )
}

interface FieldProps {
  label: string
  kind?: string
  help?: string
  /** What counts while the field is empty. Without one, it must be filled in. */
  placeholder?: string
  list?: string
  value: string
  onChange: (text: string) => void
}

function Field({ label, kind, help, onChange, ...more }: FieldProps) {
  const id = useId()
  return (
    <div className="start-form-field">
      <label htmlFor={id}>
        {label} {kind && <span className="quiet">{kind}</span>}
      </label>
      <div className="start-form-input">
        <input
          id={id}
          className="field"
          autoComplete="off"
          required={more.placeholder === undefined}
          aria-describedby={help && `${id}-help`}
          onChange={(event) => onChange(event.target.value)}
          {...more}
        />
      </div>
      {help && (
        <p id={`${id}-help`} className="quiet">
          {help}
        </p>
      )}
    </div>
  )
}
