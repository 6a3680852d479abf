"""Answers what Airflow's task runner asks of its supervisor, inside the task's own process."""

from __future__ import annotations

import copy
import json
from collections.abc import Callable, Iterator
from datetime import datetime
from typing import Any, NoReturn

from airflow import settings as airflow_settings
from airflow.sdk._shared.secrets_masker import should_hide_value_for_key
from airflow.sdk.api.datamodels import _generated as models
from airflow.sdk.exceptions import AirflowRuntimeError, ErrorType
from airflow.sdk.execution_time import comms, task_runner

from grampus.clock import SystemClock
from grampus.domain.airflow.dates import to_datetime, to_ms
from grampus.domain.airflow.facts import Settings, name_of
from grampus.tasks.airflow.asset_requests import answer_about_assets, consumed_model, published_by
from grampus.tasks.airflow.engine.assets import Assets
from grampus.tasks.airflow.engine.attempt import Attempt
from grampus.tasks.airflow.engine.rendered_fields import record_fields
from grampus.tasks.airflow.other_runs import DagRun, Runs
from grampus.tasks.airflow.prior_xcoms import prior_runs
from grampus.tasks.failure import TaskFailure, one_line

#: Requests that say how the task has ended.
ENDS = ("SucceedTask", "TaskState", "RetryTask", "RescheduleTask", "DeferTask")
#: Requests that only serve Airflow's web pages, or that the task's `timeout` covers.
IGNORED = ("SetRenderedMapIndex", "SetExecutionTimeout")
#: Parts of the names of refused requests, and the feature that sends them.
REFUSED = {
    "StateStore": "Airflow's state store",
    "Alias": "reading asset aliases",
    "HITL": "operators that ask a person",
    "AwaitInputTask": "operators that ask a person",
    "GetDag": "reading a DAG's record",
    "GetPreviousTI": "get_previous_ti()",
    "GetTaskBreadcrumbs": "Sentry's breadcrumbs",
    "GetVariableKeys": "listing variables",
    "ResendLoggingFD": "run_as_user",
}


def make(kind: Any, **values: Any) -> Any:
    """Builds one of Airflow's models. Required fields that Grampus has no value for are None."""
    required = {name: None for name, field in kind.model_fields.items() if field.is_required()}
    return kind.model_construct(**required | values)


def run_type(name: str) -> Any:
    """Before Airflow had the type `operator_triggered`, such runs were manual."""
    if name == "operator_triggered" and not hasattr(models.DagRunType, "OPERATOR_TRIGGERED"):
        name = "manual"
    return models.DagRunType(name)


def run_model(run: DagRun, kind: Any = models.DagRun) -> Any:
    return make(
        kind,
        **run.dates._asdict() | {"run_type": run_type(run.dates.run_type)},
        dag_id=run.dag,
        state=models.DagRunState(run.state),
        start_date=to_datetime(run.started) if run.started else None,
        end_date=to_datetime(run.ended) if run.ended else None,
        conf=run.conf,
        clear_number=run.clear_number,
        consumed_asset_events=list(map(consumed_model, run.events)),
    )


