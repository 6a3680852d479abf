import { useState } from "react"
import { useMayChange } from "../api/connection"
import { type Options, send } from "../api/http"
import { useMay } from "../api/me"
import { refresh } from "../api/queries"
import type { Role } from "../api/rights"
import { Confirm, Dialog } from "./dialog"
import { ProblemText } from "./problem_text"
import { useChange } from "./use_change"

interface ActionButtonProps<Answer> {
  /** What the button does, as "Drain". */
  label: string
  /** The role that it takes, and on which name. People without it don't see the button. */
  needs?: [Role, string?]
  /** Path of the API that changes something. */
  path: string
  method?: NonNullable<Options["method"]>
  body?: unknown
  /** What is asked before, for changes that cannot be undone. */
  confirm?: { title: string; text: string; action: string }
  /** Returns what the person has to read after the change, if anything. */
  report?: (answer: Answer) => { title: string; text: string } | undefined
  /** True for buttons that are repeated in each row. */
  plain?: boolean
  /** Called after the change, before the page reads everything again. */
  onDone?: () => void
  /** Distinguishes the button from the same one in other rows, for screen readers. */
  name?: string
}

/** A button that sends one change. An error stands beside it. */
export function ActionButton<Answer>(props: ActionButtonProps<Answer>) {
  const { label, path, method = "POST", confirm, plain = false, name = "", onDone } = props
  const [isAsking, setAsking] = useState(false)
  const mayChange = useMayChange()
  const isAllowed = useMay(props.needs?.[0], props.needs?.[1])
  const change = useChange({
    mutationFn: () => send<Answer>(path, { method, body: props.body }),
    ...(onDone && { onSuccess: onDone }),
    // Also after an error, because the change may have been made.
    onSettled: () => refresh(),
  })
  if (!isAllowed) return null
  const report = change.isSuccess ? props.report?.(change.data) : undefined
  return (
    <>
      <button
        type="button"
        className={plain ? "button plain" : "button"}
        aria-label={`${label} ${name}`.trim()}
        disabled={change.isPending || !mayChange}
        onClick={() => (confirm ? setAsking(true) : change.mutate())}
      >
        {label}
      </button>
      <ProblemText error={confirm ? null : change.error} />
      {report && (
        <Dialog title={report.title} isText onClose={change.reset}>
          <p>{report.text}</p>
          <div className="buttons dialog-buttons">
            <button type="button" className="button" onClick={change.reset}>
              Close
            </button>
          </div>
        </Dialog>
      )}
      {isAsking && confirm && (
        <Confirm
          title={confirm.title}
          action={confirm.action}
          onClose={() => setAsking(false)}
          onConfirm={() => change.mutateAsync()}
        >
          <p>{confirm.text}</p>
        </Confirm>
      )}
    </>
  )
}
