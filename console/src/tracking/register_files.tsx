import { useState } from "react"
import { address, send } from "../api/http"
import { useMayAs } from "../api/me"
import type { components } from "../api/schema"
import type { TaskFiles } from "../api/types"
import type { Fields } from "../login/form_fields"
import { ModelNameField } from "../models/name_field"
import { FormDialog } from "../people/form_dialog"
import { href, lineagePath } from "../routes/hash"
import { findModels } from "./kept_models"

type Added = components["schemas"]["ModelVersionAdded"]

/** The server copies and reads the files before it answers. */
const TIMEOUT_MS = 900_000

/** A button that adds a version of a model from the files that a task has kept. */
export function RegisterFiles({ run, task, kept }: { run: string; task: string; kept: TaskFiles }) {
  const [isOpen, setOpen] = useState(false)
  const mayChange = useMayAs("author")
  const models = findModels(kept.items.map(({ name }) => name))
  if (models.length === 0) return null

  async function register(field: Fields) {
    const { model, version, created } = await send<Added>(
      address(["models", field("name").trim(), "versions"]),
      {
        body: { from_run: { run, task, attempt: kept.attempt, path: field("path").trim() } },
        timeoutMs: TIMEOUT_MS,
      },
    )
    return (
      <p>
        {created ? "Added" : "These files are already"}{" "}
        <a className="text" href={href(lineagePath(model, version))}>
          {model}@{version}
        </a>
        .
      </p>
    )
  }

  return (
    <div className="buttons files-register">
      <button type="button" className="button" disabled={!mayChange} onClick={() => setOpen(true)}>
        Register
      </button>
      <span className="quiet">Add a model version with this task's run, commit and metrics.</span>
      {isOpen && (
        <FormDialog
          title={`Register a model from ${task}`}
          action="Register"
          submit={register}
          onClose={() => setOpen(false)}
        >
          <ModelNameField suggested="" />
          <label>
            File or folder
            <input
              className="field"
              name="path"
              list="kept-models"
              defaultValue={models[0]}
              required
              autoComplete="off"
            />
          </label>
          <datalist id="kept-models">
            {models.map((path) => (
              <option key={path} value={path} />
            ))}
          </datalist>
        </FormDialog>
      )}
    </div>
  )
}
