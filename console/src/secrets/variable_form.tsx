import { useQuery } from "@tanstack/react-query"
import { useState } from "react"
import { useMayChange } from "../api/connection"
import { address, type Problem, read } from "../api/http"
import { refresh } from "../api/queries"
import type { Variable } from "../api/types"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { HiddenField } from "./hidden_field"
import { putUnlessChanged } from "./put"
import { patternToSend, ScopeField } from "./scope"
import { brokenJson, withLineBreaksOf } from "./variable_text"
import "./put_dialog.css"

const [MIN_ROWS, MAX_ROWS] = [4, 14]

/** Reads a variable. The server refuses if it contains a secret, and never returns a connection. */
export function useVariableValue(item: Variable | undefined) {
  const isReadable = item?.kind === "variable" && !item.locked
  const path = isReadable ? address(["variables", item.name], { workflows: item.workflows }) : null
  const { data, error } = useQuery<{ value: string }, Problem>({
    queryKey: [["variable", path, item?.revision]],
    queryFn: ({ signal }) => read(path as string, signal),
    enabled: isReadable,
    staleTime: Number.POSITIVE_INFINITY,
    gcTime: 0,
  })
  const isSecret = (item !== undefined && !isReadable) || error?.status === 409
  return {
    value: error ? undefined : data?.value,
    isSecret,
    error: isSecret ? null : error,
  }
}

interface VariableFormProps {
  /** The variable that gets another value; undefined for a new one. */
  before?: Variable
  onClose: () => void
}

export function VariableForm({ before, onClose }: VariableFormProps) {
  // A change by somebody else must not reset what you are typing.
  const [opened] = useState(before)
  const { value, isSecret, error } = useVariableValue(opened)
  const isKnown = !before || isSecret || value !== undefined
  return (
    <Dialog title={before ? `Edit ${before.name}` : "Add a variable"} onClose={onClose}>
      <ProblemText error={error} />
      {isKnown && <Form before={opened} value={value} wasSecret={isSecret} onClose={onClose} />}
    </Dialog>
  )
}

interface FormProps {
  before: Variable | undefined
  value: string | undefined
  wasSecret: boolean
  onClose: () => void
}

function Form({ before, value = "", wasSecret, onClose }: FormProps) {
  const mayChange = useMayChange()
  const [isMarked, setMarked] = useState(false)
  const [broken, setBroken] = useState("")
  const kind = before?.kind ?? "variable"
  const scope = before?.workflows === "*" ? "" : ` --for '${before?.workflows}'`
  const put = useChange({
    // The form is an argument, and not its values, which a mutation would keep.
    mutationFn: async (form: HTMLFormElement) => {
      const data = new FormData(form)
      const name = before?.name ?? String(data.get("name"))
      const workflows = patternToSend(before, data)
      const body = {
        value: withLineBreaksOf(value, String(data.get("value"))),
        secret: isMarked,
        if_revision: before?.revision ?? 0,
      }
      await putUnlessChanged(name, address(["variables", name], { workflows, kind }), body)
    },
    onSuccess: onClose,
    onSettled: () => refresh(),
    gcTime: 0,
  })
  return (
    <form
      className="put-form"
      autoComplete="off"
      onSubmit={(event) => {
        event.preventDefault()
        const problem = brokenJson(value, String(new FormData(event.currentTarget).get("value")))
        if (problem && !broken) setBroken(problem)
        else put.mutate(event.currentTarget)
      }}
    >
      {!before && (
        <>
          <label>
            Name
            <input className="field" name="name" required spellCheck={false} />
          </label>
          <ScopeField isCredential={isMarked} />
        </>
      )}
      {wasSecret ? (
        <HiddenField
          name="value"
          label="New value"
          required
          command={`grampus variable put NAME${scope}${kind === "connection" ? " --connection" : ""} < FILE`}
          hint={
            kind === "connection"
              ? "Airflow's URI or JSON. The current value can't be shown."
              : "The current value can't be shown."
          }
        />
      ) : (
        <label>
          Value
          <textarea
            className="field variable-field"
            name="value"
            rows={Math.min(MAX_ROWS, Math.max(MIN_ROWS, value.split("\n").length))}
            onChange={() => setBroken("")}
            defaultValue={value}
            spellCheck={false}
          />
        </label>
      )}
      {kind === "variable" && (
        <div>
          <label className="put-form-choice">
            <input
              type="checkbox"
              checked={isMarked}
              onChange={(event) => setMarked(event.target.checked)}
            />
            Mark as secret: only tasks can read it, and logs mask it
          </label>
        </div>
      )}
      {broken && (
        <p className="put-form-error" role="alert">
          The value is no longer valid JSON: {broken}
        </p>
      )}
      <ProblemText error={put.error} />
      <DialogButtons
        action={broken ? "Save anyway" : "Save"}
        disabled={put.isPending || !mayChange}
        onClose={onClose}
      />
    </form>
  )
}
