"""The routes of Airflow's REST API that start a run and read its state, in versions 1 and 2.

Airflow's own OpenAPI documents describe them, so Grampus's leaves them out.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Annotated, Any, TypeVar

from fastapi import Request, Response
from fastapi.responses import JSONResponse

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router
from grampus.api.identity.basic_tokens import USE_A_TOKEN, with_bearer
from grampus.api.problems import HttpProblem
from grampus.api.requests.bodies import json_body
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.router import may_be_heavy
from grampus.api.routes.airflow.starts import start_dag_run
from grampus.api.schemas.airflow_rest import (
    PasswordRequest,
    TriggerRequest,
    instance_fields,
    run_fields,
)
from grampus.domain.airflow import run_search
from grampus.domain.airflow.dates import NO_DATE, is_future, read_date, to_datetime
from grampus.domain.airflow.requests import ReadStates
from grampus.domain.airflow.rest_paths import TOKEN_PATH, refuse_route
from grampus.domain.airflow.run_search import ListedRun
from grampus.errors import InvalidInput, NotFound, Problem, Unauthorized
from grampus.ledger.airflow import dag_runs
from grampus.ledger.airflow.dag_runs import Dag
from grampus.ledger.airflow.queries import find_dag, read_states

router = new_router("")

Item = TypeVar("Item")
_RUNS = "/api/v{major}/dags/{dag_id}/dagRuns"
_INSTANCES = _RUNS + "/{run_id}/taskInstances"
#: The default and the maximum of `limit`.
_PAGE, _MAX_PAGE = 100, 1_000
_UNSUPPORTED = {
    "data_interval_start": "the interval follows from logical_date and the DAG's schedule",
    "data_interval_end": "the interval follows from logical_date and the DAG's schedule",
    "note": "put the text into conf",
    "partition_key": "put the key into conf",
}


def route_options(operation: str, summary: str, *query: str) -> dict[str, Any]:
    parameters = [{"name": name, "in": "query"} for name in query]
    return {
        "operation_id": operation,
        "summary": summary,
        "include_in_schema": False,
        "openapi_extra": {"parameters": parameters},
    }


@router.post(
    TOKEN_PATH, **route_options("loginAsInAirflow", "Check a token for a client of Airflow 3")
)
async def check_token(
    request: Request, asked: Annotated[PasswordRequest, json_body(4096)]
) -> Response:
    """The password is a token already, so it comes back as the access token."""
    headers = with_bearer({"headers": ()}, asked.password.encode(errors="replace"))
    try:
        await request.app.state.authenticator.authenticate({**request.scope, "headers": headers})
    except Unauthorized as error:
        raise HttpProblem("unauthorized", f"{USE_A_TOKEN}: {error}") from None
    return JSONResponse({"access_token": asked.password}, 201)


@router.post(_RUNS, **route_options("triggerDagRun", "Start a run of a DAG, as in Airflow"))
async def trigger_run(
    request: Request,
    backend: TheBackend,
    rights: TheRights,
    asked: Annotated[TriggerRequest, json_body()],
) -> Response:
    api, dag = await _find_dag(request, backend, rights)
    rights.require(dag.workflow)
    run_after = _check(api, asked, backend.clock.now())
    date: datetime | str | None = _in_utc(asked.logical_date or asked.execution_date)
    if date is None:
        date = NO_DATE if api == "v2" and dag.airflow == 3 else run_after
    run_id = asked.dag_run_id or _new_run_id(backend, api, date, run_after)
    try:
        id = await start_dag_run(backend, rights, dag.workflow, run_id, date, asked.conf, run_after)
    except InvalidInput as error:
        raise HttpProblem("malformed", str(error)) from None
    run = await backend.reads.query(dag_runs.read_run, dag.workflow, id)
    if run is None:
        raise NotFound(f"run {id} was started, but it has already been deleted")
    return JSONResponse((await _describe(backend, api, dag, [run]))[0])


def _new_run_id(
    backend: Backend, api: str, date: datetime | str | None, run_after: datetime | None
) -> str:
    """Returns an id in Airflow's format. Runs that start in the same millisecond get different
    ones."""
    if api == "v1" and isinstance(date, datetime):
        return f"manual__{date.isoformat()}"
    random = backend.entropy(4)
    microseconds = timedelta(microseconds=int.from_bytes(random) % 1000)
    when = run_after or to_datetime(backend.clock.now()) + microseconds
    return f"manual__{when.isoformat()}" + (f"_{random.hex()}" if date == NO_DATE else "")


def _check(api: str, asked: TriggerRequest, now: int) -> datetime | None:
    """Returns `run_after`. Raises InvalidInput for the fields that would have no effect."""
    problems = [
        Problem(f"isn't supported: {instead}", field=name)
        for name, instead in _UNSUPPORTED.items()
        if getattr(asked, name)
    ]
    if api == "v2" and "logical_date" not in asked.model_fields_set:
        problems.append(Problem("is required, but may be null", field="logical_date"))
    if "/" in (asked.dag_run_id or ""):
        problems.append(Problem("can't contain a slash, as it's part of URLs", field="dag_run_id"))
    if len({asked.logical_date, asked.execution_date} - {None}) > 1:
        problems.append(Problem("conflicts with logical_date", field="execution_date"))
    run_after = _in_utc(asked.run_after)
    for name in ("run_after", "logical_date", "execution_date"):
        if is_future(_in_utc(getattr(asked, name)), now):
            text = "can't be in the future: send the request when the run should start"
            problems.append(Problem(text, field=name))
    if problems:
        raise InvalidInput(problems)
    return run_after


def _in_utc(when: datetime | None) -> datetime | None:
    try:
        return None if when is None else read_date(when.isoformat())
    except OverflowError:
        raise InvalidInput([Problem("a date is out of range", found=str(when))]) from None


@router.get(
    _RUNS,
    **route_options(
        "listDagRuns", "List the runs of a DAG, as in Airflow", "limit", "offset",
        *run_search.PARAMETERS,
    ),
)  # fmt: skip
@may_be_heavy
async def list_runs(request: Request, backend: TheBackend, rights: TheRights) -> Response:
    api, dag = await _find_dag(request, backend, rights)
    runs = await backend.reads.query(dag_runs.list_runs, dag.workflow)
    found = await asyncio.to_thread(run_search.search, runs, request.query_params.multi_items())
    page = await _describe(backend, api, dag, page_of(request, found))
    return JSONResponse({"dag_runs": page, "total_entries": len(found)})


@router.get(_RUNS + "/{run_id}", **route_options("getDagRun", "Show a run of a DAG, as in Airflow"))
async def get_run(request: Request, backend: TheBackend, rights: TheRights) -> Response:
    api, dag = await _find_dag(request, backend, rights)
    run = await _find_run(request, backend, dag)
    return JSONResponse((await _describe(backend, api, dag, [run]))[0])


@router.get(
    _INSTANCES,
    **route_options(
        "listTaskInstances", "List the tasks of a run, as in Airflow", "limit", "offset", "state",
        "task_id",
    ),
)  # fmt: skip
@may_be_heavy
async def list_instances(request: Request, backend: TheBackend, rights: TheRights) -> Response:
    found = await _read_instances(request, backend, rights)
    for name in ("state", "task_id"):
        if wanted := run_search.values_of(request.query_params.multi_items(), name):
            found = [each for each in found if (each[name] or "none") in wanted]
    return JSONResponse({"task_instances": page_of(request, found), "total_entries": len(found)})


@router.get(
    _INSTANCES + "/{task_id}",
    **route_options("getTaskInstance", "Show a task of a run, as in Airflow"),
)
@may_be_heavy
async def get_instance(request: Request, backend: TheBackend, rights: TheRights) -> Response:
    task_id = request.path_params["task_id"]
    found = [x for x in await _read_instances(request, backend, rights) if x["task_id"] == task_id]
    if not found:
        raise NotFound(f"this run has no task {task_id[:250]}")
    if found[0]["map_index"] >= 0:
        raise NotFound(f"{task_id} is mapped: list its instances with taskInstances?task_id=")
    return JSONResponse(found[0])


async def _find_dag(request: Request, backend: Backend, rights: Rights) -> tuple[str, Dag]:
    """Returns the version of the API, and the DAG. Raises NotFound if the caller can't see it."""
    api, dag_id = f"v{request.path_params['major']}", request.path_params["dag_id"]
    if api not in ("v1", "v2"):
        raise NotFound(f"there is no version {api[:20]} of Airflow's API: use v1 or v2")
    if dag_id == "~" or request.path_params.get("run_id") == "~":
        raise HttpProblem("method-not-allowed", refuse_route(request.method, request.url.path))
    await backend.barrier()
    found = await backend.reads.query(dag_runs.find_dags, dag_id, rights.visible)
    if not found:
        raise NotFound(f"there is no DAG {dag_id[:250]} that {rights.caller.name} may see")
    if len(found) > 1:
        names = " or ".join(dag.workflow for dag in found[:3])
        text = f"several projects have a DAG {dag_id}: use {names} as its id"
        raise HttpProblem("malformed", text)
    return api, found[0]


