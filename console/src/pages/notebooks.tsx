import { useEffect } from "react"
import { address } from "../api/http"
import { LIVE_MS, useRead } from "../api/queries"
import { serverNow } from "../api/server_time"
import type { Service } from "../api/types"
import { tellWorkbench } from "../interpreters/cookies"
import { Interpreters } from "../interpreters/interpreters"
import { ActionButton } from "../parts/action_button"
import { ProblemText } from "../parts/problem_text"
import { useTitle } from "../parts/title"
import { conditionOf } from "../services/present"
import { State } from "../states/mark"
import "./notebooks.css"

/** The notebook server. It is a service of Grampus itself. */
const WORKBENCH = "grampus.workbench"

/** The way to JupyterLab, and the interpreters of notes. */
export function NotebooksPage() {
  useTitle("Notebooks")
  // By name, because the list of services has it only for admins.
  const service = useRead<Service>(address(["services", WORKBENCH]), { every: LIVE_MS })
  const isMissing = service.error?.status === 404
  const workbench = isMissing ? undefined : service.data
  const isKnown = service.isFetched && (isMissing || !service.error || workbench !== undefined)
  const url = workbench && workbench.ready > 0 ? workbench.url : null
  // For its link back. The port tells the clusters of one host apart.
  useEffect(() => {
    if (url) tellWorkbench(`grampus-console-${new URL(url).port}`, document.baseURI)
  }, [url])
  return (
    <main className="page" aria-busy={!service.isFetched}>
      <header className="notebooks-head">
        <div>
          <h1>Notebooks</h1>
          <p className="quiet">
            The Workbench is JupyterLab, with cells that run on the workers of this cluster.
          </p>
        </div>
        {isKnown && <OpenWorkbench workbench={workbench} url={url} />}
      </header>
      <ProblemText error={isMissing ? null : service.error} />
      {isKnown && <Interpreters url={url} />}
    </main>
  )
}

function OpenWorkbench({ workbench, url }: { workbench: Service | undefined; url: string | null }) {
  if (url) {
    return (
      <a className="button primary" href={`${url}lab`} target="_blank" rel="noopener noreferrer">
        Open the Workbench
      </a>
    )
  }
  const isAsleep = workbench && conditionOf(workbench, serverNow()) === "asleep"
  if (workbench && !workbench.stopped && !isAsleep) {
    return (
      <p className="notebooks-starting" role="status">
        <State state="RUNNING" text="The Workbench is starting" />
        <span className="quiet">{workbench.url ? workbench.note : workbench.url_problem}</span>
      </p>
    )
  }
  return (
    <div className="notebooks-starting">
      <ActionButton
        label={`${isAsleep ? "Wake" : "Start"} the Workbench`}
        path={address(["workbench"])}
      />
    </div>
  )
}
