"""The cluster's MLflow address. Its API is MLflow's, so it isn't in the OpenAPI document."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial
from operator import methodcaller
from urllib.parse import quote

import msgspec
from fastapi import Depends, Request, Response
from starlette.responses import JSONResponse, StreamingResponse

from grampus.api.dependencies import caller_of
from grampus.api.experiments.artifact_pages import list_files
from grampus.api.experiments.artifacts import Artifact, encode_entries, read_file
from grampus.api.experiments.inputs import note_declared, note_download
from grampus.api.experiments.journal import REBUILDING, BrokenMlflow, Journal
from grampus.api.experiments.listing import list_experiments
from grampus.api.experiments.registration import describe_model, registry_command, with_original
from grampus.api.experiments.search_limits import check_search
from grampus.api.experiments.source_tags import with_source_tags
from grampus.api.experiments.upkeep import include_ended_tasks
from grampus.api.identity.on_behalf import TARGET
from grampus.api.lineage_recording import measure_versions, trace_new_versions
from grampus.api.options.misplaced_options import read_spare_body
from grampus.api.problems import problem, unwrap_answer
from grampus.api.requests.bodies import read_body
from grampus.api.rights.rights import check_route
from grampus.api.router import Router
from grampus.api.routes.services.model_task import ModelTask, write_task
from grampus.api.routes.services.models import actor_name, read_actor
from grampus.api.warning_header import add_warning
from grampus.domain.model import MAX_MODEL_BYTES, Manifest, ModelOrigin
from grampus.domain.tracking.mlflow_address import (
    ARTIFACT_ROUTE,
    BROKEN_MLFLOW,
    KEY_HEADER,
    MLFLOW_PATH,
    STATUS_ROUTE,
    VIEW_ROUTE,
)
from grampus.errors import (
    Forbidden,
    GrampusError,
    NotFound,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    Refused,
    UsageError,
)
from grampus.experiments.messages import Call, Reply
from grampus.ids import content_hash
from grampus.ledger.experiments.queries import measure_journal, read_registry
from grampus.ledger.models.commands import DeleteModel
from grampus.ledger.models.queries import read_model

MAX_BODY_BYTES = 16 * 1024 * 1024
#: How often a request runs again because the changes of other servers came first.
MAX_ROUNDS = 50
_RUN_VIEW = f"{VIEW_ROUTE}run"
#: These must find the tasks that have ended, with their outcomes.
_SEARCHES = (
    "/runs/search", "/experiments/search", "/experiments/get-by-name",
    f"{VIEW_ROUTE}table", _RUN_VIEW,
)  # fmt: skip
_ERRORS: tuple[tuple[type[GrampusError], int, str], ...] = (
    (NotFound, 404, "RESOURCE_DOES_NOT_EXIST"),
    (Forbidden, 403, "PERMISSION_DENIED"),
    (UsageError, 400, "INVALID_PARAMETER_VALUE"),
    (Overloaded, 429, "REQUEST_LIMIT_EXCEEDED"),
    (NotLeader, 503, "TEMPORARILY_UNAVAILABLE"),
    (BrokenMlflow, 409, BROKEN_MLFLOW),
    (Refused, 409, "RESOURCE_CONFLICT"),
    (GrampusError, 503, "TEMPORARILY_UNAVAILABLE"),
)


async def check_request(request: Request) -> None:
    """Checks the caller's rights, and leaves the query to MLflow."""
    check_route(request)


router = Router(dependencies=[Depends(check_request)])


@router.api_route(
    MLFLOW_PATH + "/{path:path}",
    methods=["GET", "POST", "PUT", "PATCH", "DELETE"],
    operation_id="callMlflow",
    summary="Use MLflow's REST API",
    include_in_schema=False,
)
async def call_mlflow(request: Request, path: str) -> Response:
    journal: Journal | None = request.app.state.journal
    path = f"/{path}"
    try:
        if journal is None:
            raise Refused("this node keeps no experiments")
        await journal.require_support()
        if path == STATUS_ROUTE:
            return JSONResponse({})
        if journal.is_rebuilding and request.headers.get(KEY_HEADER):
            raise Overloaded(REBUILDING)  # Grampus's own clients go on to the next server.
        if path.endswith("/mlflow/server-info"):
            raise NotFound("this server has none of MLflow's optional features")
        if f"{path}/".startswith(f"{ARTIFACT_ROUTE}/"):
            return await _use_artifact(journal, request, path.removeprefix(ARTIFACT_ROUTE))
        if path == f"{VIEW_ROUTE}files":
            query = request.query_params
            folder = Artifact(journal, caller_of(request), query.get("path", ""))
            shared = request.app.state.shared
            return JSONResponse(await list_files(shared, folder, query.get("find", "")))
        # The console's search box must not start MLflow on a cluster that has never used it.
        if path == f"{VIEW_ROUTE}names" and not await _has_experiments(journal):
            return JSONResponse([])
        if path == f"{VIEW_ROUTE}experiments" and request.method == "GET":
            await _read_fields(request, path)
            await include_ended_tasks(journal)
            listed = await list_experiments(journal, caller_of(request))
            return Response(listed, media_type="application/json")
        reply = await _call(journal, request, path)
    except GrampusError as error:
        status, code = next(each[1:] for each in _ERRORS if isinstance(error, each[0]))
        return _error(status, code, str(error))
    if reply.status != 200:
        refusal = msgspec.json.decode(reply.body)
        return _error(reply.status, refusal["error_code"], refusal["message"])
    return Response(reply.body, media_type="application/json")


