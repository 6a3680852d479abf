import { useState } from "react"
import { useMe } from "../api/me"
import type { Connection } from "../api/types"
import { storedSecrets, toEdit, urlProblem, userOf, withPassword } from "./connection_url"
import { HiddenField } from "./hidden_field"
import { PutDialog } from "./put_dialog"

interface Kind {
  kind: string
  /** What it is for. */
  use: string
  /** Beginning of its URL, as an example. */
  example: string
  isForAlerts?: boolean
  /** The whole URL is secret, and not only its password. */
  isUrlSecret?: boolean
  hasHeader?: boolean
}

const KINDS: Kind[] = [
  { kind: "sql", use: "a database", example: "postgresql://etl@db.example.org/dw" },
  { kind: "http", use: "an API", example: "https://crm.example.org/api", hasHeader: true },
  {
    kind: "slack",
    use: "Slack or Mattermost",
    example: "https://hooks.slack.com/…",
    isForAlerts: true,
    isUrlSecret: true,
  },
  {
    kind: "teams",
    use: "a Microsoft Teams workflow",
    example: "https://….powerplatform.com/…",
    isForAlerts: true,
    isUrlSecret: true,
  },
  {
    kind: "discord",
    use: "a Discord channel",
    example: "https://discord.com/api/webhooks/…",
    isForAlerts: true,
    isUrlSecret: true,
  },
  {
    kind: "pagerduty",
    use: "a PagerDuty service",
    example: "https://events.pagerduty.com/v2/enqueue",
    isForAlerts: true,
    isUrlSecret: true,
  },
  {
    kind: "mail",
    use: "an email server",
    example: "smtp://bot@mail.example.org",
    isForAlerts: true,
  },
  {
    kind: "webhook",
    use: "another service for alerts",
    example: "https://…",
    isForAlerts: true,
    isUrlSecret: true,
    hasHeader: true,
  },
  {
    kind: "heartbeat",
    use: "a monitor that notices when all servers are down",
    example: "https://hc-ping.com/…",
    isUrlSecret: true,
  },
]

interface ConnectionFormProps {
  /** The connection that is replaced; undefined for a new one. */
  before?: Connection | undefined
  /** Name that a new one begins with. */
  name?: string
  /** Offers only what can get alerts. */
  isForAlerts?: boolean
  onClose: () => void
}

/** Stores a connection. What is secret in it is sent once, and nothing shows it again. */
export function ConnectionForm({ before, name, isForAlerts, onClose }: ConnectionFormProps) {
  const me = useMe()
  const kinds = KINDS.filter((each) => !isForAlerts || each.isForAlerts)
  const [chosen, setChosen] = useState(before?.kind ?? kinds[0]?.kind)
  const kind = kinds.find((each) => each.kind === chosen) ?? (kinds[0] as Kind)
  const [url, setUrl] = useState(before && !kind.isUrlSecret ? toEdit(before.fields.url ?? "") : "")
  const isPager = kind.kind === "pagerduty"
  const user = kind.isUrlSecret ? "" : userOf(url)
  const mayKeep = before?.kind === kind.kind && !before.locked
  const stored = mayKeep ? storedSecrets(before.fields, url) : []
  /** The props of the field for a secret part. */
  const part = (name: string, hint = "", required = false) =>
    stored.includes(name)
      ? { name, hint: "Leave it empty to keep the stored one." }
      : { name, hint, required }

  function toBody(field: (name: string) => string) {
    const problem = kind.isUrlSecret ? "" : urlProblem(url)
    if (problem) throw new Error(problem)
    const password = field("password")
    const fields: Record<string, string> = {
      url: kind.isUrlSecret ? field("url") : password ? withPassword(url, password) : url,
    }
    for (const more of ["header", "from", "to", "routing_key"]) {
      if (field(more)) fields[more] = field(more)
    }
    const keep = stored.filter((name) => !field(name) && !field(`remove_${name}`))
    return { kind: kind.kind, fields, ...(keep.length > 0 && { keep }) }
  }
  return (
    <PutDialog
      title={before ? `Update ${before.name}` : "Add a connection"}
      section="connections"
      before={before}
      isForAll={(kind.isForAlerts && !me?.has_users) || kind.kind === "heartbeat"}
      {...(name && { name })}
      toBody={toBody}
      onClose={onClose}
    >
      <label>
        Kind
        <select
          className="field"
          value={kind.kind}
          onChange={({ target }) => setChosen(target.value)}
        >
          {kinds.map((each) => (
            <option key={each.kind} value={each.kind}>
              {each.kind}: {each.use}
            </option>
          ))}
        </select>
      </label>
      {isPager && (
        <HiddenField
          label="Routing key"
          {...part("routing_key", "The integration key of an Events API v2 integration.", true)}
        />
      )}
      {kind.isUrlSecret ? (
        <HiddenField
          label="URL"
          {...part(
            "url",
            isPager
              ? `Leave it empty for ${kind.example}.`
              : `The whole URL is secret. Example: ${kind.example}`,
            !isPager,
          )}
        />
      ) : (
        <label>
          URL without password
          <input
            className="field"
            required
            placeholder={kind.example}
            spellCheck={false}
            value={url}
            onChange={({ target }) => setUrl(target.value.trim())}
          />
        </label>
      )}
      {user && <HiddenField label={`Password of ${user}`} {...part("password")} />}
      {kind.hasHeader && (!user || stored.includes("header")) && (
        <HiddenField
          label="Header"
          {...part("header", "Optional, such as Authorization: Bearer TOKEN")}
        />
      )}
      {stored
        .filter((name) => name === "password" || name === "header")
        .map((name) => (
          <fieldset key={name}>
            <label className="put-form-choice">
              <input type="checkbox" name={`remove_${name}`} />
              Remove the stored {name}
            </label>
          </fieldset>
        ))}
      {kind.kind === "mail" && (
        <>
          <label>
            From
            <input
              className="field"
              name="from"
              required
              placeholder="grampus@example.org"
              defaultValue={before?.fields.from}
            />
          </label>
          <label>
            To
            <input
              className="field"
              name="to"
              required
              placeholder="ops@example.org, data@example.org"
              defaultValue={before?.fields.to}
            />
          </label>
        </>
      )}
    </PutDialog>
  )
}
