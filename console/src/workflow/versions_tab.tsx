import { useMemo, useState } from "react"
import { address } from "../api/http"
import { usePages } from "../api/pages"
import { CALM_MS, useRead } from "../api/queries"
import type { Diff, Version, Workflow } from "../api/types"
import { FileDiff } from "../code/diff"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { number } from "../parts/text"
import { go, href, workflowPath } from "../routes/hash"
import { type Change, compare, compareLines, type FieldChange } from "./changes"
import type { Definition } from "./definition"
import { Commit, subjectOf } from "./origin"
import { RollBack } from "./roll_back"
import "./versions_tab.css"

interface VersionsTabProps {
  name: string
  /** The version that new runs use; undefined for a deleted workflow. */
  current: number | undefined
  /** Number of the chosen version; null for the newest. */
  chosen: number | null
  /** The version to compare it with; null for the one before. */
  base: number | null
}

/** The versions of a workflow, and what changed in one of them. */
export function VersionsTab({ name, current, chosen, base }: VersionsTabProps) {
  const versions = usePages<Version>(address(["workflows", name, "versions"]), CALM_MS)
  const { items } = versions
  const shown = chosen ?? current ?? items?.[0]?.version
  const previous = items?.find(({ version, trial }) => !trial && version < (shown ?? 0))?.version
  const [isUnfolded, setUnfolded] = useState(false)
  // Of consecutive versions that only changed project files, the newest stands for all.
  const listed = items?.filter(
    ({ version, origin }, at) =>
      isUnfolded || version === shown || !(origin?.files_only && items[at - 1]?.origin?.files_only),
  )
  const folded = (items?.length ?? 0) - (listed?.length ?? 0)
  return (
    <div className="versions-tab">
      <div>
        <ProblemText error={versions.error} />
        {listed?.map(({ version, applied_at, trial, author, origin }) => (
          <a
            key={version}
            className="versions-tab-row"
            href={href(`${workflowPath(name)}?show=versions&version=${version}`)}
            aria-current={version === shown ? "true" : undefined}
          >
            <b>Version {number(version)}</b>
            <span className="quiet">
              {trial ? "not published" : version === current && "current"}
            </span>
            <span className="quiet right">
              <Ago time={applied_at} />
            </span>
            <span className="quiet cut-text versions-tab-subject">
              {subjectOf(origin) || (author && `by ${author}`)}
            </span>
          </a>
        ))}
        {folded > 0 && (
          <button type="button" className="button plain" onClick={() => setUnfolded(true)}>
            Show {number(folded)} more that only changed files
          </button>
        )}
        {versions.more && (
          <button type="button" className="button plain" onClick={versions.more}>
            Older versions
          </button>
        )}
      </div>
      {shown !== undefined && items && (
        <Changes
          key={shown}
          name={name}
          version={shown}
          current={current}
          author={items.find(({ version }) => version === shown)?.author}
          base={base ?? previous ?? (versions.more ? shown - 1 : 0)}
          versions={items.map(({ version }) => version)}
        />
      )}
    </div>
  )
}

/** The diffs of more files begin folded. */
const OPEN_FILES = 10

interface ChangesProps {
  name: string
  version: number
  current: number | undefined
  author: string | null | undefined
  /** 0 if there is no earlier version. */
  base: number
  versions: number[]
}

