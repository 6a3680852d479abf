import { useState } from "react"
import { count } from "../parts/text"

/** A longer value opens on request. */
const LONG = 200

export interface Fact {
  name: string
  text: string
  /** The value before it was rounded. */
  exact?: string
  isStressed?: boolean
}

interface FactsProps {
  title: string
  facts: Fact[]
  /** How many are shown at first. */
  first: number
}

/** Names and values, such as the params of a run. */
export function Facts({ title, facts, first }: FactsProps) {
  const [showsAll, setShowsAll] = useState(false)
  if (facts.length === 0) return null
  const shown = showsAll ? facts : facts.slice(0, first)
  return (
    <section aria-label={title}>
      <h2>{title}</h2>
      <dl className="logged-facts">
        {shown.map(({ name, text, exact, isStressed }) => (
          <div key={name} className={isStressed ? "logged-stressed" : undefined}>
            <dt>{name}</dt>
            <dd title={exact}>
              {text.length <= LONG ? (
                text
              ) : (
                <details>
                  <summary>{text.slice(0, 60)}…</summary>
                  {text}
                </details>
              )}
            </dd>
          </div>
        ))}
      </dl>
      {shown.length < facts.length && (
        <button type="button" className="button plain" onClick={() => setShowsAll(true)}>
          Show {count(facts.length - shown.length, "more", "more")}
        </button>
      )}
    </section>
  )
}
