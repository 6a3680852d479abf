"""Routes that receive events: from services through webhooks, and from users.

Rule: an event is answered after its commit, and the leader starts its runs. `POST /hooks/NAME` has
no API token: the hook checks its own token or signature (`auth.webhooks`). The answer to a sender
without a valid one does not say what is wrong, or whether there is such a hook; `hook list` does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain
from typing import Annotated, Any

import msgspec
from fastapi import APIRouter, Header, Path, Query, Request, Response

from grampus.api.backend import Backend
from grampus.api.dependencies import AppState, TheState, new_router
from grampus.api.event_bodies import FORM, MULTIPART, decompress, read_event
from grampus.api.identity.authentication import MAX_WAITING
from grampus.api.offloading.offload import compute
from grampus.api.problems import WRITES, HttpProblem, responses
from grampus.api.requests.bodies import read_body
from grampus.api.responses import respond
from grampus.api.routes.workflows.hooks import Name
from grampus.api.schemas.workflows.hooks import EventAccepted
from grampus.auth.webhooks import (
    ID_FIELDS,
    TOKEN_PARAMETER,
    TOKEN_PREFIX,
    check_signature,
    check_token,
    event_key,
)
from grampus.domain.access.people import explain_hold
from grampus.domain.schedules.event_request import read_request
from grampus.domain.schedules.event_schedule import (
    HOOK_TOPICS,
    MAX_EVENT_BYTES,
    TOPIC_FORMAT,
    is_topic,
)
from grampus.domain.secrets.secret import SECRETS
from grampus.errors import (
    GrampusError,
    InvalidInput,
    OutcomeUnknown,
    Overloaded,
    Problem,
    SecretMissing,
    VaultLocked,
)
from grampus.ids import KEY_LIMIT
from grampus.ledger.commands import Refusal
from grampus.ledger.topics.commands import DeliverEvent
from grampus.ledger.topics.packing import MAX_PACKED_BYTES, MAX_PLAIN_BYTES, pack_event
from grampus.ledger.topics.queries import HookView, read_hook
from grampus.system.allowance import DECODED_BYTE, JSON_BYTE

#: Unlike other routes, a hook takes any query parameter.
router = APIRouter(prefix="/api/v1")
_topics = new_router("/api/v1")

#: Timeout in seconds for the whole body of an event.
BODY_TIMEOUT_S = 10.0
#: Maximum size in bytes of all bodies of events that this server holds at once.
MAX_RECEIVING_BYTES = 48 * 1024 * 1024
#: Seconds after which a sender should try again if its event was refused because too many wait.
RETRY_AFTER_S = 30
_REFUSED = (
    "there is no such hook, or its token or signature is missing or wrong: `grampus webhook list`"
    " shows the hooks and why they refuse requests, and `grampus webhook create NAME --renew` gives"
    " one a new token or secret"
)
#: What Slack's checks and `event_key` look at.
_READ_FIELDS = ("type", "challenge", "ssl_check", *chain(*ID_FIELDS.values()))
_SIZE = f"{MAX_EVENT_BYTES >> 20} MiB"
_FORM_DOC = {"schema": {"type": "object"}}
_EVENT: dict[str, Any] = {
    "requestBody": {
        "content": {"application/json": {"schema": {}}, FORM: _FORM_DOC, MULTIPART: _FORM_DOC}
    }
}
_EVENT_PROBLEMS = (*WRITES, "malformed", "request-timeout", "too-large", "invalid-input")


class _Unauthorized(HttpProblem):
    """The sender may not use the hook. Only its owner learns the `reason`."""

    def __init__(self, reason: str) -> None:
        # Some senders give the password in their URL only after this challenge.
        challenge = {"WWW-Authenticate": 'Basic realm="grampus webhook", Bearer'}
        super().__init__("unauthorized", _REFUSED, challenge)
        self.reason = reason


@router.post(
    "/hooks/{name}",
    operation_id="sendHook",
    summary="Publish an event, as a service does",
    description=f"The event is JSON or a form, with at most {_SIZE}. It starts one run of each"
    " workflow whose schedule follows `hook/NAME`; that can also use the headers and any query"
    " parameters. The request has the token of the hook or is signed, and needs no API token."
    " Requests with the same `Idempotency-Key`, `webhook-id` or `X-GitHub-Delivery`, or the same"
    " ID of Stripe or Slack, are one event within a day.",
    status_code=202,
    response_model=EventAccepted,
    responses={
        200: {"description": "For Slack: the answer to its challenge, or an empty body."},
        **responses(*_EVENT_PROBLEMS, "not-ready"),
    },
    openapi_extra=_EVENT,
    tags=["schedules"],
)
async def send_hook(
    shared: TheState,
    name: Name,
    request: Request,
    tokens: Annotated[
        list[str] | None,
        Query(alias=TOKEN_PARAMETER, description="The token, if the sender cannot set a header."),
    ] = None,
) -> Response:
    backend = shared.backend
    hook = await backend.reads.query(read_hook, name)
    if hook is None or _check_sender(backend, hook, request, tokens, None):
        hook = await _newest_hook(shared, request, name)
    try:
        if reason := _check_sender(backend, hook, request, tokens, None):
            raise _Unauthorized(reason)
        with _receiving(shared, request):
            body = await _read(shared, request)
            if _check_sender(backend, hook, request, tokens, body):
                hook = await _newest_hook(shared, request, name)
                if reason := _check_sender(backend, hook, request, tokens, body):
                    raise _Unauthorized(reason)
            return await _deliver(backend, hook, request, body)
    except OutcomeUnknown:
        raise  # The event may have been published.
    except (HttpProblem, GrampusError) as error:
        reason = error.reason if isinstance(error, _Unauthorized) else str(error)
        shared.refusals.add(name, reason, backend.clock.now())
        raise


def _check_sender(
    backend: Backend, hook: HookView, request: Request, tokens: list[str] | None, body: bytes | None
) -> str:
    """Returns why the sender is refused, or "". A signature is only checked with the `body`."""
    if hook.scheme == "token":
        return check_token(request.headers, hook.token, tokens or ())
    if body is None:
        return ""
    secret = _signing_secret(backend, hook)
    return check_signature(hook.scheme, secret, request.headers, body, backend.clock.now())


async def _newest_hook(shared: AppState, request: Request, name: str) -> HookView:
    """Another server may just have created or renewed the hook, and senders don't retry a 401."""
    if len(shared.doubted) >= MAX_WAITING:
        raise Overloaded(f"{MAX_WAITING} unknown senders are being checked, which is the limit")
    shared.doubted.add(id(request))
    try:
        await shared.backend.barrier()
    finally:
        shared.doubted.discard(id(request))
    if (hook := await shared.backend.reads.query(read_hook, name)) is None:
        raise _Unauthorized("")
    return hook