class Supervisor:
    def __init__(self, attempt: Attempt, settings: Settings) -> None:
        self.attempt = attempt
        self.settings = settings
        self.cluster = attempt.cluster
        self.runs = Runs(attempt, settings)
        self.assets = Assets(attempt, settings)
        self.runs.own = self._with_events(self.runs.own)
        self.xcom: dict[str, Any] = {}
        self.lengths: dict[str, int] = {}
        self.skips: list[str] = []
        #: The latest request of ENDS.
        self.end: Any = None
        #: When a rescheduled sensor first checked.
        self.first_look: datetime | None = None
        #: Why a request got no answer. Airflow often catches the exception and uses a default.
        self.refusal = ""
        self.missing_variables: list[str] = []
        #: The tasks that have ended, so that their XComs need to be fetched only once.
        self.upstream: set[str] = set()
        self._fetched: dict[str, dict[int, dict[str, Any]]] = {}

    def install(self) -> None:
        def open_session(*args: object, **options: object) -> NoReturn:
            self._refuse("access to Airflow's database")

        task_runner.SUPERVISOR_COMMS = self
        for name in ("Session", "NonScopedSession", "AsyncSession"):
            setattr(airflow_settings, name, open_session)
        airflow_settings.engine = None

    def send(self, msg: Any) -> Any:
        name = type(msg).__name__
        if name in ENDS:
            self.end = msg
            if name == "SucceedTask" and self.assets.is_enabled:
                self._publish(msg)
        elif name in ANSWERS:
            try:
                return ANSWERS[name](self, msg)
            except AirflowRuntimeError:
                raise
            except Exception as error:
                cause = str(error) if isinstance(error, TaskFailure) else one_line(error)
                self.refusal = self.refusal or f"{name} failed: {cause}"
                raise
        elif name not in IGNORED:
            feature = next((text for part, text in REFUSED.items() if part in name), "this request")
            self._refuse(f"{feature} ({name})")
        return None

    async def asend(self, msg: Any) -> Any:
        return self.send(msg)

    def _refuse(self, feature: str) -> NoReturn:
        self.refusal = f"Grampus doesn't support {feature}"
        raise TaskFailure(self.refusal)

    def _is_own_run(self, request: Any) -> bool:
        return (request.dag_id, request.run_id) == (self.runs.own.dag, self.runs.own.dates.run_id)

    def _check_own(self, request: Any) -> None:
        step = self.attempt.step
        if not self._is_own_run(request) or (step.task and request.task_id != step.task):
            self._refuse("changing the XComs of another task")

    def _set_xcom(self, request: Any) -> None:
        self._check_own(request)
        self.xcom.pop(request.key, None)
        self.xcom[request.key] = json.loads(json.dumps(request.value, allow_nan=False))
        if request.mapped_length is not None:
            self.lengths[request.key] = request.mapped_length

    def _delete_xcom(self, request: Any) -> None:
        self._check_own(request)
        self.xcom.pop(request.key, None)

    def _xcoms(self, request: Any, only: int = -1) -> dict[int, Any]:
        """Returns the values of the requested key, in the order of their map indexes. `only` is a
        map index if no other is needed."""
        run = self.runs.with_id(request.dag_id, request.run_id)
        return self._xcoms_in(run, request, only) if run else {}

    def _xcoms_by_run(self, request: Any, only: int | None = None) -> Iterator[dict[int, Any]]:
        index = -1 if only is None else only
        if not getattr(request, "include_prior_dates", False):
            yield self._xcoms(request, index)
            return
        is_single = only is not None
        for run in prior_runs(self.runs, request.dag_id, request.run_id, latest_first=is_single):
            yield self._xcoms_in(run, request, index)

    def _xcoms_in(self, run: DagRun, request: Any, only: int) -> dict[int, Any]:
        task, index = request.task_id, self.attempt.map_index
        if run is not self.runs.own:
            found = self.cluster.xcoms(name_of(task), run.id)
            self.runs.note_input(run, name_of(task), is_xcom=True)
        elif task == self.attempt.step.task:
            found = (self.cluster.xcoms(name_of(task)) if index >= 0 else {}) | {index: self.xcom}
        elif only == index >= 0 and task not in self._fetched:
            # Each element of a mapped group asks this, so it mustn't fetch all the others.
            found = self.cluster.xcoms(name_of(task), index=only)
        else:
            if task not in self._fetched or task not in self.upstream:
                self._fetched[task] = self.cluster.xcoms(name_of(task))
            found = self._fetched[task]
        return {at: found[at][request.key] for at in sorted(found) if request.key in found[at]}

    def _get_xcom(self, request: Any) -> Any:
        index = -1 if request.map_index is None else request.map_index
        value = next((x[index] for x in self._xcoms_by_run(request, index) if index in x), None)
        return make(comms.XComResult, key=request.key, value=copy.deepcopy(value))

    def _count_xcoms(self, request: Any) -> Any:
        return make(comms.XComCountResponse, len=len(self._xcoms(request)))

    def _get_xcom_item(self, request: Any) -> Any:
        values = list(self._xcoms(request).values())
        if not -len(values) <= request.offset < len(values):
            return comms.ErrorResponse(error=ErrorType.XCOM_NOT_FOUND)
        return make(comms.XComSequenceIndexResult, root=copy.deepcopy(values[request.offset]))

    def _get_xcom_slice(self, request: Any) -> Any:
        items = [item for found in self._xcoms_by_run(request) for item in found.items()]
        items.sort(key=lambda item: item[0])
        values = [value for _, value in items][request.start : request.stop : request.step]
        return make(comms.XComSequenceSliceResult, root=copy.deepcopy(values))

    def _get_variable(self, request: Any) -> Any:
        if (value := self.cluster.variable(request.key)) is None:
            self.missing_variables.append(request.key)
            return comms.ErrorResponse(error=ErrorType.VARIABLE_NOT_FOUND)
        return make(comms.VariableResult, key=request.key, value=value)

    def _put_variable(self, request: Any) -> None:
        self.cluster.set_variable(request.key, request.value or "")

    def _delete_variable(self, request: Any) -> Any:
        self.cluster.delete_variable(request.key)
        return comms.OKResponse(ok=True)

    def _get_connection(self, request: Any) -> Any:
        if (fields := self.cluster.connection(request.conn_id)) is None:
            return comms.ErrorResponse(error=ErrorType.CONNECTION_NOT_FOUND)
        unset = dict.fromkeys(("host", "schema", "login", "password", "port", "extra"))
        return comms.ConnectionResult(**unset | fields | {"conn_id": request.conn_id})

    def _mask(self, request: Any) -> None:
        for text in _secrets_in(request.value, request.name):
            self.cluster.mask(text)

    def _record_fields(self, request: Any) -> None:
        record_fields(request.rendered_fields, self.cluster.masked)

    def _skip(self, request: Any) -> None:
        self.skips += [name_of(x if isinstance(x, str) else x[0]) for x in request.tasks]

    def _get_first_look(self, request: Any) -> Any:
        return make(comms.TaskRescheduleStartDate, start_date=self.first_look)

    def _with_events(self, run: DagRun) -> DagRun:
        events = self.assets.consumed(run.dag, run.dates.run_id, run.dates.run_type)
        return run._replace(events=tuple(events))

    def _publish(self, success: Any) -> None:
        try:
            self.assets.publish(published_by(success, self.assets), self.runs.own.dates)
        except TaskFailure as error:
            self.refusal = self.refusal or str(error)

    def _get_assets(self, request: Any) -> Any:
        if not self.assets.is_enabled:
            self._refuse("assets in this deployment: pin your version of Airflow, and deploy again")
        return answer_about_assets(request, self.assets)

    def _validate_assets(self, request: Any) -> Any:
        return make(comms.InactiveAssetsResult, inactive_assets=[])

    def _trigger(self, request: Any) -> Any:
        run_after = getattr(request, "run_after", None)  # Since Airflow 3.3.
        if run_after and to_ms(run_after) > SystemClock().now():
            self._refuse("triggering a run for later (run_after)")
        if self.runs.trigger(request):
            return comms.OKResponse(ok=True)
        return comms.ErrorResponse(error=ErrorType.DAGRUN_ALREADY_EXISTS)

    def _find_run(self, request: Any) -> DagRun:
        if (run := self.runs.with_id(request.dag_id, request.run_id)) is None:
            detail = {"status_code": 404, "message": f"there is no run {request.run_id}"}
            error = comms.ErrorResponse(error=ErrorType.API_SERVER_ERROR, detail=detail)
            raise AirflowRuntimeError(error)
        return run

    def _get_run(self, request: Any) -> Any:
        return run_model(self._with_events(self._find_run(request)), comms.DagRunResult)

    def _get_run_state(self, request: Any) -> Any:
        return make(comms.DagRunStateResult, state=run_model(self._find_run(request)).state)

    def _count_runs(self, request: Any) -> Any:
        runs = self.runs.matching(request.dag_id, request.logical_dates, request.run_ids)
        self.runs.note_missing(request.dag_id, request.logical_dates or (), runs)
        for run in runs:
            self.runs.note_input(run)
        count = sum(not request.states or run.state in request.states for run in runs)
        return make(comms.DRCount, count=count)

    def _get_previous_run(self, request: Any) -> Any:
        runs = self.runs.before(request.dag_id, request.logical_date)
        found = (
            run_model(self._with_events(run)) for run in runs if request.state in (None, run.state)
        )
        return make(comms.PreviousDagRunResult, dag_run=next(found, None))

    def _get_previous_success(self, request: Any) -> Any:
        for run in self.runs.before(self.runs.own.dag, self.runs.own.dates.logical_date):
            if run.state == "success":
                return run_model(run, comms.PrevSuccessfulDagRunResult)
        return comms.PrevSuccessfulDagRunResult()

    def _task_states(self, request: Any) -> Iterator[tuple[str, str, str | None]]:
        """Yields the run id, key and state of each requested task instance."""
        ids, group = request.task_ids or (), request.task_group_id
        runs = self.runs.matching(request.dag_id, request.logical_dates, request.run_ids)
        self.runs.note_missing(request.dag_id, request.logical_dates or (), runs, ids, group)
        for run in runs:
            tasks = self.cluster.states(run.id, () if group else tuple(map(name_of, ids)))
            if group and tasks:
                tasks = [x for x in tasks if group in x.groups or x.task_id in ids]
                if not tasks:
                    raise TaskFailure(f"{request.dag_id} has no task group {group}")
            for task in tasks:
                if task.task_id and request.map_index in (None, task.index):
                    self.runs.note_input(run, task.name)
                    key = task.task_id if task.index < 0 else f"{task.task_id}_{task.index}"
                    yield run.dates.run_id, key, None if task.state == "none" else task.state

    def _count_tasks(self, request: Any) -> Any:
        own = self.runs.own
        asked = request.dag_id, request.run_ids, request.task_ids
        is_filtered = request.states or request.map_index is not None or request.task_group_id
        if asked == (own.dag, [own.dates.run_id], [self.attempt.step.task]) and not is_filtered:
            # Airflow resolves XComs in a mapped group with this. Not all elements may be open yet.
            return make(comms.TICount, count=max(self.attempt.map_length, 1))
        states = [state or "null" for _, _, state in self._task_states(request)]
        count = sum(not request.states or state in request.states for state in states)
        return make(comms.TICount, count=count)

    def _get_task_states(self, request: Any) -> Any:
        states: dict[str, dict[str, str | None]] = {}
        for run_id, key, state in self._task_states(request):
            states.setdefault(run_id, {})[key] = state
        return make(comms.TaskStatesResult, task_states=states)


