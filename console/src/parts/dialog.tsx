import { type ReactNode, useEffect, useRef } from "react"
import { ProblemText } from "./problem_text"
import { useChange } from "./use_change"
import "./dialog.css"

interface DialogProps {
  title: string
  onClose: () => void
  /** True for a text to read. It begins at its top, and Enter does nothing there. */
  isText?: boolean
  children: ReactNode
}

/** A dialog above the page. Escape and a click beside it close it. */
export function Dialog({ title, onClose, isText = false, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null)
  const heading = useRef<HTMLHeadingElement>(null)
  // A selection that is dragged past the edge also ends in a click beside the dialog.
  const isPressedBeside = useRef(false)
  useEffect(() => {
    // Else the browser gives the focus to the first button, and scrolls to it.
    if (isText && heading.current) heading.current.autofocus = true
    dialog.current?.showModal()
  }, [isText])
  return (
    // Escape does the same for the keyboard.
    // biome-ignore lint/a11y/useKeyWithClickEvents: see above
    <dialog
      ref={dialog}
      className="dialog"
      aria-label={title}
      onClose={onClose}
      onPointerDown={(event) => {
        isPressedBeside.current = event.target === dialog.current
      }}
      onClick={(event) => event.target === dialog.current && isPressedBeside.current && onClose()}
    >
      <div className="dialog-inside">
        <h2 ref={heading} tabIndex={isText ? -1 : undefined}>
          {title}
        </h2>
        {children}
      </div>
    </dialog>
  )
}

interface ConfirmProps {
  title: string
  /** What the button does, as "Cancel the run". */
  action: string
  /** The dialog stays open until this has succeeded, and shows its error. */
  onConfirm: () => Promise<unknown>
  onClose: () => void
  children?: ReactNode
}

/** Asks once before something is deleted or cancelled. */
export function Confirm({ title, action, onConfirm, onClose, children }: ConfirmProps) {
  const change = useChange({ mutationFn: onConfirm, onSuccess: onClose })
  return (
    <Dialog title={title} onClose={onClose}>
      {children}
      <ProblemText error={change.error} />
      <DialogButtons
        action={action}
        cancel="Go back"
        disabled={change.isPending}
        onClose={onClose}
        onAction={() => change.mutate()}
      />
    </Dialog>
  )
}

interface DialogButtonsProps {
  action: ReactNode
  disabled?: boolean
  /** Without it, the main button submits its form. */
  onAction?: () => void
  /** The text of the button that closes the dialog. */
  cancel?: string
  onClose: () => void
}

/** The last row of a dialog: leave it, or act. */
export function DialogButtons(props: DialogButtonsProps) {
  return (
    <div className="buttons dialog-buttons">
      <button type="button" className="button" onClick={props.onClose}>
        {props.cancel ?? "Cancel"}
      </button>
      <button
        type={props.onAction ? "button" : "submit"}
        className="button primary"
        disabled={props.disabled}
        onClick={props.onAction}
      >
        {props.action}
      </button>
    </div>
  )
}
