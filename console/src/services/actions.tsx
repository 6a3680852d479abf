import { useState } from "react"
import { address, send } from "../api/http"
import { useMayAs } from "../api/me"
import { refresh, useRead } from "../api/queries"
import type { Service, ServiceDetail } from "../api/types"
import { RollBackAlias } from "../models/roll_back_alias"
import { ActionButton } from "../parts/action_button"
import { Confirm, Dialog } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { go } from "../routes/hash"

/** The buttons that change a service. They ask first where users would notice it. */
export function ServiceActions({ service }: { service: Service }) {
  const { name, stopped } = service
  const path = (action: string) => address(["services", name, action])
  return (
    <>
      {!service.scaling && <Scale service={service} />}
      <ActionButton
        needs={["operator", name]}
        label={stopped ? "Start" : "Restart"}
        name={name}
        path={path("restart")}
        {...(!stopped && {
          confirm: {
            title: `Restart ${name}?`,
            text: "Replicas are replaced one at a time. Anything they hold in memory is lost.",
            action: "Restart",
          },
        })}
      />
      {!service.rejected && <RollBack service={service} />}
      {!stopped && (
        <ActionButton
          needs={["operator", name]}
          label="Stop"
          name={name}
          path={path("stop")}
          confirm={{
            title: `Stop ${name}?`,
            text: "All replicas stop, and the service is unavailable until you start it again.",
            action: "Stop",
          }}
        />
      )}
      <ActionButton
        needs={["author", name]}
        label="Delete"
        name={name}
        path={address(["services", name])}
        method="DELETE"
        onDone={() => go("/services")}
        confirm={{
          title: `Delete ${name}?`,
          text: "All replicas stop, and the definition is deleted with all of its revisions.",
          action: `Delete ${name}`,
        }}
      />
    </>
  )
}

/** Returns to the last good revision, if there is one. */
export function RollBack({ service: { name, version } }: { service: Service }) {
  const { data } = useRead<ServiceDetail>(address(["services", name]))
  if (!data || version < 2 || data.rollback?.problem) return null
  const plan = data.rollback
  const after = plan?.alias
    ? `${plan.alias} is rolled back too, including for batch jobs.`
    : "Applying the same file again does not undo this."
  return (
    <ActionButton
      needs={["operator", name]}
      label="Roll back"
      name={name}
      path={address(["services", name, "rollback"])}
      confirm={{
        title: `Roll back ${name}?`,
        text: plan
          ? `${plan.change}, immediately and without a gradual rollout. ${after}`
          : `The revision before ${version} is applied again.`,
        action: "Roll back",
      }}
    />
  )
}

/** The ways out of a rejection: give the version up, or try it again. */
export function AfterRejection({ service }: { service: Service }) {
  const { name, alias, alias_rejected, rejected, actions } = service
  if (!actions.includes("retry")) return null
  return (
    <>
      {alias_rejected ? <RollBackAlias name={alias} /> : <RollBack service={service} />}
      <ActionButton
        needs={["operator", name]}
        label="Retry update"
        name={name}
        path={address(["services", name, "update"])}
        body={{ action: "retry" }}
        confirm={{
          title: `Retry the update of ${name}?`,
          text: `The revision that was ${rejected ? "rejected" : "rolled back"} receives requests again.`,
          action: "Retry",
        }}
      />
      {actions.includes("finish") && <ServeAnyway service={service} />}
    </>
  )
}

function ServeAnyway({ service: { name, model } }: { service: Service }) {
  const [isAsking, setAsking] = useState(false)
  const mayChange = useMayAs("operator", name)
  const finish = () =>
    send<Service>(address(["services", name, "update"]), { body: { action: "finish" } })
  async function serve() {
    try {
      // If the live revision is on probation, the first request only ends that.
      if ((await finish()).actions.includes("finish")) await finish()
    } finally {
      await refresh()
    }
  }
  return (
    <>
      <button
        type="button"
        className="button"
        aria-label={`Serve anyway ${name}`}
        disabled={!mayChange}
        onClick={() => setAsking(true)}
      >
        Serve anyway
      </button>
      {isAsking && (
        <Confirm
          title={`Serve ${model}?`}
          action="Serve"
          onClose={() => setAsking(false)}
          onConfirm={serve}
        >
          <p>It receives all requests, without further checks.</p>
        </Confirm>
      )}
    </>
  )
}

const MAX_REPLICAS = 100

function Scale({ service: { name, replicas } }: { service: Service }) {
  const [wanted, setWanted] = useState<string | null>(null)
  const mayChange = useMayAs("operator", name)
  const scale = useChange({
    mutationFn: (count: number) =>
      send(address(["services", name, "scale"]), { body: { replicas: count } }),
    onSuccess: () => setWanted(null),
    onSettled: () => refresh(),
  })
  return (
    <>
      <button
        type="button"
        className="button"
        aria-label={`Scale ${name}`}
        disabled={!mayChange}
        onClick={() => {
          scale.reset()
          setWanted(String(replicas))
        }}
      >
        Scale
      </button>
      {wanted !== null && (
        <Dialog title={`How many replicas of ${name}?`} onClose={() => setWanted(null)}>
          <form
            onSubmit={(event) => {
              event.preventDefault()
              scale.mutate(Number(wanted))
            }}
          >
            <input
              className="field"
              type="number"
              min={0}
              max={MAX_REPLICAS}
              required
              aria-label="Replicas"
              value={wanted}
              onChange={(event) => setWanted(event.target.value)}
            />
            <ProblemText error={scale.error} />
            <div className="buttons dialog-buttons">
              <button type="button" className="button" onClick={() => setWanted(null)}>
                Keep {replicas}
              </button>
              <button type="submit" className="button primary" disabled={scale.isPending}>
                Scale
              </button>
            </div>
          </form>
        </Dialog>
      )}
    </>
  )
}
