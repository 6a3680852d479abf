import { useEffect, useState } from "react"
import { Route, Switch } from "wouter"
import { useMay } from "./api/me"
import { requireLogin, useLoginNeeded } from "./api/session"
import { ConnectionBar } from "./frame/connection_bar"
import { Header } from "./frame/header"
import { KeyHelp } from "./frame/key_help"
import { SectionPages } from "./frame/section_pages"
import { UnseenError } from "./frame/unseen_error"
import { arrival } from "./login/arrival"
import { InvitationForm } from "./login/invitation_form"
import { LoginForm } from "./login/login_form"
import { AccountPage } from "./pages/account"
import { AlertsPage } from "./pages/alerts"
import { AuditPage } from "./pages/audit"
import { CliLoginPage } from "./pages/cli_login"
import { ClusterPage } from "./pages/cluster"
import { ComparePage } from "./pages/compare"
import { DatasetsPage } from "./pages/datasets"
import { ExperimentPage } from "./pages/experiment"
import { ExperimentRunPage } from "./pages/experiment_run"
import { ExperimentsPage } from "./pages/experiments"
import { KeysPage } from "./pages/keys"
import { ModelPage } from "./pages/model"
import { ModelsPage } from "./pages/models"
import { NoteSchedulePage } from "./pages/note_schedule"
import { NotebooksPage } from "./pages/notebooks"
import { NowPage } from "./pages/now"
import { OpenServicePage } from "./pages/open_service"
import { ItemsPage, LatestReportPage, LogPage, NotebookPage } from "./pages/output"
import { ReportPage } from "./pages/report"
import { RunPage } from "./pages/run"
import { RunsPage } from "./pages/runs"
import { SchedulesPage } from "./pages/schedules"
import { SecretsPage } from "./pages/secrets"
import { ServicePage } from "./pages/service"
import { ServicesPage } from "./pages/services"
import { UserPage, UsersPage } from "./pages/users"
import { WorkersPage } from "./pages/workers"
import { WorkflowPage } from "./pages/workflow"
import { WorkflowsPage } from "./pages/workflows"
import { go } from "./routes/hash"

export function App() {
  const [isReady, setReady] = useState(!arrival.pending)
  const [error, setError] = useState<unknown>(null)
  const [invitation, setInvitation] = useState(arrival.invitation)
  const loginNeeded = useLoginNeeded()
  useEffect(() => {
    void arrival.pending?.then((refusal) => {
      setError(refusal)
      // A browser that is logged in needs no code, so that the link of a terminal works again.
      if (refusal && arrival.isFromProvider) requireLogin()
      setReady(true)
    })
  }, [])
  if (!isReady) return null
  if (invitation) {
    const leave = () => {
      go("/", { replace: true })
      setInvitation(undefined)
    }
    return <InvitationForm invitation={invitation} onLeave={leave} />
  }
  return loginNeeded ? <LoginForm error={error} /> : <Pages />
}

function Pages() {
  const isViewer = useMay("viewer")
  return (
    <>
      <KeyHelp />
      <UnseenError />
      <Header />
      <ConnectionBar />
      <SectionPages />
      <Switch>
        <Route path="/" component={isViewer ? NowPage : AccountPage} />
        <Route path="/runs" component={RunsPage} />
        <Route path="/runs/:run/:task/log">
          {({ run, task }) => <LogPage key={`${run}/${task}`} run={run} task={task} />}
        </Route>
        <Route path="/runs/:run/:task/report">
          {({ run, task }) => <NotebookPage key={`${run}/${task}`} run={run} task={task} />}
        </Route>
        <Route path="/runs/:run/:task/items">
          {({ run, task }) => <ItemsPage key={`${run}/${task}`} run={run} task={task} />}
        </Route>
        <Route path="/runs/:run/:task?">
          {({ run, task }) => <RunPage key={run} run={run} task={task} />}
        </Route>
        <Route path="/compare/:runs/:task?">
          {({ runs, task }) => <ComparePage runs={runs.split(",")} task={task} />}
        </Route>
        <Route path="/workflows" component={WorkflowsPage} />
        <Route path="/workflows/:name">
          {({ name }) => <WorkflowPage key={name} name={name} />}
        </Route>
        <Route path="/workflows/:name/report/:task">
          {({ name, task }) => <LatestReportPage name={name} task={task} />}
        </Route>
        <Route path="/schedules" component={SchedulesPage} />
        <Route path="/alerts" component={AlertsPage} />
        <Route path="/datasets/:name?">{({ name }) => <DatasetsPage name={name} />}</Route>
        <Route path="/notebooks" component={NotebooksPage} />
        <Route path="/notebooks/schedule" component={NoteSchedulePage} />
        <Route path="/reports/:name">{({ name }) => <ReportPage key={name} name={name} />}</Route>
        <Route path="/services" component={ServicesPage} />
        <Route path="/services/:name">{({ name }) => <ServicePage key={name} name={name} />}</Route>
        <Route path="/experiments" component={ExperimentsPage} />
        <Route path="/experiments/runs/:id">
          {({ id }) => <ExperimentRunPage key={id} id={id} />}
        </Route>
        <Route path="/experiments/of/:job">
          {({ job }) => <ExperimentPage key={job} job={job} />}
        </Route>
        <Route path="/experiments/:id">
          {({ id }) => <ExperimentPage key={id} experiment={id} />}
        </Route>
        <Route path="/models" component={ModelsPage} />
        <Route path="/models/:name">{({ name }) => <ModelPage key={name} name={name} />}</Route>
        <Route path="/workers" component={WorkersPage} />
        <Route path="/cluster" component={ClusterPage} />
        <Route path="/secrets" component={SecretsPage} />
        <Route path="/keys" component={KeysPage} />
        <Route path="/users" component={UsersPage} />
        <Route path="/users/:name">
          {({ name }) => <UserPage key={name} name={decodeURIComponent(name)} />}
        </Route>
        <Route path="/audit" component={AuditPage} />
        <Route path="/account" component={AccountPage} />
        <Route path="/open" component={OpenServicePage} />
        <Route path="/cli" component={CliLoginPage} />
        <Route>
          <main className="page">
            <h1>Page not found</h1>
            <p className="empty">
              <a className="text" href="#/">
                Go to Now
              </a>
            </p>
          </main>
        </Route>
      </Switch>
    </>
  )
}
