import { useState } from "react"
import { address, send } from "../api/http"
import { useMayAs } from "../api/me"
import { refresh } from "../api/queries"
import type { ModelDetail } from "../api/types"
import { Dialog } from "../parts/dialog"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { RollBackAlias } from "./roll_back_alias"
import "./aliases.css"

/** The aliases of a model. */
export function Aliases({ model }: { model: ModelDetail }) {
  const { aliases, name } = model
  return (
    <section aria-label="Aliases">
      <h2>Aliases</h2>
      <ul className="aliases">
        {aliases.map((each) => (
          <li key={each.alias}>
            <b>{each.alias}</b>
            <span>
              <span className={each.rejected ? "aliases-rejected" : undefined}>
                {name}@{each.version}
                {each.rejected && " rejected"}
              </span>
              <span className="quiet">
                {", "}
                {each.rolled_back ? "rolled back" : "moved"} <Ago time={each.changed} /> by{" "}
                {each.author}
              </span>
            </span>
            <span>
              <RollBackAlias name={`${name}@${each.alias}`} plain />
            </span>
            <Change model={model} alias={each} />
          </li>
        ))}
      </ul>
      {aliases.length === 0 && (
        <p className="empty">No aliases yet. To add one, click Promote beside a version.</p>
      )}
    </section>
  )
}

interface ChangeProps {
  model: ModelDetail
  alias: ModelDetail["aliases"][number]
}

/** Lets an alias name another version. Services that follow it begin an update. */
function Change({ model, alias: { alias, version } }: ChangeProps) {
  const [wanted, setWanted] = useState<number | null>(null)
  const mayChange = useMayAs("author", model.name)
  const change = useChange({
    mutationFn: (to: number) =>
      // Somebody else may have changed it since this page was read.
      send(address(["models", model.name, "aliases", alias]), {
        method: "PUT",
        body: { version: to, if_version: version },
      }),
    onSuccess: () => setWanted(null),
    onSettled: () => refresh(),
  })
  const others = model.versions.filter((each) => each.version !== version)
  const followers = model.services.filter((each) => each.alias === alias).map(({ name }) => name)
  return (
    <>
      <button
        type="button"
        className="button plain"
        aria-label={`Change ${alias}`}
        disabled={!mayChange || others.length === 0}
        onClick={() => {
          change.reset()
          setWanted(others[0]?.version ?? null)
        }}
      >
        Change
      </button>
      {wanted !== null && (
        <Dialog title={`Point ${alias} to which version?`} onClose={() => setWanted(null)}>
          <form
            onSubmit={(event) => {
              event.preventDefault()
              change.mutate(wanted)
            }}
          >
            <select
              className="field"
              aria-label="Version"
              value={wanted}
              onChange={(event) => setWanted(Number(event.target.value))}
            >
              {others.map((each) => (
                <option key={each.version} value={each.version}>
                  {model.name}@{each.version}
                </option>
              ))}
            </select>
            {followers.length > 0 && (
              <p>
                This starts an update of {followers.join(", ")}. To skip the gradual rollout, use
                Roll back.
              </p>
            )}
            <ProblemText error={change.error} />
            <div className="buttons dialog-buttons">
              <button type="button" className="button" onClick={() => setWanted(null)}>
                Keep {model.name}@{version}
              </button>
              <button type="submit" className="button primary" disabled={change.isPending}>
                Change alias
              </button>
            </div>
          </form>
        </Dialog>
      )}
    </>
  )
}
