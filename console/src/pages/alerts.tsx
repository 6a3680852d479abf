import { useState } from "react"
import { Message } from "../alerts/messages"
import { Mutes } from "../alerts/mutes"
import {
  type ChannelTrouble,
  channels,
  ownRules,
  sentence,
  startedBy,
  troubleOf,
} from "../alerts/present"
import { Rules } from "../alerts/rules"
import { SendTest } from "../alerts/send_test"
import { Trouble } from "../alerts/trouble"
import { address } from "../api/http"
import { useMayAs } from "../api/me"
import { usePages } from "../api/pages"
import { CALM_MS, useRead, useReads } from "../api/queries"
import type {
  AlertRuleList,
  Connection,
  ConnectionList,
  MuteList,
  NotificationPage,
  Workflow,
} from "../api/types"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { useTitle } from "../parts/title"
import { ConnectionForm } from "../secrets/connection_form"
import { State } from "../states/mark"
import "../alerts/alerts.css"
import "./alerts.css"

/** Messages that are read at first, and by each click on the button below them. */
const STEP = 30
const MOST = 1_000
/** Of each channel, to see whether its newest messages arrive. */
const NEWEST = 10
const MAX_CHANNELS = 30

/** What was sent and what was not, who is told what, and what is muted. */
export function AlertsPage() {
  const [limit, setLimit] = useState(STEP)
  const messages = useRead<NotificationPage>(address(["alerts", "notifications"], { limit }), {
    keep: true,
  })
  const rules = useRead<AlertRuleList>(address(["alerts", "rules"]))
  const mutes = useRead<MuteList>(address(["alerts", "mutes"]))
  const connections = useRead<ConnectionList>(address(["connections"]))
  const workflows = usePages<Workflow>(address(["workflows"], { view: "brief" }))
  const own = ownRules(workflows.items ?? [])
  const stored = connections.data?.items ?? []
  const names = channels(stored, rules.data?.items ?? [], own)
  const troubles = useTroubles(names.slice(0, MAX_CHANNELS))
  const error = messages.error ?? rules.error ?? mutes.error ?? connections.error
  const text = sentence(troubles ?? [], (rules.data?.items.length ?? 0) + own.length)
  useTitle(troubles ? text : "Alerts")
  if (!messages.data || !rules.data || !mutes.data || !connections.data || !troubles) {
    return (
      <main className="page" aria-busy={!error}>
        <ProblemText error={error} />
      </main>
    )
  }
  const { items, waiting, next } = messages.data
  return (
    <main className="page">
      <header className="alerts-head">
        <h1 aria-live="polite">{text}</h1>
        {waiting.map((each) => (
          <p key={each.to}>
            {count(each.count, "alert")} queued for the next message to {each.to}
          </p>
        ))}
      </header>
      <ProblemText error={error} />
      {troubles.map((trouble) => (
        <Trouble
          key={trouble.name}
          trouble={trouble}
          connection={stored.find(({ name }) => name === trouble.name)}
        />
      ))}
      <div className="alerts-columns">
        <section aria-label="Messages">
          <h2>Messages</h2>
          {items.length === 0 && <p className="empty">No messages have been sent yet.</p>}
          <ul>
            {items.map((message) => (
              <Message key={message.id} message={message} />
            ))}
          </ul>
          {next && limit < MOST && (
            <button
              type="button"
              className="button plain"
              onClick={() => setLimit(Math.min(MOST, 4 * limit))}
            >
              Older messages
            </button>
          )}
        </section>
        <div className="alerts-beside">
          <Channels names={names} stored={stored} unreached={troubles.map(({ name }) => name)} />
          <Rules
            rules={rules.data.items}
            own={own}
            channels={names.filter((name) => startedBy(name) === null)}
            onMore={workflows.more}
          />
          <Mutes mutes={mutes.data.items} />
        </div>
      </div>
    </main>
  )
}

/** Returns the channels that messages do not reach; undefined until that is known. */
function useTroubles(names: string[]): ChannelTrouble[] | undefined {
  const found = useReads<NotificationPage>(
    names.map((to) => address(["alerts", "notifications"], { to, limit: NEWEST })),
    CALM_MS,
  )
  if (found.some((each) => each === undefined)) return undefined
  return names.flatMap((name, index) => troubleOf(name, found[index]?.items ?? []) ?? [])
}

interface ChannelsProps {
  names: string[]
  stored: Connection[]
  /** Those above the list, which have their test there. */
  unreached: string[]
}

/** Where alerts can go, each with a test. */
function Channels({ names, stored, unreached }: ChannelsProps) {
  const [isAdding, setAdding] = useState(false)
  const mayChange = useMayAs("admin")
  return (
    <section aria-label="Connections">
      <header>
        <h2>Connections</h2>
        <button
          type="button"
          className="button"
          disabled={!mayChange}
          onClick={() => setAdding(true)}
        >
          Add a connection
        </button>
      </header>
      {names.length === 0 && (
        <p className="empty">
          Alerts go through a connection to a chat service, an email server, PagerDuty or a webhook.
        </p>
      )}
      <ul>
        {names.map((name) => {
          const connection = stored.find((each) => each.name === name)
          return (
            <li key={name} className="alerts-channel">
              <span>
                <b>{name}</b>
                <span className="quiet alerts-detail">
                  {connection
                    ? `${connection.kind}, ${connection.fields.to ?? connection.fields.url}`
                    : startedBy(name)
                      ? "starts this workflow"
                      : "connection not found"}
                </span>
              </span>
              <span className="buttons">
                {unreached.includes(name) ? (
                  <State state="FAILED" text="unreachable" />
                ) : (
                  startedBy(name) === null && <SendTest to={name} />
                )}
              </span>
            </li>
          )
        })}
      </ul>
      {isAdding && <ConnectionForm isForAlerts onClose={() => setAdding(false)} />}
    </section>
  )
}
