import { type ClipboardEvent, type FormEvent, useEffect, useId, useRef, useState } from "react"
import { startRun } from "../api/changes"
import { Problem } from "../api/http"
import { useMayAs } from "../api/me"
import { own } from "../api/names"
import { newRunId } from "../api/run_id"
import type { Run } from "../api/types"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { go, runPath } from "../routes/hash"
import { dataDate, sameTick } from "../run/tick"
import type { Definition, Param } from "./definition"
import {
  byField,
  choicesOf,
  controlOf,
  describeType,
  hintOf,
  initialText,
  joinModel,
  readTexts,
  splitModel,
  type Text,
  type Texts,
  toText,
} from "./form_values"
import { settableParams, spreadKeys } from "./param_keys"
import { PausedNote } from "./paused"
import "./start_form.css"

interface StartFormProps {
  name: string
  definition: Definition
  isPaused: boolean
  /** An earlier run: the form begins with its params, and the new run keeps its tick. */
  earlier: Run | undefined
  onClose: () => void
}

/** Starts a run with params that a person chooses, and opens its page. */
export function StartForm({ name, definition, isPaused, earlier, onClose }: StartFormProps) {
  const params = settableParams(definition)
  const given = earlier ? spreadKeys(definition.params ?? [], earlier.params) : {}
  const [first] = useState<Texts>(() =>
    Object.fromEntries(
      params.map((param) => [
        param.name,
        Object.hasOwn(given, param.name) ? toText(param, given[param.name]) : initialText(param),
      ]),
    ),
  )
  const [texts, setTexts] = useState(first)
  const [errors, setErrors] = useState<Record<string, string>>({})
  // One ID for all attempts of this form: a double click or a repeated request starts one run.
  const [id] = useState(newRunId)
  const start = useChange<unknown, Problem, Record<string, unknown>>({
    mutationFn: (values) => startRun(id, name, values, earlier && sameTick(earlier)),
    onSuccess: () => go(runPath(id)),
    onError: (problem) => setErrors(byField(problem.problems).fields),
  })
  const form = useRef<HTMLFormElement>(null)
  // In a long form the field can be out of view.
  useEffect(() => {
    if (Object.keys(errors).length === 0) return
    form.current?.querySelector<HTMLElement>('[aria-invalid="true"]')?.focus()
  }, [errors])
  const mayChange = useMayAs("operator", name)
  function submit(event: FormEvent) {
    event.preventDefault()
    const filled = readTexts(params, texts, first)
    // Otherwise, the new run would take over the keys that are back at their defaults.
    for (const owner of params) if (earlier && owner.keys) filled.params[owner.name] ??= {}
    setErrors(filled.errors)
    if (Object.keys(filled.errors).length === 0) start.mutate(filled.params)
  }
  return (
    <Dialog title={`New run of ${name}`} onClose={onClose}>
      {isPaused && <PausedNote name={name} />}
      {earlier?.tick_local && <p>This run is for {dataDate(earlier)}.</p>}
      {params.length === 0 && <p className="quiet">This workflow has no params.</p>}
      <form ref={form} className="start-form" onSubmit={submit}>
        {params.map((param) => (
          <Field
            key={param.name}
            param={param}
            text={own(texts, param.name) ?? null}
            error={own(errors, param.name)}
            onChange={(text) => setTexts({ ...texts, [param.name]: text })}
          />
        ))}
        <ProblemText error={start.error && withoutFields(start.error)} />
        <DialogButtons
          action="Start run"
          disabled={start.isPending || start.isSuccess || !mayChange}
          cancel="Close"
          onClose={onClose}
        />
      </form>
    </Dialog>
  )
}

/** Returns the error without what stands at the fields; null if nothing is left. */
export function withoutFields(error: Problem): Problem | null {
  const { others } = byField(error.problems)
  if (error.problems.length > 0 && others.length === 0) return null
  return new Problem(error.status, error.kind, error.message, others)
}

interface FieldProps {
  param: Param
  text: Text
  error: string | undefined
  onChange: (text: Text) => void
}

export function Field(props: FieldProps) {
  return props.param.fields?.length ? <ModelFields {...props} /> : <SingleField {...props} />
}

