"""The route that answers running Airflow tasks, each within the scope of its workflow."""

from __future__ import annotations

import asyncio

import msgspec
from fastapi import Request, Response

from grampus.api.attempt_credentials import find_attempt
from grampus.api.backend import Backend
from grampus.api.dependencies import TheState, new_router
from grampus.api.offloading.offload import offload
from grampus.api.problems import WRITES, HttpProblem, responses, unwrap_answer
from grampus.api.requests.bodies import read_body
from grampus.api.rights.rights import Rights, TheRights
from grampus.api.routes.airflow.starts import trigger
from grampus.api.routes.airflow.variables import (
    find_scopes,
    is_limited,
    needs_choice,
    read_item,
    store_item,
)
from grampus.api.routes.airflow.waits import open_hand_over, store_hand_over
from grampus.api.routes.runs.runs import RAW
from grampus.domain.access.roles import Role
from grampus.domain.airflow import requests
from grampus.domain.airflow.connections import as_airflow_connection
from grampus.domain.airflow.variables import SECTIONS, secrets_in
from grampus.domain.definition.workflow_pattern import best_pattern
from grampus.domain.run import IN_MEMORY_LIMIT
from grampus.domain.secrets.choice import explain_limit
from grampus.domain.secrets.connection import GIVEN_FIELDS, TASK_KINDS, ConnectionKind
from grampus.domain.secrets.secret import CONNECTIONS
from grampus.errors import Refused, SecretMissing, TooLarge
from grampus.ledger.airflow.accepted_runs import accepted_workflow
from grampus.ledger.airflow.commands import DeclareEnding
from grampus.ledger.airflow.deployed_dags import find_dags
from grampus.ledger.airflow.queries import find_dag, find_runs, read_states, read_xcoms
from grampus.ledger.assets.commands import OfferAssetEvents
from grampus.ledger.assets.queries import list_assets, read_consumed, read_history
from grampus.ledger.runs.commands import COMMAND_LIMIT
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import LiveAttemptView
from grampus.ledger.vault.commands import DeleteItem
from grampus.ledger.vault.queries import is_earlier, sealed_items

router = new_router("/api/v1", tags=["runs"])

_BINARY = {RAW: {"schema": {"type": "string", "format": "binary"}}}
#: The requests whose work grows with the ledger.
_LISTS = (
    requests.FindAssets, requests.FindDags, requests.FindRuns, requests.ReadAssetEvents,
    requests.ReadConsumed, requests.ReadStates, requests.ReadXComs,
)  # fmt: skip
_DECODER = msgspec.json.Decoder(requests.Request)


@router.post(
    "/airflow",
    operation_id="answerAirflowTask",
    summary="Answer a request of an Airflow task",
    description="Only the running attempt of an Airflow task can use this route.",
    response_class=Response,
    responses={
        200: {"content": _BINARY},
        **responses(*WRITES, "malformed", "too-large", "conflict"),
    },
    openapi_extra={"requestBody": {"required": True, "content": _BINARY}},
)
async def answer_task(state: TheState, rights: TheRights, request: Request) -> Response:
    # The authentication of an attempt's POST has waited for a read barrier.
    backend, credential = state.backend, request.headers.get("authorization", "")
    attempt = await find_attempt(backend, state.node_token.endpoint_key, credential)
    if attempt is None or await backend.reads.query(find_dag, attempt.run) is None:
        raise Refused("only a running Airflow task can use this route")
    body = b"".join([piece async for piece in read_body(request, COMMAND_LIMIT)])
    try:
        asked = _DECODER.decode(body)
    except (ValueError, RecursionError) as error:
        raise HttpProblem("malformed", str(error)) from None
    if isinstance(asked, _LISTS):
        answer = await offload(backend, _encode_answer, backend, rights, attempt, asked)
    else:
        answer = await _encode_answer(backend, rights, attempt, asked)
    return Response(answer, media_type=RAW, headers={"Cache-Control": "no-store"})


async def _encode_answer(
    backend: Backend, rights: Rights, attempt: LiveAttemptView, asked: requests.Request
) -> bytes:
    return msgspec.json.encode(await _answer(backend, rights, attempt, asked))


