import { useState } from "react"
import { address } from "../api/http"
import { useMay, useMayAs } from "../api/me"
import type { Variable } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { State } from "../states/mark"
import { Headings } from "./list"
import { Scope } from "./scope"
import { useVariableValue, VariableForm } from "./variable_form"

interface VariablesProps {
  items: Variable[]
  /** The name that the search has found, or "" for the section. */
  chosen: string | null
}

/** Airflow's variables and connections. Authors can read the values that have no secret. */
export function Variables({ items, chosen }: VariablesProps) {
  const [isAdding, setAdding] = useState(false)
  const mayChange = useMayAs("author")
  return (
    <section
      className="secrets-part"
      aria-label="Airflow variables"
      ref={chosen === "" ? scrollTo : undefined}
    >
      <header>
        <h2>Airflow variables</h2>
        <button
          type="button"
          className="button"
          disabled={!mayChange}
          onClick={() => setAdding(true)}
        >
          Add a variable
        </button>
      </header>
      {items.length === 0 && (
        <p className="empty">
          No variables yet. A DAG reads one with <code>Variable.get("NAME")</code>.
        </p>
      )}
      <ul className="secrets-list">
        {items.length > 0 && <Headings />}
        {items.map((item) => (
          <Row
            key={`${item.kind} ${item.name} ${item.workflows}`}
            item={item}
            isChosen={item.name === chosen}
          />
        ))}
      </ul>
      {isAdding && <VariableForm onClose={() => setAdding(false)} />}
    </section>
  )
}

const scrollTo = (row: HTMLElement | null) => row?.scrollIntoView({ block: "center" })

function Row({ item, isChosen }: { item: Variable; isChosen: boolean }) {
  const { name, kind, workflows, revision, changed, author, locked } = item
  const [isEditing, setEditing] = useState(false)
  const [isShown, setShown] = useState(false)
  const isAuthor = useMay("author", workflows)
  const label = workflows === "*" ? name : `${name} for ${workflows}`
  return (
    <li ref={isChosen ? scrollTo : undefined} aria-current={isChosen || undefined}>
      <span className="secrets-name">
        <b>{name}</b>
        {kind === "connection" && <span className="quiet secrets-target">Airflow connection</span>}
        {isShown && <Value item={item} />}
      </span>
      <Scope
        item={item}
        command={`variable allow ${name}${kind === "connection" ? " --connection" : ""}`}
      />
      <span>
        {locked && <State state="FAILED" text="locked" />}{" "}
        <span className="quiet">
          <Ago time={changed} />, by {author}
        </span>
      </span>
      <span className="buttons">
        {isAuthor && kind === "variable" && !locked && (
          <button
            type="button"
            className="button plain"
            aria-label={`${isShown ? "Hide" : "Show"} ${label}`}
            onClick={() => setShown(!isShown)}
          >
            {isShown ? "Hide" : "Show"}
          </button>
        )}
        <button
          type="button"
          className="button plain"
          disabled={!isAuthor}
          aria-label={`Edit ${label}`}
          onClick={() => setEditing(true)}
        >
          Edit
        </button>
        <ActionButton
          needs={["author", workflows]}
          label="Delete"
          name={label}
          path={address(["variables", name], { workflows, kind, if_revision: revision })}
          method="DELETE"
          plain
          confirm={{
            title: `Delete ${label}?`,
            text: "Tasks that need it will fail until you add it again. The value can't be recovered.",
            action: "Delete",
          }}
        />
      </span>
      {isEditing && <VariableForm before={item} onClose={() => setEditing(false)} />}
    </li>
  )
}

function Value({ item }: { item: Variable }) {
  const { value, isSecret, error } = useVariableValue(item)
  if (isSecret) {
    return (
      <span className="quiet secrets-target">Contains a secret, so only tasks can read it</span>
    )
  }
  if (value === undefined) return <ProblemText error={error} />
  return <code className="secrets-target variable-value">{value || '""'}</code>
}