def _secrets_in(value: Any, name: str | None) -> Iterator[str]:
    """Airflow reports every variable. Only those without a name or with a telling one count."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _secrets_in(item, key)
    elif isinstance(value, list):
        for item in value:
            yield from _secrets_in(item, name)
    elif isinstance(value, str) and (not name or should_hide_value_for_key(name)):
        yield value


ANSWERS: dict[str, Callable[[Supervisor, Any], Any]] = {
    "SetXCom": Supervisor._set_xcom,
    "DeleteXCom": Supervisor._delete_xcom,
    "GetXCom": Supervisor._get_xcom,
    "GetXComCount": Supervisor._count_xcoms,
    "GetXComSequenceItem": Supervisor._get_xcom_item,
    "GetXComSequenceSlice": Supervisor._get_xcom_slice,
    "GetVariable": Supervisor._get_variable,
    "PutVariable": Supervisor._put_variable,
    "DeleteVariable": Supervisor._delete_variable,
    "GetConnection": Supervisor._get_connection,
    "MaskSecret": Supervisor._mask,
    "SetRenderedFields": Supervisor._record_fields,
    "SkipDownstreamTasks": Supervisor._skip,
    "GetTaskRescheduleStartDate": Supervisor._get_first_look,
    "ValidateInletsAndOutlets": Supervisor._validate_assets,
    "GetAssetByName": Supervisor._get_assets,
    "GetAssetByUri": Supervisor._get_assets,
    "GetAssetEventByAsset": Supervisor._get_assets,
    "TriggerDagRun": Supervisor._trigger,
    "GetDagRun": Supervisor._get_run,
    "GetDagRunState": Supervisor._get_run_state,
    "GetDRCount": Supervisor._count_runs,
    "GetPreviousDagRun": Supervisor._get_previous_run,
    "GetPrevSuccessfulDagRun": Supervisor._get_previous_success,
    "GetTICount": Supervisor._count_tasks,
    "GetTaskStates": Supervisor._get_task_states,
}
