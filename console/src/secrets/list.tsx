import { useState } from "react"
import { address } from "../api/http"
import { useMay } from "../api/me"
import { useRead } from "../api/queries"
import type { AlertRuleList, Connection, Secret } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { Ago } from "../parts/live"
import { count } from "../parts/text"
import { State } from "../states/mark"
import { ConnectionForm } from "./connection_form"
import { Scope } from "./scope"
import { SecretForm } from "./secret_form"

type Item = Secret | Connection

/** Names of secrets or connections, for which workflows they are, and who has changed them. */
export function ItemList({ items }: { items: Item[] }) {
  return (
    <ul className="secrets-list">
      {items.length > 0 && <Headings />}
      {items.map((item) => (
        <Row key={`${item.name} ${item.workflows}`} item={item} />
      ))}
    </ul>
  )
}

export const Headings = () => (
  <li className="secrets-headings" aria-hidden="true">
    <span>Name</span>
    <span>For workflows</span>
    <span>Changed</span>
  </li>
)

function Row({ item }: { item: Item }) {
  const { name, workflows, revision, changed, author, locked } = item
  const [isEditing, setEditing] = useState(false)
  const isConnection = "kind" in item
  // Servers use the other kinds of connections.
  const role = isConnection && !["sql", "http"].includes(item.kind) ? "admin" : "author"
  const mayReplace = useMay(role, workflows)
  const isChannel = role === "admin" && mayReplace
  const rules = useRead<AlertRuleList>(isChannel ? address(["alerts", "rules"]) : null)
  const using = rules.data?.items.filter(({ to }) => to === name) ?? []
  const effect = isChannel
    ? "Nothing can be sent to it until you add it again."
    : "Tasks that use it will fail until you add it again."
  const users =
    using.length > 0
      ? `It gets the alerts of ${count(using.length, "rule")}, for ${using.map((rule) => rule.workflows).join(", ")}. `
      : ""
  const close = () => setEditing(false)
  const path = [isConnection ? "connections" : "secrets", name]
  const label = workflows === "*" ? name : `${name} for ${workflows}`
  return (
    <li>
      <span className="secrets-name">
        <b>{name}</b>
        {isConnection && <span className="quiet secrets-target">{describe(item)}</span>}
      </span>
      <Scope item={item} command={`${isConnection ? "connection" : "secret"} allow ${name}`} />
      <span>
        {locked && <State state="FAILED" text="locked" />}{" "}
        <span className="quiet">
          <Ago time={changed} />, by {author}
        </span>
      </span>
      <span className="buttons">
        {!(isConnection && item.kind === "oidc") && (
          <button
            type="button"
            className="button plain"
            disabled={!mayReplace}
            aria-label={`Replace ${label}`}
            onClick={() => setEditing(true)}
          >
            Replace
          </button>
        )}
        <ActionButton
          needs={[role, workflows]}
          label="Delete"
          name={label}
          path={address(path, { workflows, if_revision: revision })}
          method="DELETE"
          plain
          confirm={{
            title: `Delete ${label}?`,
            text: `${users}${effect} The value can't be recovered.`,
            action: "Delete",
          }}
        />
      </span>
      {isEditing &&
        (isConnection ? (
          <ConnectionForm before={item} onClose={close} />
        ) : (
          <SecretForm before={item} onClose={close} />
        ))}
    </li>
  )
}

/** As "sql, postgresql://etl:***@db.example.org/dw". */
function describe({ kind, fields }: Connection): string {
  const to = fields.to ? `, to ${fields.to}` : ""
  return `${kind}, ${fields.url}${to}`
}
