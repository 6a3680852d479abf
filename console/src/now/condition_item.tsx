import { Fragment } from "react"
import type { HealthCondition } from "../api/types"
import { splitCommands } from "../cluster/present"
import { Ago } from "../parts/live"
import { UserActionButton } from "../parts/user_action"
import { Mark } from "../states/mark"
import { capitalized, titleOf } from "./present_health"
import "./trouble_item.css"

/** A problem of the cluster, with its cause and remedy. */
export function ConditionItem({ condition }: { condition: HealthCondition }) {
  return (
    <article className="trouble-item">
      <Mark state={condition.severity === "error" ? "FAILED" : "ADVICE"} size={20} />
      <div className="trouble-item-text">
        <h2>
          <span>{titleOf(condition)}</span>
          <span className="trouble-item-when">
            <Ago time={condition.since} />
          </span>
        </h2>
        <p>{condition.cause}</p>
        <p>
          {splitCommands(capitalized(condition.remedy)).map((part, index) =>
            part.isCommand ? (
              <code key={index}>{part.text}</code>
            ) : (
              <Fragment key={index}>{part.text}</Fragment>
            ),
          )}
        </p>
      </div>
      {condition.action && (
        <div className="buttons">
          <UserActionButton action={condition.action} />
        </div>
      )}
    </article>
  )
}