/** One input for each field of a dataclass or a pydantic model. */
function ModelFields({ param, text, error, onChange }: FieldProps) {
  const fields = param.fields ?? []
  const [texts, setTexts] = useState(() => splitModel(fields, text))
  const { errors } = readTexts(fields, texts)
  function change(name: string, changed: Text) {
    const next = { ...texts, [name]: changed }
    setTexts(next)
    onChange(joinModel(fields, next))
  }
  return (
    <fieldset className="start-form start-form-model">
      <legend>{param.name}</legend>
      {param.nullable && (
        <label className="start-form-null">
          <input
            type="checkbox"
            checked={text === null}
            onChange={(event) => onChange(event.target.checked ? null : joinModel(fields, texts))}
          />
          null
        </label>
      )}
      {text !== null &&
        fields.map((field) => (
          <Field
            key={field.name}
            param={field}
            text={own(texts, field.name) ?? null}
            error={error && own(errors, field.name)}
            onChange={(changed) => change(field.name, changed)}
          />
        ))}
      {error && (
        <span role="alert" className="start-form-error">
          {error}
        </span>
      )}
    </fieldset>
  )
}

function SingleField({ param, text, error, onChange }: FieldProps) {
  const id = useId()
  // The picker for a date has no place for a hint.
  const fallback =
    controlOf(param) === "date" && !param.required && text === "" && hintOf(param, text)
  const help = [param.description, fallback && `Default: ${fallback}`].filter(Boolean).join(" · ")
  const note = error || help ? `${id}-note` : undefined
  return (
    <div className="start-form-field">
      <label htmlFor={id}>
        {param.name} <span className="quiet">{describeType(param)}</span>
      </label>
      <div className="start-form-input">
        <Input
          param={param}
          text={text}
          onChange={onChange}
          more={{
            id,
            className: "field",
            "aria-invalid": error !== undefined,
            "aria-describedby": note,
          }}
        />
        {param.nullable && (
          <label className="start-form-null">
            <input
              type="checkbox"
              checked={text === null}
              onChange={(event) => onChange(event.target.checked ? null : "")}
            />
            null
          </label>
        )}
      </div>
      {note && (
        <p id={note}>
          {error && <span className="start-form-error">{error}</span>}
          {help && <span className="quiet">{help}</span>}
        </p>
      )}
    </div>
  )
}

interface InputProps {
  param: Param
  text: Text
  onChange: (text: Text) => void
  more: {
    id: string
    className: string
    "aria-invalid": boolean
    "aria-describedby": string | undefined
  }
}

function Input({ param, text, onChange, more }: InputProps) {
  const control = controlOf(param)
  const value = text ?? ""
  if (control === "choice") {
    const choices = choicesOf(param).map((choice) => toText(param, choice) ?? "null")
    return (
      <select {...more} value={value} onChange={(event) => onChange(event.target.value)}>
        {!choices.includes(value) && <option value={value}>{value || hintOf(param, text)}</option>}
        {choices.map((choice) => (
          <option key={choice} value={choice}>
            {choice}
          </option>
        ))}
      </select>
    )
  }
  const common = {
    ...more,
    value,
    placeholder: hintOf(param, text),
    spellCheck: false,
    autoComplete: "off",
  }
  if (control === "json" || value.includes("\n")) {
    const rows = Math.min(8, Math.max(1, value.split("\n").length, Math.ceil(value.length / 44)))
    return <textarea {...common} rows={rows} onChange={(event) => onChange(event.target.value)} />
  }
  const type = control === "date" ? "date" : "text"
  // The browser would replace line breaks with spaces.
  function keepLines(event: ClipboardEvent<HTMLInputElement>) {
    const pasted = event.clipboardData.getData("text")
    const { selectionStart: start, selectionEnd: end } = event.currentTarget
    if (start === null || end === null || !pasted.trim().includes("\n")) return
    event.preventDefault()
    onChange(value.slice(0, start) + pasted.replaceAll("\r\n", "\n") + value.slice(end))
    // A larger field takes the place of this one.
    requestAnimationFrame(() => document.getElementById(more.id)?.focus())
  }
  return (
    <input
      {...common}
      type={type}
      onPaste={keepLines}
      onChange={(event) => onChange(event.target.value)}
    />
  )
}
