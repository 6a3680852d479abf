import type { ReactNode } from "react"
import { useMayChange } from "../api/connection"
import { refresh } from "../api/queries"
import { type Fields, onSubmit } from "../login/form_fields"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import "../secrets/put_dialog.css"

interface FormDialogProps {
  title: string
  /** What the button does, as "Add the user". */
  action: string
  /** Sends the change. What it returns is shown in place of the form; null closes the dialog. */
  submit: (field: Fields) => Promise<ReactNode>
  onClose: () => void
  children: ReactNode
}

/** A dialog with a form, and afterwards with what the server shows only once. */
export function FormDialog({ title, action, submit, onClose, children }: FormDialogProps) {
  const mayChange = useMayChange()
  const change = useChange({
    mutationFn: submit,
    onSuccess: (shown) => shown === null && onClose(),
    onSettled: () => void refresh(),
    gcTime: 0,
  })
  return (
    <Dialog title={title} onClose={onClose}>
      {change.data ? (
        <>
          {change.data}
          <div className="buttons dialog-buttons">
            <button type="button" className="button primary" onClick={onClose}>
              Done
            </button>
          </div>
        </>
      ) : (
        <form className="put-form" onSubmit={onSubmit(change.mutate)}>
          {children}
          <ProblemText error={change.error} />
          <DialogButtons
            action={action}
            disabled={change.isPending || !mayChange}
            onClose={onClose}
          />
        </form>
      )}
    </Dialog>
  )
}
