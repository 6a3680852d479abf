import { useState } from "react"
import { address, send } from "../api/http"
import { useMayAs } from "../api/me"
import { refresh } from "../api/queries"
import type { Service } from "../api/types"
import { Confirm } from "../parts/dialog"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { revisionName } from "./present"
import "./update_steps.css"

interface UpdateStepsProps {
  service: Service
  update: NonNullable<Service["update"]>
}

/** The steps of an update: how many requests the next version gets, and the buttons that steer it. */
export function UpdateSteps({ service, update }: UpdateStepsProps) {
  const { name } = service
  const newest = revisionName(service.version, service.model)
  const { steps, step, share, since, paused } = update
  const [isRejecting, setRejecting] = useState(false)
  const mayChange = useMayAs("operator", service.name)
  const act = (action: string) =>
    send(address(["services", name, "update"]), { body: { action } }).finally(refresh)
  const steer = useChange({ mutationFn: act })
  const isDisabled = steer.isPending || !mayChange
  const button = (label: string, action: string) => (
    <button
      type="button"
      className="button"
      disabled={isDisabled}
      onClick={() => steer.mutate(action)}
    >
      {label}
    </button>
  )
  return (
    <div className="update-steps">
      <ol aria-label="Rollout steps">
        {steps.map((percent, place) => (
          <li
            key={percent}
            className={place < step - 1 ? "update-steps-done" : undefined}
            aria-current={place === step - 1 ? "step" : undefined}
          >
            {percent} %
          </li>
        ))}
      </ol>
      <p>
        {newest} gets {share} % of the requests{paused && ", and is paused"}, since{" "}
        <Ago time={since} />
      </p>
      <div className="buttons">
        {paused ? button("Resume", "resume") : button("Pause", "pause")}
        {button("Finish", "finish")}
        <button
          type="button"
          className="button danger"
          disabled={isDisabled}
          onClick={() => setRejecting(true)}
        >
          Reject
        </button>
      </div>
      <ProblemText error={steer.error} />
      {isRejecting && (
        <Confirm
          title={`Reject ${newest}?`}
          action="Reject"
          onClose={() => setRejecting(false)}
          onConfirm={() => act("reject")}
        >
          <p>{revisionName(service.live, service.live_model)} receives all requests again.</p>
        </Confirm>
      )}
    </div>
  )
}
