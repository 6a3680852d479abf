import { useState } from "react"
import { address, read, send } from "../api/http"
import { useMayAs } from "../api/me"
import { ModelNameField } from "../models/name_field"
import { PromoteButton } from "../models/promote"
import { FormDialog } from "../people/form_dialog"
import { href, lineagePath } from "../routes/hash"
import type { Link, LoggedRun } from "./present"
import { TIMEOUT_MS } from "./read"

/** The versions that came from a run, and its models that you can still register. */
export function RunModels({ run }: { run: LoggedRun }) {
  const isRegistered = ({ id, name, location }: LoggedRun["models"][number]) =>
    run.versions.some(({ source }) =>
      [`models:/${id}`, `runs:/${run.row.id}/${name}`, location].includes(source),
    )
  const unregistered = run.models.filter((model) => !isRegistered(model))
  if (run.versions.length + unregistered.length === 0) return null
  return (
    <section aria-label="Models">
      <h2>Models</h2>
      <ul className="logged-models">
        {run.versions.map(({ model, version, aliases }) => (
          <li key={`${model}@${version}`}>
            <span>
              <a href={href(lineagePath(model, version))}>
                {model}@{version}
              </a>{" "}
              <b>{aliases.join(", ")}</b>
            </span>
            <PromoteButton model={model} version={version} />
          </li>
        ))}
        {unregistered.map((model) => (
          <li key={model.id}>
            <span>
              {model.name} <span className="quiet">is not registered</span>
            </span>
            <RegisterButton run={run} model={model} />
          </li>
        ))}
      </ul>
    </section>
  )
}

async function register(name: string, run: string, model: string): Promise<null> {
  const ask = (kind: string, body: object) =>
    send(address(["mlflow", "api", "2.0", "mlflow", kind, "create"]), {
      body: { name, ...body },
      timeoutMs: TIMEOUT_MS,
    })
  await ask("registered-models", {}).catch((error) =>
    // That is no obstacle if the model exists.
    read(address(["mlflow", "api", "2.0", "mlflow", "registered-models", "get"], { name })).catch(
      () => Promise.reject(error),
    ),
  )
  await ask("model-versions", { source: `models:/${model}`, run_id: run, model_id: model })
  return null
}

function RegisterButton({ run, model }: { run: LoggedRun; model: Link }) {
  const [isOpen, setOpen] = useState(false)
  const mayChange = useMayAs("author", run.experiment.name)
  const suggested = run.experiment.name.replace(/[^\w-]+/g, "_").replace(/^[_-]+|_+$/g, "")
  return (
    <>
      <button
        type="button"
        className="button"
        aria-label={`Register ${model.name}`}
        disabled={!mayChange}
        onClick={() => setOpen(true)}
      >
        Register
      </button>
      {isOpen && (
        <FormDialog
          title={`Register ${model.name}`}
          action="Register"
          submit={(field) => register(field("name").trim(), run.row.id, model.id)}
          onClose={() => setOpen(false)}
        >
          <ModelNameField suggested={suggested} />
        </FormDialog>
      )}
    </>
  )
}
