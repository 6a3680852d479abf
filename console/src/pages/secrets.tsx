import { useState } from "react"
import { address } from "../api/http"
import { useMayAs } from "../api/me"
import { useRead } from "../api/queries"
import type { Cluster, ConnectionList, SecretList, VariableList } from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { useTitle } from "../parts/title"
import { useHashSearch } from "../routes/hash"
import { Locked, MissingBackup } from "../secrets/backup_key"
import { ConnectionForm } from "../secrets/connection_form"
import { ItemList } from "../secrets/list"
import { SecretForm } from "../secrets/secret_form"
import { Variables } from "../secrets/variables"
import "./secrets.css"

/** Secrets, connections and variables, and what keeps them readable. No secret is ever shown. */
export function SecretsPage() {
  useTitle("Secrets")
  const [adding, setAdding] = useState<"secret" | "connection" | null>(null)
  const secrets = useRead<SecretList>(address(["secrets"]))
  const connections = useRead<ConnectionList>(address(["connections"]))
  const variables = useRead<VariableList>(address(["variables"]))
  const chosen = new URLSearchParams(useHashSearch()).get("variable")
  const cluster = useRead<Cluster>(address(["cluster"]))
  const mayChange = useMayAs("author")
  const error = secrets.error ?? connections.error ?? variables.error
  // What has to be done is above the lists, which would move if it came later.
  if (!secrets.data || !connections.data || variables.isPending || cluster.isPending) {
    return (
      <main className="page" aria-busy={!error}>
        <ProblemText error={error} />
      </main>
    )
  }
  const all = [...secrets.data.items, ...connections.data.items, ...(variables.data?.items ?? [])]
  const locked = all.filter((item) => item.locked).length
  const needsBackup = cluster.data?.needs_key_backup
  const close = () => setAdding(null)
  return (
    <main className="page">
      <header className="secrets-head">
        <h1>Secrets</h1>
        <p>
          {count(secrets.data.items.length, "secret")} and{" "}
          {count(connections.data.items.length, "connection")}, encrypted. Only tasks that reference
          them can read them.
        </p>
      </header>
      <ProblemText error={error} />
      {locked > 0 && <Locked count={locked} />}
      {needsBackup && <MissingBackup />}
      <section className="secrets-part" aria-label="Secrets">
        <header>
          <h2>Secrets</h2>
          <button
            type="button"
            className="button"
            disabled={!mayChange}
            onClick={() => setAdding("secret")}
          >
            Add a secret
          </button>
        </header>
        {secrets.data.items.length === 0 && (
          <p className="empty">
            No secrets yet. A task reads a secret as <code>{"{{ secrets.NAME }}"}</code> in its{" "}
            <code>env</code>.
          </p>
        )}
        <ItemList items={secrets.data.items} />
      </section>
      <section className="secrets-part" aria-label="Connections">
        <header>
          <h2>Connections</h2>
          <button
            type="button"
            className="button"
            disabled={!mayChange}
            onClick={() => setAdding("connection")}
          >
            Add a connection
          </button>
        </header>
        {connections.data.items.length === 0 && (
          <p className="empty">
            No connections yet. A connection holds the address and credentials of a database, an
            API, or a destination for <a href="#/alerts">alerts</a>.
          </p>
        )}
        <ItemList items={connections.data.items} />
      </section>
      {variables.data && <Variables items={variables.data.items} chosen={chosen} />}
      {adding === "secret" && <SecretForm onClose={close} />}
      {adding === "connection" && <ConnectionForm onClose={close} />}
    </main>
  )
}