async def _answer(
    backend: Backend, rights: Rights, attempt: LiveAttemptView, asked: requests.Request
) -> object:
    if isinstance(asked, requests.FindRuns | requests.StartRun | requests.ReadConsumed):
        rights.require(asked.workflow)
    elif isinstance(asked, requests.ReadXComs | requests.ReadStates) and asked.run != attempt.run:
        found = await backend.reads.query(RunQueries.workflows_of, [asked.run])
        workflow = found.get(asked.run) or accepted_workflow(asked.run)
        hidden = await backend.reads.query(RunQueries.hidden_runs, [asked.run], rights.visible)
        if hidden or not workflow or not rights.visible.has(workflow):
            raise Refused(f"there is no run {asked.run[:64]} that this task may read")
    match asked:
        case requests.Declare():
            at = backend.clock.now()
            command = DeclareEnding(at, attempt.run, attempt.task, attempt.attempt, asked)
            return unwrap_answer(await backend.propose(command))
        case requests.OfferEvents():
            at, events = backend.clock.now(), msgspec.json.encode(asked.events)
            offer = OfferAssetEvents(at, attempt.run, attempt.task, attempt.attempt, events)
            return unwrap_answer(await backend.propose(offer))
        case requests.FindAssets():
            known = await backend.reads.query(list_assets, rights.visible, asked.prefix)
            return [each.asset for each in known]
        case requests.ReadConsumed():
            return await backend.reads.query(read_consumed, asked)
        case requests.ReadAssetEvents():
            return await backend.reads.query(read_history, asked, rights.visible)
        case requests.HandOver():
            return await store_hand_over(backend, attempt, asked)
        case requests.ReadHandOver():
            return await open_hand_over(backend, attempt)
        case requests.ReadXComs():
            return await _read_xcoms(backend, asked)
        case requests.ReadStates():
            return await backend.reads.query(read_states, asked)
        case requests.FindDags():
            return await backend.reads.query(find_dags, asked, rights.visible)
        case requests.FindRuns():
            return await backend.reads.query(find_runs, asked, attempt.run)
        case requests.StartRun():
            return await trigger(backend, attempt, asked)
        case requests.ReadItem(kind, name):
            return await _read_item(backend, attempt, kind, name)
        case requests.ReadConsoleUrl():
            return backend.url
        case requests.SetVariable():
            await _set_variable(backend, rights, attempt, asked)
            return None


async def _read_item(
    backend: Backend, attempt: LiveAttemptView, kind: requests.ItemKind, name: str
) -> requests.Item | None:
    workflow = attempt.workflow
    earlier = await backend.reads.query(is_earlier, workflow, attempt.run)
    scope = best_pattern(await find_scopes(backend, kind, name), workflow)
    is_refused = scope == "*" and not earlier and await is_limited(backend, kind, name)
    if scope is not None and not is_refused:
        return await read_item(backend, kind, name, scope)
    found = None
    if kind == "connection":
        found = await _read_connection(backend, name, workflow, earlier)
    if found is None and is_refused:
        flags = ["--connection"] if kind == "connection" else []
        raise Refused(explain_limit("variable", [name, *flags], workflow))
    return found


async def _read_connection(
    backend: Backend, name: str, workflow: str, earlier: bool
) -> requests.Item | None:
    """Returns what `grampus connection put` has stored for the workflow, if tasks may read it."""
    item = CONNECTIONS + name
    kinds = {each.scope: each.kind for each in await backend.reads.query(sealed_items, item)}
    scope = best_pattern(kinds, workflow)
    if scope is None or kinds[scope] not in TASK_KINDS:
        return None
    kind = ConnectionKind(kinds[scope])
    names = {field: f"{item}.{field}" for field in GIVEN_FIELDS[kind]}
    try:
        found = backend.vault.read(
            workflow, names.values(), (f"{item}.header",), is_earlier=earlier
        )
    except SecretMissing as error:
        raise Refused(str(error)) from None
    given = {field: found[full] for field, full in names.items() if full in found}
    return as_airflow_connection(name, kind, given)


async def _read_xcoms(backend: Backend, asked: requests.ReadXComs) -> dict[int, msgspec.Raw]:
    values = await backend.reads.query(read_xcoms, asked)
    if sum(value.size for value in values.values()) > IN_MEMORY_LIMIT:
        text = f"the XComs of {asked.task} are larger than {IN_MEMORY_LIMIT >> 20} MiB"
        raise TooLarge(f"{text}. Pass paths instead")
    found = {}
    for index, value in values.items():
        data = value.data or b"null"
        if value.blob is not None:
            with await backend.blobs.open_file(value.blob) as file:
                data = await asyncio.to_thread(file.read)
        found[index] = msgspec.Raw(data)
    return found


async def _set_variable(
    backend: Backend, rights: Rights, attempt: LiveAttemptView, asked: requests.SetVariable
) -> None:
    """Changes the variable that the task would read. A new one gets the task's whole scope, but a
    task never chooses `*`: a secret that would reach all names is stored for its own workflow."""
    name, by = asked.name, f"run {attempt.run}"
    earlier = await backend.reads.query(is_earlier, attempt.workflow, attempt.run)
    scopes = await find_scopes(backend, "variable", name)
    if is_hidden := not earlier and await is_limited(backend, "variable", name):
        scopes.pop("*", None)
    known = best_pattern(scopes, attempt.workflow)
    scope = known or rights.caller.patterns(Role.OPERATOR)[0]
    if scope == "*" and not earlier and asked.value is not None:
        is_secret = secrets_in("variable", name, asked.value)
        if is_hidden or (is_secret and await needs_choice(backend, "variable", name)):
            scope = attempt.workflow
    rights.require(scope, why=f"the variable {name[:64]} is shared with other workflows")
    if asked.value is not None:
        await store_item(
            backend, "variable", name, None if scope == "*" else scope, asked.value, by
        )
    elif known is not None:
        await backend.propose(
            DeleteItem(backend.clock.now(), SECTIONS["variable"] + name, scope, None, by)
        )
