import { address } from "../api/http"
import { useRead } from "../api/queries"
import type { ModelDetail, ModelVersionDetail } from "../api/types"
import { LineagePicture } from "../lineage/lineage"
import { Aliases } from "../models/aliases"
import { Guesses } from "../models/guesses"
import { describeTensors } from "../models/present"
import { Serving } from "../models/serving"
import { Versions } from "../models/versions"
import { ActionButton } from "../parts/action_button"
import { ProblemText } from "../parts/problem_text"
import { useTitle } from "../parts/title"
import { WithCode } from "../parts/with_code"
import { go, href } from "../routes/hash"
import "./model.css"

/** One model: which version each alias names, what it takes, and how good its versions are. */
export function ModelPage({ name }: { name: string }) {
  useTitle(name)
  const { data: model, error } = useRead<ModelDetail>(address(["models", name], { limit: 100 }))
  if (!model || error?.status === 404) {
    return (
      <main className="page" aria-busy={!error}>
        <ProblemText error={error} />
        {error?.status === 404 && (
          <p className="empty">
            <a className="text" href={href("/models")}>
              Show all models
            </a>
          </p>
        )}
      </main>
    )
  }
  return (
    <main className="page">
      <header className="model-head">
        <h1>{name}</h1>
        <ActionButton
          needs={["author", name]}
          label="Delete"
          name={name}
          path={address(["models", name])}
          method="DELETE"
          onDone={() => go("/models")}
          confirm={{
            title: `Delete ${name}?`,
            text: "This deletes all of its versions and aliases. You can't delete a model while a service or a run is using it.",
            action: `Delete ${name}`,
          }}
        />
      </header>
      <ProblemText error={error} />
      {model.aliases.map(
        ({ alias, version, rejected }) =>
          rejected && (
            <p key={alias} className="alert model-alert">
              <b>
                {name}@{alias} is version {version}, but {rejected}.
              </b>{" "}
              Batch jobs cannot use {name}@{alias} until you roll it back or change it.
            </p>
          ),
      )}
      <Guesses model={model} />
      <div className="model-columns">
        <Aliases model={model} />
        <Signature model={name} version={model.newest.version} />
      </div>
      <Versions model={model} />
      <LineagePicture model={model} />
      <Serving model={model} />
    </main>
  )
}

/** What the newest version takes and returns, and how it scores. */
function Signature({ model, version }: { model: string; version: number }) {
  const path = address(["models", model, "versions", String(version)])
  const { data } = useRead<ModelVersionDetail>(path)
  if (!data) return null
  const tensors = describeTensors(data.manifest, "inputs")
  const inputs = tensors.length > 0 ? tensors : data.columns
  const outputs = describeTensors(data.manifest, "outputs")
  const lines = (data.manifest.requires as string[] | undefined) ?? []
  // That line is a mark for workers, which the user has not written.
  const requires = lines.filter((each) => each !== "--keep-order")
  return (
    <section aria-label="Signature">
      <h2>
        Newest version: {model}@{version}
      </h2>
      <dl className="model-signature">
        <dt>Inputs</dt>
        <dd>{inputs.length > 0 ? inputs.map(line) : "not specified"}</dd>
        {outputs.length > 0 && <dt>Outputs</dt>}
        {outputs.length > 0 && <dd>{outputs.map(line)}</dd>}
        {data.holdout && <dt>Holdout</dt>}
        {data.holdout && (
          <dd>
            <span>
              <WithCode text={data.holdout} />
            </span>
          </dd>
        )}
        <dt>Requires</dt>
        <dd>{requires.length > 0 ? requires.map(line) : "none (uses the worker's packages)"}</dd>
      </dl>
    </section>
  )
}

const line = (text: string) => <code key={text}>{text}</code>