async def _deliver(backend: Backend, hook: HookView, request: Request, body: bytes) -> Response:
    """Publishes the event of a sender that has been checked."""
    if hook.held:
        retry = {"Retry-After": str(RETRY_AFTER_S)}
        raise HttpProblem("not-ready", explain_hold(HOOK_TOPICS + hook.name), retry)
    headers = request.headers
    if headers.get("x-github-event") == "ping":
        # GitHub sends this event once, when a user creates the hook there.
        return respond(EventAccepted(event=None, created=False), 202)
    data, event = await _parse(backend, request, body)
    if hook.scheme == "slack" and (answer := _answer_slack_check(event)):
        return answer
    kept = read_request(headers.items(), request.query_params.multi_items(), TOKEN_PREFIX)
    key = event_key(hook.scheme, headers, event)
    accepted = await _publish(
        backend, HOOK_TOPICS + hook.name, key, data, msgspec.json.encode(kept)
    )
    # Slack shows an error for a slash command unless the status is 200, and posts any body.
    return Response() if hook.scheme == "slack" else respond(accepted, 202)


def _answer_slack_check(event: object) -> Response | None:
    """Returns the answer to a request with which Slack only tests the URL; None for an event."""
    if not isinstance(event, dict):
        return None
    if event.get("type") == "url_verification":
        answer = msgspec.json.encode({"challenge": event.get("challenge")})
        return Response(answer, media_type="application/json")
    return Response() if event.get("ssl_check") == "1" else None


