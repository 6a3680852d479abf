import { memo, useEffect, useRef, useState } from "react"
import { address } from "../api/http"
import type { LiveAttempt, Replica, Worker, WorkerAttempts } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { Ago, Took } from "../parts/live"
import { bytes, count } from "../parts/text"
import { href, runPath } from "../routes/hash"
import { replicaLook } from "../services/present"
import { Mark } from "../states/mark"
import { Resources } from "./gpus"
import { conditionOf, describeIsolation, MARKS } from "./present"
import "./worker_row.css"

/** Attempts that are listed at first. */
const FEW = 6
/** A worker with more slots than this has a bar in place of boxes. */
const MAX_BOXES = 32

interface WorkerRowProps {
  worker: Worker
  running: WorkerAttempts | undefined
  /** The replicas of all services, by run. */
  replicas: Map<string, Replica>
  /** True if the address names this worker. */
  isChosen: boolean
  /** False on a lone node, whose own worker cannot leave it. */
  canRemove: boolean
}

/** Slots, load and attempts of one worker, with the buttons that change it. */
export const WorkerRow = memo(function WorkerRow(props: WorkerRowProps) {
  const { worker, running, replicas, isChosen, canRemove } = props
  const { name, group, draining, cpu, memory } = worker
  const condition = conditionOf(worker)
  const row = useRef<HTMLLIElement>(null)
  useEffect(() => {
    if (isChosen) row.current?.scrollIntoView({ block: "center" })
  }, [isChosen])
  return (
    <li ref={row} className={isChosen ? "worker-row worker-chosen" : "worker-row"}>
      <div className="worker-name">
        <Mark state={MARKS[condition]} silent />
        <h2 className="cut-text" title={name}>
          {name}
        </h2>
        <p className="quiet">
          {condition}, group {group}
        </p>
      </div>
      <div className="worker-work">
        <Slots slots={worker.slots} busy={worker.busy} />
        {worker.endpoints > 0 && (
          <p className="quiet">
            {count(worker.endpoints, "replica or kernel", "replicas and kernels")}
          </p>
        )}
        <Troubles worker={worker} />
        <Isolation worker={worker} />
        {worker.resources && <Resources resources={worker.resources} />}
        <Attempts running={running} replicas={replicas} />
      </div>
      <p className="worker-load quiet">
        {cpu !== null && <span>{cpu} % CPU</span>}
        {memory !== null && <span>{bytes(memory)} free</span>}
      </p>
      <div className="buttons worker-buttons">
        <ActionButton
          needs={["admin"]}
          label={draining ? "Undrain" : "Drain"}
          name={name}
          path={address(["workers", name, draining ? "undrain" : "drain"])}
        />
        {canRemove && <RemoveWorker name={name} />}
      </div>
    </li>
  )
})

/** Removes a worker, after it has asked. */
export function RemoveWorker({ name }: { name: string }) {
  return (
    <ActionButton
      needs={["admin"]}
      label="Remove"
      name={name}
      plain
      path={address(["workers", name])}
      method="DELETE"
      confirm={{
        title: `Remove worker ${name}?`,
        text: "Its running tasks are lost, and start again on other workers. It needs a new join token to return. To let its tasks finish first, drain it.",
        action: `Remove ${name}`,
      }}
    />
  )
}

export function Slots({ slots, busy }: { slots: number; busy: number }) {
  return (
    <div className="worker-slots">
      {slots > MAX_BOXES ? (
        <span className="worker-bar fill-wait" aria-hidden="true">
          <i className="fill-run" style={{ width: `${(100 * busy) / slots}%` }} />
        </span>
      ) : (
        <span className="worker-boxes" aria-hidden="true">
          {Array.from({ length: slots }, (_, index) => (
            <i key={index} className={index < busy ? "fill-run" : "worker-free"} />
          ))}
        </span>
      )}
      <span className="number">
        {busy} of {slots} busy
      </span>
    </div>
  )
}

function Isolation({ worker }: { worker: Worker }) {
  const { isolation, isolation_gap: gap, isolation_on: isOn } = worker
  if (!isolation) return null
  const title = describeIsolation(worker)
  if (!isOn || !gap) return <p className="quiet">{title}</p>
  return (
    <details className="quiet">
      <summary>{title}</summary>
      It isn't full, because {gap}.
    </details>
  )
}

/** What is wrong with the worker, and what follows from it. */
function Troubles({ worker }: { worker: Worker }) {
  const { trouble, stuck, connected, busy } = worker
  return (
    <>
      {trouble && <p className="alert">It can't start tasks and keeps retrying: {trouble}</p>}
      {stuck > 0 && (
        <p className="alert">
          The processes in {count(stuck, "slot")} cannot be killed, and keep their slots.
        </p>
      )}
      {worker.state === "LIVE" && !connected && (
        <p className="worker-silent">
          {worker.silent_since ? (
            <>
              It last responded <Ago time={worker.silent_since} />.
            </>
          ) : (
            "It isn't responding."
          )}
          {busy > 0 && " Its tasks start on other workers when their leases expire."}
        </p>
      )}
    </>
  )
}

function Attempts({ running, replicas }: Pick<WorkerRowProps, "running" | "replicas">) {
  const { attempts = [], count: all = 0 } = running ?? {}
  const [isLong, setLong] = useState(false)
  const shown = isLong ? attempts : attempts.slice(0, FEW)
  const hidden = all - shown.length
  const cells = shown.length + (hidden > 0 ? 1 : 0)
  // The list does not get shorter, so that the workers below it stay where they are.
  const [most, setMost] = useState(0)
  if (cells > most) setMost(cells)
  if (most === 0) return null
  return (
    <ul className="worker-attempts">
      {shown.map((attempt, index) => (
        <li key={index}>
          <Attempt attempt={attempt} replica={replicas.get(attempt.run)} />
        </li>
      ))}
      {hidden > 0 && (
        <li>
          {shown.length === attempts.length ? (
            <span className="quiet">and {hidden} more</span>
          ) : (
            <button type="button" className="button plain" onClick={() => setLong(true)}>
              and {hidden} more
            </button>
          )}
        </li>
      )}
      {Array.from({ length: most - cells }, (_, index) => (
        <li key={`free-${index}`} aria-hidden="true" />
      ))}
    </ul>
  )
}

interface AttemptProps {
  attempt: LiveAttempt
  replica: Replica | undefined
}

const Attempt = memo(function Attempt({ attempt, replica }: AttemptProps) {
  const look = replica && replicaLook(replica)
  const { run, workflow, task, state, started } = attempt
  return (
    <a href={href(runPath(run, task))} title={`${workflow} ${run}, attempt ${attempt.attempt}`}>
      <Mark state={look?.state ?? state} silent={Boolean(look)} />
      <span className="cut-text">
        <b>{look ? workflow : task}</b>{" "}
        <span className="quiet">{look ? `replica, ${look.text}` : workflow}</span>
      </span>
      <Took started={started} ended={null} />
    </a>
  )
})
