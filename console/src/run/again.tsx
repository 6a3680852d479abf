import { type ReactNode, useState } from "react"
import { useMayAs } from "../api/me"
import { Confirm } from "../parts/dialog"

interface AgainProps {
  workflow: string
  text: string
  /** Question, and the button that answers it. */
  title: string
  action: string
  change: () => Promise<unknown>
  children: ReactNode
}

/** A button that starts tasks again, after a question. */
export function Again({ workflow, text, title, action, change, children }: AgainProps) {
  const [isAsking, setAsking] = useState(false)
  const mayChange = useMayAs("operator", workflow)
  return (
    <>
      <button
        type="button"
        className="button plain"
        disabled={!mayChange}
        onClick={() => setAsking(true)}
      >
        {text}
      </button>
      {isAsking && (
        <Confirm title={title} action={action} onClose={() => setAsking(false)} onConfirm={change}>
          <p>{children}</p>
        </Confirm>
      )}
    </>
  )
}
