import { useMayChange } from "../api/connection"
import { address, send } from "../api/http"
import { refresh } from "../api/queries"
import type { Quota } from "../api/types"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import "../secrets/put_dialog.css"

const LIMITS = [
  ["slots", "Slots"],
  ["gpus", "GPUs"],
  ["priority", "Highest priority"],
] as const

interface QuotaFormProps {
  /** The quota that is changed; undefined for a new one. */
  before?: Quota
  /** The quotas that a new one must not replace. */
  taken?: Quota[]
  onClose: () => void
}

export function QuotaForm({ before, taken = [], onClose }: QuotaFormProps) {
  const mayChange = useMayChange()
  const put = useChange({
    mutationFn: async (data: FormData) => {
      const pattern = before?.pattern ?? String(data.get("pattern")).trim()
      if (taken.some((each) => each.pattern === pattern)) {
        throw new Error(`${pattern} has a quota already. To change it, use Edit.`)
      }
      // The API keeps a limit that is left out.
      if (LIMITS.some(([name]) => data.get(name) === "" && before && before[name] !== null)) {
        throw new Error("To remove a limit, delete the quota and add it again.")
      }
      const given = LIMITS.filter(([name]) => data.get(name) !== "")
      const body = Object.fromEntries(given.map(([name]) => [name, Number(data.get(name))]))
      await send(address(["quotas", pattern]), { method: "PUT", body })
    },
    onSuccess: onClose,
    onSettled: () => refresh(),
  })
  return (
    <Dialog title={before ? `Quota of ${before.pattern}` : "Add a quota"} onClose={onClose}>
      <form
        className="put-form"
        autoComplete="off"
        onSubmit={(event) => {
          event.preventDefault()
          put.mutate(new FormData(event.currentTarget))
        }}
      >
        {!before && (
          <label>
            Team
            <input className="field" name="pattern" required spellCheck={false} />
            <span className="quiet">a prefix such as ml_*, or the name of one workflow</span>
          </label>
        )}
        {LIMITS.map(([name, label]) => (
          <label key={name}>
            {label}
            <input
              className="field"
              type="number"
              name={name}
              min={name === "priority" ? undefined : 0}
              placeholder="no limit"
              defaultValue={before?.[name] ?? ""}
            />
          </label>
        ))}
        <p className="quiet">Running tasks continue, even if they exceed the new limits.</p>
        <ProblemText error={put.error} />
        <DialogButtons action="Save" disabled={put.isPending || !mayChange} onClose={onClose} />
      </form>
    </Dialog>
  )
}
