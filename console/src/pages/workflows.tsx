import { memo } from "react"
import { address } from "../api/http"
import { usePages } from "../api/pages"
import { CALM_MS } from "../api/queries"
import type { FoundWorkflow, WorkflowSearch } from "../api/types"
import { markOf } from "../now/present"
import { useListKeys } from "../parts/list_keys"
import { Ago, Until } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { RunChart } from "../parts/run_chart"
import { useSettled } from "../parts/settled"
import { count } from "../parts/text"
import { useTitle } from "../parts/title"
import { go, href, useHashSearch, workflowPath } from "../routes/hash"
import { useMarkdown } from "../run/use_markdown"
import { longerPause } from "../schedules/pause_end"
import { Mark } from "../states/mark"
import { LabelSelect, Labels } from "../workflow/labels"
import "./workflows.css"

/** All published workflows. The server filters them, and the address holds the filters. */
export function WorkflowsPage() {
  useTitle("Workflows")
  const search = new URLSearchParams(useHashSearch())
  const [text, tag, owner] = [
    search.get("q") ?? "",
    search.get("tag") ?? "",
    search.get("owner") ?? "",
  ]
  function change(field: string, value: string) {
    const next = new URLSearchParams(search)
    if (value) next.set(field, value)
    else next.delete(field)
    go(`/workflows${next.size > 0 ? `?${next}` : ""}`, { replace: true })
  }
  const q = useSettled(text.trim())
  const query = { q: q || undefined, tag: tag || undefined, owner: owner || undefined }
  const workflows = usePages<FoundWorkflow, WorkflowSearch>(
    address(["workflows:search"], query),
    CALM_MS,
  )
  const { items, first } = workflows
  const list = useListKeys<HTMLDivElement>()
  return (
    <main className="page" aria-busy={!items && !workflows.error}>
      <header className="workflows-head">
        <h1>Workflows</h1>
        <p className="quiet" role="status">
          {first && count(first.names.length, "workflow")}
        </p>
        <LabelSelect
          what="Tag"
          counts={first?.tags}
          chosen={tag}
          onChange={(value) => change("tag", value)}
        />
        <LabelSelect
          what="Owner"
          counts={first?.owners}
          chosen={owner}
          onChange={(value) => change("owner", value)}
        />
        <input
          className="field"
          type="search"
          maxLength={200}
          aria-label="Filter workflows"
          placeholder="Filter by name, task or description"
          value={text}
          onChange={(event) => change("q", event.target.value)}
        />
      </header>
      <ProblemText error={workflows.error} />
      {items && items.length > 0 && (
        <div className="workflows-row workflows-titles" aria-hidden="true">
          <span />
          <span>Name</span>
          <span className="wide">Tags and owners</span>
          <span className="wide">Recent runs</span>
          <span className="wide">Schedule</span>
          <span className="wide right">Next run</span>
          <span className="right">Last run</span>
        </div>
      )}
      <div ref={list}>
        {items?.map((workflow) => (
          <Row key={workflow.name} workflow={workflow} />
        ))}
      </div>
      {items?.length === 0 && (
        <p className="empty">
          {q || tag || owner ? (
            "No workflows match these filters."
          ) : (
            <>
              No workflows yet. Publish one with <code>grampus workflow apply hello.py</code>.
            </>
          )}
        </p>
      )}
      {workflows.more && (
        <button type="button" className="button workflows-more" onClick={workflows.more}>
          Show more workflows
        </button>
      )}
    </main>
  )
}

const Row = memo(function Row({ workflow }: { workflow: FoundWorkflow }) {
  const { name, paused, description, tasks, schedules, history } = workflow
  const newest = history.find(({ trial }) => !trial)
  const task = tasks[0] && `?task=${encodeURIComponent(tasks[0])}`
  const end = longerPause(
    { isPaused: paused, until: workflow.paused_until },
    { isPaused: workflow.schedules_paused, until: workflow.schedules_paused_until },
  ).until
  const parser = useMarkdown(description)
  const plan = schedules.join("; ")
  return (
    <div className="workflows-row">
      <Mark state={markOf(paused, workflow.failing, history)} />
      <span className="workflows-name">
        <a href={href(workflowPath(name) + (task ?? ""))}>{name}</a>
        <span className="quiet cut-text">
          {workflow.outdated > 0 && (
            <b className="workflows-outdated">{count(workflow.outdated, "date")} outdated </b>
          )}
          {task
            ? `${tasks.length > 1 ? "Tasks" : "Task"}: ${tasks.join(", ")}`
            : (parser?.plainText(description) ?? description)}
        </span>
      </span>
      <span className="wide">
        <Labels tags={workflow.tags} owners={workflow.owners} />
      </span>
      <span className="wide">
        <RunChart runs={history} width={168} height={36} pitch={7} label={`Runs of ${name}`} />
      </span>
      <span className="wide quiet workflows-plan" title={plan}>
        {plan || "no schedule"}
      </span>
      <span className="wide quiet right">
        {end ? (
          <>
            resumes <Until time={end} />
          </>
        ) : workflow.schedules_paused ? (
          "paused"
        ) : (
          workflow.next && <Until time={workflow.next} />
        )}
      </span>
      <span className="quiet right">{newest ? <Ago time={newest.created} /> : "never run"}</span>
    </div>
  )
})
