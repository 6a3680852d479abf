import { type ReactNode, useState } from "react"
import { writeJson } from "../api/json"
import { Dialog } from "../parts/dialog"
import { count } from "../parts/text"
import "./values.css"

/** More characters of one value are not shown in one line, or in the dialog. */
const MAX_INLINE = 300
const MAX_SHOWN = 100_000

interface ValuesProps {
  title: string
  values: Record<string, unknown>
  /** More buttons of the dialog. */
  buttons?: ReactNode
}

const inline = (value: unknown) =>
  (typeof value === "string" ? value : writeJson(value)).slice(0, MAX_INLINE)

/** Values by name, in one line. A click shows them in full. */
export function Values({ title, values, buttons }: ValuesProps) {
  const [isOpen, setOpen] = useState(false)
  const all = Object.entries(values)
  if (all.length === 0) return null
  return (
    <>
      <button
        type="button"
        className="values"
        title={`Show ${title.toLowerCase()} in full`}
        onClick={() => setOpen(true)}
      >
        {all.map(([name, value]) => (
          <span key={name} className="values-one">
            {name} <code>{inline(value)}</code>
          </span>
        ))}
      </button>
      {isOpen && (
        <Dialog title={title} onClose={() => setOpen(false)}>
          <dl className="values-list">
            {all.map(([name, value]) => (
              <div key={name}>
                <dt>{name}</dt>
                <dd>
                  <FullText value={value} />
                </dd>
              </div>
            ))}
          </dl>
          <div className="buttons dialog-buttons">
            {buttons}
            <button type="button" className="button" onClick={() => setOpen(false)}>
              Close
            </button>
          </div>
        </Dialog>
      )}
    </>
  )
}

export function FullText({ value }: { value: unknown }) {
  const text = typeof value === "string" ? value : writeJson(value, 2)
  const rest = text.length - MAX_SHOWN
  return (
    <pre>
      {text.slice(0, MAX_SHOWN)}
      {rest > 0 && <span className="quiet">… and {count(rest, "character")} more</span>}
    </pre>
  )
}