/** What differs in `version` from `base`. */
function Changes({ name, version, current, author, base, versions }: ChangesProps) {
  const path = (of: number) => address(["workflows", name], { version: of })
  const after = useRead<Workflow>(path(version), { every: false })
  const before = useRead<Workflow>(base > 0 ? path(base) : null, { every: false })
  const changes = useMemo(
    () =>
      before.data &&
      after.data &&
      compare(
        before.data.definition as unknown as Definition,
        after.data.definition as unknown as Definition,
      ),
    [before.data, after.data],
  )
  const diff = useRead<Diff>(
    address(["workflows", name, "diff"], { from: base || undefined, to: version }),
    { every: false },
  )
  const origin = after.data?.origin
  const isCodeShown = diff.data?.code === "shown"
  const choose = (value: string) =>
    go(`${workflowPath(name)}?show=versions&version=${version}&base=${value}`, { replace: true })
  return (
    <section aria-label={`Changes in version ${version}`}>
      <header className="versions-tab-head">
        <div>
          <h2>
            Version {number(version)}
            {subjectOf(origin) && `: ${subjectOf(origin)}`}
          </h2>
          <p className="workflow-facts quiet">
            <Commit origin={origin} />
            {origin?.author && <span>committed by {origin.author}</span>}
            {author && <span>published by {author}</span>}
            {origin?.file && <code>{origin.file}</code>}
          </p>
        </div>
        <a className="button" href={href(`${workflowPath(name)}?show=code&version=${version}`)}>
          View code
        </a>
        {after.data && !after.data.trial && current !== undefined && (
          <RollBack name={name} version={version} current={current} />
        )}
      </header>
      {base < 1 ? (
        <h3>This is the first version</h3>
      ) : (
        <h3>
          What changed from version{" "}
          <select
            className="field"
            aria-label="Compared with version"
            value={base}
            onChange={(event) => choose(event.target.value)}
          >
            {[...new Set([...versions, base])]
              .filter((each) => each !== version)
              .map((each) => (
                <option key={each}>{each}</option>
              ))}
          </select>{" "}
          to {number(version)}
        </h3>
      )}
      <ProblemText error={before.error ?? after.error ?? diff.error} />
      {changes?.length === 0 && diff.data && (
        <p className="empty">
          {diff.data.definition
            ? "Only the order of tasks or params changed."
            : "The definition is the same."}
        </p>
      )}
      {changes
        ?.map((change) => ({
          ...change,
          fields: change.fields.filter(({ field }) => field !== "bundle"),
        }))
        .filter(({ what, fields }) => what !== "workflow" || fields.length > 0)
        .map((change, index) => (
          <OneChange key={index} change={change} />
        ))}
      {diff.data && !isCodeShown && (
        <p className="empty">
          {diff.data.code === "deleted"
            ? "The source files of one of these versions have been deleted."
            : "You need the author role to see changes in source files."}
        </p>
      )}
      {diff.data?.files.map(({ path, change, diff, note }, index) => (
        <FileDiff
          key={`${base} ${path}`}
          path={path}
          diff={diff}
          note={note ? `${change}, ${note}` : change}
          isOpen={index < OPEN_FILES}
        />
      ))}
      {diff.data?.definition && (
        <FileDiff
          key={base}
          path="Definition"
          diff={diff.data.definition}
          note="as YAML"
          isOpen={base < 1}
        />
      )}
    </section>
  )
}

const MAX_NAMES = 12
const SIGNS = { added: "+", removed: "−", renamed: "→", changed: "~" } as const

function OneChange({ change }: { change: Change }) {
  const { kind, what, names, fields } = change
  const shown = names.slice(0, MAX_NAMES).join(", ")
  const left = names.length - MAX_NAMES
  return (
    <article className="versions-tab-change">
      <span className="mono" aria-hidden="true">
        {SIGNS[kind]}
      </span>
      <div>
        <h3>
          {what === "workflow" ? (
            "Workflow settings"
          ) : (
            <>
              <span className="quiet">
                {what}
                {names.length > 1 && "s"} {kind}:
              </span>{" "}
              {shown}
              {left > 0 && ` and ${number(left)} more`}
            </>
          )}
        </h3>
        {fields.map((field) => (
          <Field key={field.field} change={field} />
        ))}
      </div>
    </article>
  )
}

function Field({ change }: { change: FieldChange }) {
  const { field, before, after } = change
  return (
    <div className="versions-tab-field">
      <span className="quiet">{field}</span>
      <div>
        {compareLines(before, after).map(({ sign, text }, index) =>
          sign === "-" ? (
            <del key={index}>{text}</del>
          ) : sign === "+" ? (
            <ins key={index}>{text}</ins>
          ) : (
            <span key={index}>{text}</span>
          ),
        )}
      </div>
    </div>
  )
}