async def _find_run(request: Request, backend: Backend, dag: Dag) -> ListedRun:
    run_id = request.path_params["run_id"]
    if (run := await backend.reads.query(dag_runs.find_run, dag.workflow, run_id)) is None:
        raise NotFound(f"the DAG {dag.id} has no run {run_id[:250]}")
    return run


async def _describe(
    backend: Backend, api: str, dag: Dag, runs: Sequence[ListedRun]
) -> list[dict[str, Any]]:
    confs = await backend.reads.query(dag_runs.read_confs, [run.id for run in runs])
    return [run_fields(api, dag.id, run, conf) for run, conf in zip(runs, confs, strict=True)]


async def _read_instances(
    request: Request, backend: Backend, rights: Rights
) -> list[dict[str, Any]]:
    api, dag = await _find_dag(request, backend, rights)
    run = await _find_run(request, backend, dag)
    if (graph := await backend.reads.query(find_dag, run.id)) is None:
        raise NotFound(f"run {run.id} has just been deleted")
    return [
        instance_fields(api, dag.id, run, graph.tasks[graph.index[each.name]], each)
        for each in await backend.reads.query(read_states, ReadStates(run.id))
        if each.task_id  # The task that calls the callbacks has none.
    ]


def page_of(request: Request, items: Sequence[Item]) -> Sequence[Item]:
    """As in Airflow, a `limit` of 0 is the default, and one above the maximum is reduced."""
    numbers = []
    for name in ("offset", "limit"):
        text = request.query_params.get(name, "0")
        if not text.isdecimal() or len(text) > 18:
            raise InvalidInput([Problem("must be a number from 0 on", field=f"query.{name}")])
        numbers.append(int(text))
    offset, limit = numbers
    return items[offset : offset + min(limit or _PAGE, _MAX_PAGE)]
