import { useEffect, useId, useRef, useState } from "react"
import { useMayChange } from "../api/connection"
import { address, send } from "../api/http"
import { useMay } from "../api/me"
import { refresh, useRead } from "../api/queries"
import type { ModelDetail } from "../api/types"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import "../secrets/put_dialog.css"

interface PromoteProps {
  model: string
  version: number
  /** True in a row of a table. */
  plain?: boolean
}

/** Points an alias to a version. Only the model's authors see the button. */
export function PromoteButton({ model, version, plain = false }: PromoteProps) {
  const [isOpen, setOpen] = useState(false)
  const mayChange = useMayChange()
  if (!useMay("author", model)) return null
  const close = () => setOpen(false)
  return (
    <>
      <button
        type="button"
        className={plain ? "button plain" : "button"}
        aria-label={`Promote ${model}@${version}`}
        disabled={!mayChange}
        onClick={() => setOpen(true)}
      >
        Promote
      </button>
      {isOpen && <PromoteDialog model={model} version={version} onClose={close} />}
    </>
  )
}

function PromoteDialog({ model, version, onClose }: PromoteProps & { onClose: () => void }) {
  const { data, error } = useRead<ModelDetail>(address(["models", model], { limit: 100 }))
  return (
    <Dialog title={`Promote ${model}@${version}`} onClose={onClose}>
      <ProblemText error={error} />
      {data && <PromoteForm model={data} version={version} onClose={onClose} />}
    </Dialog>
  )
}

interface FormProps {
  model: ModelDetail
  version: number
  onClose: () => void
}

function PromoteForm({ model: { name, aliases, services }, version, onClose }: FormProps) {
  const movable = aliases.filter((each) => each.version !== version)
  const [typed, setTyped] = useState(aliases.length === 0 ? "prod" : (movable[0]?.alias ?? ""))
  const list = useId()
  const field = useRef<HTMLInputElement>(null)
  // The form can arrive after its dialog has opened.
  useEffect(() => field.current?.focus(), [])
  const alias = typed.trim()
  const before = aliases.find((each) => each.alias === alias)?.version
  const followers = services.filter((each) => each.alias === alias).map((each) => each.name)
  const promote = useChange({
    // Refused if somebody has moved the alias from the version that the dialog shows.
    mutationFn: () =>
      send(address(["models", name, "aliases", alias]), {
        method: "PUT",
        body: { version, if_version: before ?? 0 },
      }),
    onSuccess: onClose,
    onSettled: () => refresh(),
  })
  const isChange = alias !== "" && before !== version
  return (
    <form
      className="put-form"
      onSubmit={(event) => {
        event.preventDefault()
        promote.mutate()
      }}
    >
      <label>
        Alias
        <input
          ref={field}
          className="field"
          list={list}
          value={typed}
          required
          autoComplete="off"
          autoCapitalize="off"
          onFocus={(event) => event.target.select()}
          onChange={(event) => setTyped(event.target.value)}
        />
      </label>
      <datalist id={list}>
        {movable.map((each) => (
          <option key={each.alias} value={each.alias} />
        ))}
      </datalist>
      {alias && (
        <p aria-live="polite">
          {before === undefined && `This creates the alias ${name}@${alias}.`}
          {before === version && `${alias} already points to ${name}@${version}.`}
          {before !== undefined &&
            isChange &&
            `This moves ${alias} from ${name}@${before} to ${name}@${version}.`}
          {isChange && followers.length > 0 && ` It starts an update of ${followers.join(", ")}.`}
        </p>
      )}
      <ProblemText error={promote.error} />
      <DialogButtons action="Promote" disabled={!isChange || promote.isPending} onClose={onClose} />
    </form>
  )
}