def _signing_secret(backend: Backend, hook: HookView) -> str:
    name = SECRETS + hook.secret
    try:
        # Only a webhook that had a limited secret before its limit can name it: see `put_hook`.
        return backend.vault.read(hook.name, [name], is_earlier=True)[name]
    except (SecretMissing, VaultLocked) as error:
        raise HttpProblem("not-ready", f"signatures cannot be checked: {error}") from error


@_topics.post(
    "/topics/{topic:path}",
    operation_id="publishEvent",
    summary="Publish an event",
    description=f"Any JSON value with at most {_SIZE}. It starts one run of each workflow whose"
    " schedule follows the topic.",
    status_code=202,
    responses=responses(*_EVENT_PROBLEMS),
    openapi_extra=_EVENT,
    tags=["schedules"],
)
async def publish_event(
    shared: TheState,
    topic: Annotated[str, Path(description="Topic of the event.", examples=["hook/orders"])],
    request: Request,
    key: Annotated[
        str,
        Header(
            alias="Idempotency-Key",
            max_length=KEY_LIMIT,
            description="Idempotency key: repeats within a day are ignored.",
        ),
    ] = "",
) -> EventAccepted:
    if not is_topic(topic):
        raise InvalidInput([Problem("not a topic", field="topic", found=repr(topic[:80]),
                                    allowed=TOPIC_FORMAT)])  # fmt: skip
    with _receiving(shared, request):
        data, _ = await _parse(shared.backend, request, await _read(shared, request))
        return await _publish(shared.backend, topic, key, data, b"")


router.routes.extend(_topics.routes)


@contextmanager
def _receiving(shared: AppState, request: Request) -> Iterator[None]:
    """Within this block, the body of a request counts towards MAX_RECEIVING_BYTES."""
    shared.receiving[id(request)] = 0
    try:
        yield
    finally:
        del shared.receiving[id(request)]


async def _read(shared: AppState, request: Request) -> bytes:
    """Returns the body of an event. A sender without a valid signature must not occupy the server
    for long, or fill its memory."""
    pieces = []
    try:
        async with asyncio.timeout(BODY_TIMEOUT_S):
            async for piece in read_body(request, MAX_EVENT_BYTES, "an event"):
                pieces.append(piece)
                shared.receiving[id(request)] += len(piece)
                is_large = shared.receiving[id(request)] > MAX_PLAIN_BYTES
                if is_large and sum(shared.receiving.values()) > MAX_RECEIVING_BYTES:
                    raise Overloaded("too many large events are being received at once", 1)
    except TimeoutError:
        text = f"the body was not received within {BODY_TIMEOUT_S:.0f} seconds"
        raise HttpProblem("request-timeout", text) from None
    return b"".join(pieces)


async def _parse(backend: Backend, request: Request, body: bytes) -> tuple[bytes, object]:
    """Returns an event as the ledger stores it, and those of its fields that the server reads.
    Raises HttpProblem."""
    if encoding := request.headers.get("content-encoding", ""):
        body = await asyncio.to_thread(decompress, body, encoding)
    is_json = body.startswith((b"{", b"["))
    cost = len(body) * (2 * DECODED_BYTE if is_json else 4 * JSON_BYTE)
    return await compute(backend, cost, _pack, body, request.headers.get("content-type", ""))


def _pack(body: bytes, content_type: str) -> tuple[bytes, object]:
    data, event = read_event(body, content_type)
    packed = pack_event(data)
    if len(data) > MAX_EVENT_BYTES or len(packed) > MAX_PACKED_BYTES:
        raise HttpProblem(
            "too-large",
            f"an event is at most {_SIZE} as JSON, and {MAX_PACKED_BYTES >> 10} KiB when it is"
            " compressed: send the URL of a file instead of its content",
        )
    fields = event if isinstance(event, dict) else {}
    return packed, {name: fields[name] for name in _READ_FIELDS if name in fields}


async def _publish(
    backend: Backend, topic: str, key: str, data: bytes, request: bytes
) -> EventAccepted:
    """Publishes a packed event. Raises Overloaded while too many wait for their runs."""
    now = backend.clock.now()
    (answer,) = await backend.propose(DeliverEvent(now, topic, key, data, request))
    if isinstance(answer, Refusal):
        raise Overloaded(answer.reason, RETRY_AFTER_S)
    event, created = msgspec.convert(answer, tuple[int, bool])
    return EventAccepted(event=event, created=created)
