import { useMutation } from "@tanstack/react-query"
import { type ReactNode, useState } from "react"
import { useMayAs } from "../api/me"
import { Confirm } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"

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
  const again = useMutation({ mutationFn: change })
  const mayChange = useMayAs("operator", workflow)
  return (
    <>
      <button
        type="button"
        className="button plain"
        disabled={again.isPending || !mayChange}
        onClick={() => setAsking(true)}
      >
        {again.isPending ? "Starting…" : text}
      </button>
      <ProblemText error={again.error} />
      {isAsking && (
        <Confirm
          title={title}
          action={action}
          onClose={() => setAsking(false)}
          onConfirm={() => again.mutate()}
        >
          <p>{children}</p>
        </Confirm>
      )}
    </>
  )
}
