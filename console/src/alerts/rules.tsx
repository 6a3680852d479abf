import { useState } from "react"
import { address, send } from "../api/http"
import { useMayAs } from "../api/me"
import { refresh, useRead } from "../api/queries"
import type { AlertRule, WorkflowSearch } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { Dialog, DialogButtons } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { href, workflowPath } from "../routes/hash"
import { LabelSelect } from "../workflow/labels"
import { EVENTS, type OwnRule } from "./present"

interface RulesProps {
  rules: AlertRule[]
  own: OwnRule[]
  /** Names of the connections that can get alerts. */
  channels: string[]
  /** Reads the definitions of more workflows; undefined if all are known. */
  onMore: (() => void) | undefined
}

/** Who is told what: the rules of the cluster, then those that workflows have themselves. */
export function Rules({ rules, own, channels, onMore }: RulesProps) {
  const [isAdding, setAdding] = useState(false)
  const mayChange = useMayAs("admin")
  return (
    <section aria-label="Rules">
      <header>
        <h2>Notification rules</h2>
        <button
          type="button"
          className="button"
          disabled={!mayChange || channels.length === 0}
          onClick={() => setAdding(true)}
        >
          Add a rule
        </button>
      </header>
      {rules.length + own.length === 0 && <p className="empty">No rules yet.</p>}
      <ul>
        {rules.map(({ id, on, to, workflows, tags, owners, author }) => (
          <li key={id}>
            <span>
              <b>{on.join(", ")}</b> to <b>{to}</b>
              <span className="quiet alerts-detail">
                {workflows === "*" ? "all workflows" : workflows}
                {tags?.length > 0 && ` tagged ${tags.join(" and ")}`}
                {owners?.length > 0 && ` owned by ${owners.join(", ")}`}, added by {author}
              </span>
            </span>
            <ActionButton
              needs={["admin"]}
              label="Remove"
              name={`the rule ${on.join(", ")} to ${to}`}
              path={address(["alerts", "rules", id])}
              method="DELETE"
              plain
              confirm={{
                title: "Remove this rule?",
                text: `${to} will stop being notified of: ${on.join(", ")}.`,
                action: "Remove",
              }}
            />
          </li>
        ))}
        {own.map(({ workflow, on, to }, index) => (
          <li key={`${workflow} ${index}`}>
            <span>
              <b>{on.join(", ")}</b> to <b>{to}</b>
              <span className="quiet alerts-detail">
                <a className="text" href={href(workflowPath(workflow))}>
                  {workflow}
                </a>
                , set in its definition
              </span>
            </span>
          </li>
        ))}
      </ul>
      {onMore && (
        <button type="button" className="button plain" onClick={onMore}>
          Load more workflows
        </button>
      )}
      {isAdding && <AddRule channels={channels} onClose={() => setAdding(false)} />}
    </section>
  )
}

const FIRST_CHOICE = ["failed", "recovered"]

function AddRule({ channels, onClose }: { channels: string[]; onClose: () => void }) {
  const [on, setOn] = useState(FIRST_CHOICE)
  const [to, setTo] = useState(channels[0] ?? "")
  const [workflows, setWorkflows] = useState("*")
  const [tag, setTag] = useState("")
  const [owner, setOwner] = useState("")
  const { data: all } = useRead<WorkflowSearch>(address(["workflows:search"], { limit: 0 }), {
    every: false,
  })
  const labels = { ...(tag && { tags: [tag] }), ...(owner && { owners: [owner] }) }
  const add = useChange({
    mutationFn: () =>
      send(address(["alerts", "rules"]), { body: { on, to, workflows, ...labels } }),
    onSuccess: onClose,
    onSettled: () => refresh("alerts"),
  })
  return (
    <Dialog title="Add a rule" onClose={onClose}>
      <form
        className="put-form"
        onSubmit={(event) => {
          event.preventDefault()
          add.mutate()
        }}
      >
        <fieldset>
          <legend>Notify on</legend>
          {EVENTS.map(([event, meaning]) => (
            <label key={event} className="put-form-choice">
              <input
                type="checkbox"
                checked={on.includes(event)}
                onChange={({ target }) =>
                  setOn(target.checked ? [...on, event] : on.filter((each) => each !== event))
                }
              />
              {event} <span className="quiet">{meaning}</span>
            </label>
          ))}
        </fieldset>
        <label>
          To
          <select className="field" value={to} onChange={({ target }) => setTo(target.value)}>
            {channels.map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <label>
          For workflows
          <input
            className="field"
            required
            value={workflows}
            onChange={({ target }) => setWorkflows(target.value)}
          />
          <span className="quiet">a name, a prefix such as etl_*, or * for all</span>
        </label>
        <div className="buttons">
          <LabelSelect what="Tag" counts={all?.tags} chosen={tag} onChange={setTag} />
          <LabelSelect what="Owner" counts={all?.owners} chosen={owner} onChange={setOwner} />
        </div>
        <ProblemText error={add.error} />
        <DialogButtons
          action="Add rule"
          disabled={add.isPending || on.length === 0}
          onClose={onClose}
        />
      </form>
    </Dialog>
  )
}