async def _has_experiments(journal: Journal) -> bool:
    return any(await journal.backend.reads.query(measure_journal))


def _error(status: int, code: str, text: str) -> Response:
    """Returns an error that both MLflow's and Grampus's clients can read."""
    kind = {
        400: "invalid-input",
        403: "forbidden",
        404: "not-found",
        429: "overloaded",
        503: "no-quorum",
    }
    document = msgspec.json.decode(problem(kind.get(status, "conflict"), text, MLFLOW_PATH).body)
    document |= {"status": status, "error_code": code, "message": text}
    return JSONResponse(document, status, media_type="application/problem+json")


async def _use_artifact(journal: Journal, request: Request, path: str) -> Response:
    artifact = Artifact(journal, caller_of(request), path or request.query_params.get("path", ""))
    request.scope[TARGET] = f"artifacts of experiment {artifact.path.partition('/')[0]}"
    if not path:
        return Response(await artifact.describe(encode_entries), media_type="application/json")
    match request.method:
        case "GET":
            if (file := await artifact.describe(methodcaller("get", ""))) is None:
                raise NotFound(f"there is no artifact {artifact.path}")
            if artifact.experiment:
                await note_download(journal, caller_of(request), artifact.path, artifact.experiment)
            headers = {"Content-Length": str(file.size), "Content-Disposition": "attachment"}
            pieces = read_file(journal.backend, file)
            return StreamingResponse(pieces, 200, headers, "application/octet-stream")
        case "PUT":
            await artifact.write(read_body(request, MAX_MODEL_BYTES, "an artifact"))
        case "DELETE":
            await artifact.delete()
        case _:
            raise UsageError("artifacts take GET, PUT and DELETE")
    return JSONResponse({})


async def _call(journal: Journal, request: Request, path: str) -> Reply:
    body = await _read_fields(request, path)
    reply = await _ask_and_commit(journal, request, path, body)
    if reply.status == 200 and path.endswith("/runs/log-inputs"):
        await note_declared(journal, caller_of(request), body)
    return reply


async def _ask_and_commit(journal: Journal, request: Request, path: str, body: bytes) -> Reply:
    backend, caller = journal.backend, caller_of(request)
    if path.endswith("/search") or path.startswith(VIEW_ROUTE):
        check_search(request.url.query, body)
    given = request.headers.get(KEY_HEADER) or backend.entropy(16).hex()
    key = content_hash(msgspec.json.encode([caller.name, given, request.method, path]) + body)[:32]
    if path.endswith("/runs/create"):
        body = await with_source_tags(backend, await _actor(request), body)
    call = Call(caller, request.method, quote(path), request.url.query, body, key)
    if path.endswith(_SEARCHES):
        await include_ended_tasks(journal)
    manifests: dict[str, Manifest] = {}
    for _ in range(MAX_ROUNDS):
        async with journal.turn():
            if "/registered-models/" in path or "/model-versions/" in path or path == _RUN_VIEW:
                call.registry = await backend.reads.query(read_registry)
            reply = await journal.ask(call)
            if not reply.change:
                return reply
            source = reply.registry.source if reply.registry else ""
            is_ready = not source or source in manifests
            # If the outcome is unknown, the next round finds the answer by its key or tries again.
            with suppress(OutcomeUnknown):
                if is_ready and await _commit(journal, request, reply, manifests.get(source)):
                    return reply
        if is_ready:
            await asyncio.sleep(backend.entropy(1)[0] / 10_000)
        else:
            origin = reply.registry.origin if reply.registry else None
            write = partial(write_task, backend, ModelTask(origin, caller)) if origin else None
            manifests[source] = await describe_model(journal, caller, source, write)
    raise Overloaded("other servers are writing to experiments all the time: try again")


async def _read_fields(request: Request, path: str) -> bytes:
    """Returns the body. MLflow reads the query of a GET that has one, and otherwise the body."""
    if request.method != "GET":
        if request.url.query:
            add_warning(request.scope, "the query is ignored: send its fields in the JSON body")
        return b"".join([piece async for piece in read_body(request, MAX_BODY_BYTES)])
    body = await read_spare_body(request)
    if body and (request.url.query or path.startswith(VIEW_ROUTE)):
        add_warning(request.scope, "the body is ignored: send its fields in the query")
        return b""
    return body


async def _actor(request: Request) -> ModelOrigin | str:
    return await read_actor(request.app.state.shared, request, caller_of(request).name)


async def _commit(
    journal: Journal, request: Request, reply: Reply, manifest: Manifest | None
) -> bool:
    request.scope[TARGET] = reply.target
    if reply.registry is None:
        if is_done := await journal.append(reply):
            await measure_versions(journal.backend, reply.measured, caller_of(request).name)
        return is_done
    asked = await with_original(journal.backend, reply.registry)
    request.scope[TARGET] = (
        f"{asked.model} {asked.request} {asked.alias or asked.version or ''}".strip()
    )
    actor = await _actor(request)
    # The job that has logged the model counts, also if somebody else registers it.
    origin = asked.origin or (None if isinstance(actor, str) else actor)
    command = await registry_command(journal.backend, asked, manifest, origin, actor_name(actor))
    is_done = await journal.append(reply, command)
    if is_done and asked.source and origin is not None:
        await trace_new_versions(journal.backend, asked.model)
    if is_done and isinstance(command, DeleteModel):
        # A command deletes a limited number of versions.
        await journal.backend.barrier()
        if await journal.backend.reads.query(read_model, asked.model):
            while unwrap_answer(await journal.backend.propose(command)):
                pass
    return is_done
