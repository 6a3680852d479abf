import { useMutation, useQuery } from "@tanstack/react-query"
import { useState } from "react"
import { useMayChange } from "../api/connection"
import { address, type Problem, read, send } from "../api/http"
import { useMe } from "../api/me"
import { queries, refresh } from "../api/queries"
import { widestPattern } from "../api/rights"
import type { Variable, VariableList } from "../api/types"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { HiddenField } from "./hidden_field"
import "./put_dialog.css"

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
      {isKnown && <Form before={before} value={value} wasSecret={isSecret} onClose={onClose} />}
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
  const me = useMe()
  const [isMarked, setMarked] = useState(false)
  const kind = before?.kind ?? "variable"
  const put = useMutation({
    // The form is an argument, and not its values, which a mutation would keep.
    mutationFn: async (form: HTMLFormElement) => {
      const data = new FormData(form)
      const name = before?.name ?? String(data.get("name"))
      const workflows = before?.workflows ?? String(data.get("workflows"))
      if (!before && exists(name, workflows)) {
        throw new Error(`${name} exists already. To change it, use Edit.`)
      }
      const body = { value: data.get("value"), secret: isMarked }
      await send(address(["variables", name], { workflows, kind }), { method: "PUT", body })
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
        put.mutate(event.currentTarget)
      }}
    >
      {!before && (
        <>
          <label>
            Name
            <input className="field" name="name" required spellCheck={false} />
          </label>
          <label>
            For workflows
            <input
              className="field"
              name="workflows"
              required
              defaultValue={widestPattern(me?.grants ?? [], "author") ?? "*"}
              spellCheck={false}
            />
            <span className="quiet">a name, a prefix such as dev_*, or * for all</span>
          </label>
        </>
      )}
      {wasSecret ? (
        <HiddenField
          name="value"
          label="New value"
          required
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
            rows={4}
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
      <ProblemText error={put.error} />
      <DialogButtons action="Save" disabled={put.isPending || !mayChange} onClose={onClose} />
    </form>
  )
}

/** The API replaces a variable without asking, so adding one checks the list on the page. */
function exists(name: string, workflows: string): boolean {
  const items = queries.getQueryData<VariableList>([address(["variables"])])?.items ?? []
  return items.some(
    (each) => each.kind === "variable" && each.name === name && each.workflows === workflows,
  )
}
