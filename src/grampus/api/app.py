"""Creates the HTTP application with its routes, middleware and OpenAPI document.

Rule: the API converts requests into commands, and views into answers. The effect of a command is
decided when the ledger applies it. The API never calls the scheduler or a worker. The listener is
in `http/listener.py`.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import partial
from typing import Any

import msgspec
from fastapi import Depends, FastAPI, Request
from fastapi.openapi.utils import get_openapi
from pydantic.json_schema import models_json_schema
from starlette.responses import Response

from grampus.api import problems
from grampus.api.backend import Backend
from grampus.api.compression import Compression
from grampus.api.dependencies import AppState
from grampus.api.directory import Directory
from grampus.api.experiments import artifact_pages
from grampus.api.experiments.curves import read_log_or_blob
from grampus.api.experiments.journal import Journal
from grampus.api.http.head_requests import HeadRequests
from grampus.api.http.public_path import PublicPath, removable_prefix
from grampus.api.http.request_guard import (
    HOOKS,
    OPEN_PATHS,
    RequestGuard,
    allowed_hosts,
    cookie_name,
)
from grampus.api.http.stream_turns import StreamTurns
from grampus.api.http.switched_connections import SwitchedConnections
from grampus.api.http.write_headers import WriteHeaders
from grampus.api.http.wrong_base import refuse_wrong_base
from grampus.api.identity.authentication import Authenticator
from grampus.api.identity.on_behalf import OnBehalf
from grampus.api.metrics.metrics import Metrics
from grampus.api.options.query_parameters import check_query_parameters
from grampus.api.requests import ledger_tag
from grampus.api.requests.alert_chains import RequestSenders, with_chains
from grampus.api.rights.rights import check_rules
from grampus.api.routes import (
    alerts,
    cluster,
    diagnostics,
    expiry,
    health,
    held,
    isolation,
    login,
    mlflow,
    overview,
    passwords,
    pools,
    quotas,
    reservations,
    secrets,
    storage,
    upkeep,
    workers,
)
from grampus.api.routes.access import audit, tokens, users
from grampus.api.routes.airflow import assets, attempts, rest, variables
from grampus.api.routes.console import add_console
from grampus.api.routes.datasets import at_a_glance, contents, datasets, partitions, undo
from grampus.api.routes.keys import kv, kv_holders, kv_sessions, kv_txn
from grampus.api.routes.runs import (
    backfills,
    batch,
    calls,
    control,
    elements,
    files,
    inputs,
    log_search,
    metrics,
    outdated,
    questions,
    rendered_inputs,
    reruns,
    results,
    runs,
    selections,
    starts,
    story,
    streams,
    tables,
    task_control,
    visits,
)
from grampus.api.routes.services import (
    lineage,
    links,
    model_files,
    model_rollback,
    models,
    records,
    services,
    traffic,
    trying,
)
from grampus.api.routes.workbench import interpreters, note_lists, note_sync, notebook_server, notes
from grampus.api.routes.workflows import (
    dates,
    deliveries,
    deployment_rollback,
    deployments,
    explore,
    grid,
    hooks,
    kept_events,
    note_schedules,
    packages,
    project_pauses,
    publishing,
    rollback,
    schedules,
    source_code,
    topics,
    trials,
    versions,
    workflows,
)
from grampus.api.run_notifier import RunNotifier
from grampus.api.schemas.keys.keys import KeyPage, RevisionAnswer
from grampus.api.schemas.problems import ProblemDocument
from grampus.api.schemas.runs.runs import RunRequest
from grampus.api.schemas.runs.story import EventAnswer, LogEntry
from grampus.api.schemas.workbench.notes import NoteChangeAnswer
from grampus.api.schemas.workflows.deployments import DeploymentRequest
from grampus.api.schemas.workflows.hooks import ReceivedEvent
from grampus.api.schemas.workflows.workflows import WorkflowBatchRequest
from grampus.api.short_path.handler import Handler
from grampus.api.short_path.shared import ShortPath
from grampus.auth.login import LoginChecker
from grampus.auth.node_token import NodeToken
from grampus.clock import SystemClock
from grampus.console.files import read_files
from grampus.domain.model import Manifest
from grampus.domain.workflow import Workflow

OPENAPI = "/api/v1/openapi.json"
DESCRIPTION = (
    "API of Grampus for workflows, runs, schedules, workers and keys. The server responds to a"
    " write once it is committed. Errors are problem documents (RFC 9457). Times are in RFC 3339"
    " format, in UTC."
)
TAGS = [
    {
        "name": "workflows",
        "description": "Definitions of workflows with their versions and bundles.",
    },
    {"name": "runs", "description": "Runs with their tasks, results, events and logs."},
    {
        "name": "schedules",
        "description": "Schedules of workflows and the outcome of their ticks.",
    },
    {"name": "services", "description": "Programs that run all the time, and their replicas."},
    {
        "name": "interpreters",
        "description": "Processes that run the cells of notes, and the notebook server.",
    },
    {"name": "datasets", "description": "Folders that last from run to run."},
    {"name": "pools", "description": "How many tasks use something at once."},
    {"name": "quotas", "description": "Limits on the slots, GPUs and priority of teams."},
    {"name": "workers", "description": "Processes that run the attempts of tasks."},
    {"name": "cluster", "description": "Servers of the cluster, join tokens, snapshots."},
    {"name": "keys", "description": "The metadata center: small values by key, with revisions."},
    {"name": "sessions", "description": "Sessions, which own ephemeral keys and locks."},
    {"name": "models", "description": "Models with their versions, aliases and files."},
    {"name": "secrets", "description": "Passwords and tokens of tasks, and connections."},
    {"name": "notes", "description": "Notebooks and files that every server has."},
    {"name": "alerts", "description": "Who is told what about runs, and what was sent."},
    {"name": "users", "description": "Users with their roles and tokens, and the audit log."},
    {"name": "node", "description": "Health and metrics of this server."},
]
#: The modules with routes, in the order of matching.
MODULES = (
    workflows, versions, batch, selections, trials, starts, runs, results, control, task_control,
    story,
    publishing, explore, dates, schedules, kept_events, deliveries, hooks, backfills, outdated,
    source_code, deployments, deployment_rollback, rollback, project_pauses,
    services, traffic, trying, streams, workers, cluster, kv_txn, kv, kv_sessions, kv_holders,
    overview, grid, elements, calls, metrics, files, inputs, rendered_inputs, visits, reruns,
    tables,
    login, note_lists, note_sync, notes, interpreters, notebook_server,
    note_schedules, links, records,
    models, model_rollback, model_files, lineage, mlflow,
    secrets, passwords, variables, attempts, rest, assets,
    alerts,
    packages, pools, questions, quotas, reservations, storage, expiry, held, health,
    upkeep, topics, diagnostics, datasets, contents, partitions, undo, at_a_glance, isolation,
    users, tokens, audit, log_search,
)  # fmt: skip
#: Models to which the OpenAPI document refers by name, and which no signature declares.
_NAMED = (
    RunRequest, WorkflowBatchRequest, ProblemDocument, LogEntry, EventAnswer, KeyPage,
    RevisionAnswer, NoteChangeAnswer, ReceivedEvent, DeploymentRequest,
)  # fmt: skip
_REF = "#/components/schemas/{model}"


def create_app(
    backend: Backend,
    notifier: RunNotifier,
    *,
    token: str | NodeToken,
    listen: str,
    token_file: str | None = None,
    cluster_id: str = "",
    journal: Journal | None = None,
) -> FastAPI:
    """Returns the application.

    `listen` is the host name or address at which the server listens. Answers to requests without a
    valid token name `token_file`. `cluster_id` is that of this server."""
    app = FastAPI(
        title="Grampus",
        version="1",
        description=DESCRIPTION,
        openapi_tags=TAGS,
        openapi_url=None,
        docs_url=None,
        redoc_url=None,
        redirect_slashes=False,
        dependencies=[Depends(check_query_parameters)],
    )
    clock = SystemClock()
    node_token = NodeToken(token) if isinstance(token, str) else token
    logins = LoginChecker(node_token.text, clock.now())
    node_token.on_change(lambda: logins.change_token(node_token.text))
    # An application that only describes the API has no backend.
    if isinstance(backend, Backend):
        propose = with_chains(backend.propose, backend.reads, backend.clock)
        backend = replace(backend, propose=propose, read_log=partial(read_log_or_blob, backend))
    directory, cookie = Directory(backend, notifier), cookie_name(cluster_id)
    authenticator = Authenticator(backend, directory, node_token, logins, cookie, token_file)
    app.state.shared = AppState(backend, notifier, Metrics(), logins, cookie, node_token, directory)
    app.state.journal = journal
    app.state.switched = SwitchedConnections()
    app.state.authenticator = authenticator
    for module in MODULES:
        app.router.routes.extend(module.router.routes)
    # Routes are matched one by one, and each cell of a notebook waits for the first of these.
    # Anybody can send many requests to the second. Each dynamic call waits for the third. Programs
    # coordinate through the others.
    first = (
        "getFolderChanges", "login", "addCalls", "openSession", "keepAlive", "closeSession",
    )  # fmt: skip
    app.router.routes.sort(key=lambda each: getattr(each, "operation_id", "") not in first)
    problems.install(app)
    ledger_tag.install(app)
    document, describing = list[bytes](), asyncio.Lock()

    @app.get(
        OPENAPI,
        operation_id="getOpenAPI",
        summary="This document",
        description="Needs no token.",
        response_class=Response,
        responses={
            200: {"content": {"application/json": {"schema": {"type": "object"}}}},
            **problems.responses(),
        },
        tags=["node"],
    )
    async def get_document(request: Request) -> Response:
        # FastAPI caches this function, so it would keep `backend` in memory if it referred to that.
        work = request.app.state.shared.backend.reads.work
        # Created at the first request, because this takes longer than the rest of the start.
        async with describing:
            if not document:
                document.append(await work.run(OPENAPI, _encode_document))
        return Response(document[0], media_type="application/json")

    check_rules(app.routes)
    files.add_pages(app)
    artifact_pages.add_pages(app)
    console_paths = add_console(app, read_files())
    url = backend.url if isinstance(backend, Backend) else None
    app.add_middleware(StreamTurns)
    app.add_middleware(OnBehalf, backend=backend, directory=directory, authenticator=authenticator)
    app.add_middleware(WriteHeaders, backend=backend)
    app.add_middleware(RequestSenders)
    app.add_middleware(Compression)
    app.add_middleware(HeadRequests)
    guard = RequestGuard(
        authenticate=authenticator.authenticate,
        now=clock.now,
        hosts=allowed_hosts(listen, url),
        cluster=cluster_id,
        open_paths=OPEN_PATHS | console_paths,
        refusals=app.state.shared.refusals,
        watches=lambda: len(app.state.shared.watches),
        refuse_wrong_base=partial(refuse_wrong_base, backend, app.routes),
        list_servers=backend.list_servers if isinstance(backend, Backend) else tuple,
    )
    app.add_middleware(guard.around)
    app.state.short_path = partial(Handler, ShortPath(app.state.shared, guard, authenticator))
    if prefix := removable_prefix(url, (getattr(route, "path", "") for route in app.routes)):
        app.add_middleware(PublicPath, prefix=prefix)
    return app


def _encode_document(queries: object) -> bytes:
    """Runs in a work process, because it takes seconds."""
    no_backend: Any = None
    app = create_app(no_backend, RunNotifier(), token="-", listen="127.0.0.1")
    return msgspec.json.encode(describe(app))


def describe(app: FastAPI) -> dict[str, Any]:
    """Returns the OpenAPI document of the application."""
    document = get_openapi(
        title=app.title,
        version=app.version,
        description=app.description,
        routes=app.routes,
        tags=TAGS,
    )
    components = document.setdefault("components", {})
    schemas = components.setdefault("schemas", {})
    bodies = [body for module in MODULES for body in getattr(module.router, "bodies", ())]
    wanted = dict.fromkeys((*_NAMED, *bodies))
    _, named = models_json_schema([(m, "validation") for m in wanted], ref_template=_REF)
    schemas.update(named["$defs"])
    # The schemas of definitions and manifests come from the types that parse them.
    (workflow, manifest), parts = msgspec.json.schema_components(
        [Workflow, Manifest], ref_template="#/components/schemas/{name}"
    )
    schemas.update(parts)
    for request in ("WorkflowRequest", "ServiceRequest", "WorkflowBatchItem"):
        schemas[request]["properties"]["definition"].update(workflow)
    schemas["ModelVersionRequest"]["properties"]["manifest"].update(manifest)
    for unused in ("HTTPValidationError", "ValidationError"):
        schemas.pop(unused, None)
    components["securitySchemes"] = {"token": {"type": "http", "scheme": "bearer"}}
    document["security"] = [{"token": []}]
    for path in OPEN_PATHS & document["paths"].keys():
        for operation in document["paths"][path].values():
            operation["security"] = []
            if operation["operationId"] not in ("login", "checkInvitation"):
                operation["responses"].pop("401", None)
    # The route needs no API token, because it checks the token or signature of the hook.
    document["paths"][f"{HOOKS}{{name}}"]["post"]["security"] = []
    return document
