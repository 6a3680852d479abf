import { type ReactNode, useState } from "react"
import { useMayChange } from "../api/connection"
import { address } from "../api/http"
import { refresh } from "../api/queries"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { putUnlessChanged } from "./put"
import { patternToSend, ScopeField } from "./scope"
import "./put_dialog.css"

interface PutDialogProps {
  title: string
  section: "secrets" | "connections"
  /** Name, pattern and revision of what is replaced; absent for something new. */
  before: { name: string; workflows: string; revision: number } | undefined
  /** Name that something new begins with. */
  name?: string
  /** True if there are no workflows to choose, as for a heartbeat. */
  isForAll?: boolean
  /** Returns the body, from the fields of the form. Throws an error for the person. */
  toBody: (fields: (name: string) => string) => Record<string, unknown>
  onClose: () => void
  children: ReactNode
}

/** The form that stores a secret or a connection. What is there is only replaced on purpose. */
export function PutDialog(props: PutDialogProps) {
  const { title, section, before, name = "", isForAll, toBody, onClose, children } = props
  // The list is read again while the dialog is open.
  const [revision] = useState(before?.revision ?? 0)
  const mayChange = useMayChange()
  const put = useChange({
    // The form is an argument, and not its values, which a mutation would keep.
    mutationFn: async (form: HTMLFormElement) => {
      const data = new FormData(form)
      const field = (key: string) => String(data.get(key) ?? "")
      const workflows = patternToSend(before, data)
      const stored = before?.name ?? field("name")
      const path = address([section, stored], { workflows })
      await putUnlessChanged(stored, path, { ...toBody(field), if_revision: revision })
    },
    onSuccess: onClose,
    onSettled: () => refresh(),
    gcTime: 0,
  })
  return (
    <Dialog title={title} onClose={onClose}>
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
              <input
                className="field"
                name="name"
                required
                defaultValue={name}
                pattern="[A-Za-z_][A-Za-z0-9_]*"
                title="letters, digits and _"
                spellCheck={false}
              />
            </label>
            {!isForAll && <ScopeField isCredential />}
          </>
        )}
        {children}
        <ProblemText error={put.error} />
        <DialogButtons action="Save" disabled={put.isPending || !mayChange} onClose={onClose} />
      </form>
    </Dialog>
  )
}
