/** What the dialogs for a backfill and for a repair share. */

import { type InputHTMLAttributes, useState } from "react"
import { address, type Problem, send } from "../api/http"
import { refresh } from "../api/queries"
import { newRunId } from "../api/run_id"
import type { BackfillPreview } from "../api/types"
import { useChange } from "../parts/use_change"
import { usePlan } from "../rerun/use_plan"
import { backfillRunsPath, go } from "../routes/hash"

/** Previews the backfill that `body` describes. `start` starts it and opens the list of its runs. */
export function useBackfill(body: object, isComplete: boolean) {
  // One ID for the dialog, so that a double click or a repeated request starts one backfill.
  const [id] = useState(() => `bf-${newRunId()}`)
  const [parallel, setParallel] = useState("1")
  const preview = usePlan<BackfillPreview>("backfills:preview", body, isComplete)
  const start = useChange<{ id: string }, Problem>({
    mutationFn: () =>
      send(address(["backfills"]), { body: { ...body, id, max_parallel: Number(parallel) } }),
    onSuccess: (started) => go(backfillRunsPath(started.id)),
    onSettled: () => void refresh("schedules"),
  })
  return {
    preview,
    error: preview.error ?? start.error,
    canStart: Boolean(preview.data?.runs) && !start.isPending && !start.isSuccess,
    start: () => start.mutate(),
    parallelField: (
      <Input label="Parallel runs" type="number" min={1} value={parallel} onChange={setParallel} />
    ),
  }
}

interface FieldProps {
  label: string
  value: string
  onChange: (value: string) => void
}

type Limits = Pick<InputHTMLAttributes<HTMLInputElement>, "type" | "min" | "max">

export function Input({ label, onChange, ...input }: FieldProps & Limits) {
  return (
    <label>
      {label}
      <input
        className="field"
        required
        onChange={(event) => onChange(event.target.value)}
        {...input}
      />
    </label>
  )
}

/** `options` has the text of each value. */
export function Choice({
  label,
  value,
  onChange,
  options,
}: FieldProps & { options: Record<string, string> }) {
  return (
    <label>
      {label}
      <select className="field" value={value} onChange={(event) => onChange(event.target.value)}>
        {Object.entries(options).map(([each, text]) => (
          <option key={each} value={each}>
            {text}
          </option>
        ))}
      </select>
    </label>
  )
}
