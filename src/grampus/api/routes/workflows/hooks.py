"""Routes that create, list and delete webhooks. `deliveries` receives their events."""

from __future__ import annotations

from typing import Annotated, Any

from fastapi import Depends, Path, Response

from grampus.api.backend import Backend
from grampus.api.dependencies import TheBackend, new_router, wait_until_current
from grampus.api.problems import WRITES, responses, unwrap_answer
from grampus.api.requests.author import author_name
from grampus.api.requests.bodies import json_body
from grampus.api.responses import respond
from grampus.api.rights.rights import TheRights
from grampus.api.router import may_be_heavy
from grampus.api.schemas.base import time_text
from grampus.api.schemas.workflows.hooks import (
    HookAnswer,
    HookList,
    HookRequest,
    HookSaved,
)
from grampus.auth.webhooks import (
    SENDER_SECRETS,
    hash_token,
    make_secret,
    make_token,
)
from grampus.domain.access.visible import Visible
from grampus.domain.schedules.event_schedule import (
    HOOK_TOPICS,
)
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.secrets.secret import SECRETS
from grampus.errors import (
    InvalidInput,
    NotFound,
    Problem,
)
from grampus.ids import is_name
from grampus.ledger.topics.commands import DeleteHook, PutHook, PutHook2
from grampus.ledger.topics.queries import HookView, list_hooks, read_hook, schedules_of_topic
from grampus.ledger.vault.commands import DeleteItem

router = new_router("/api/v1", tags=["schedules"])

Name = Annotated[str, Path(description="Name of the hook.", max_length=64, examples=["orders"])]
_CURRENT = [Depends(wait_until_current)]


@router.get(
    "/hooks",
    operation_id="listHooks",
    summary="List webhooks by name",
    dependencies=_CURRENT,
)
@may_be_heavy
async def get_hooks(backend: TheBackend, rights: TheRights) -> HookList:
    found = await backend.reads.query(list_hooks)
    visible = rights.visible
    shown = [await _fields(backend, each, visible) for each in found if visible.has(each.name)]
    return HookList(items=[HookAnswer(**each) for each in shown])


async def _fields(backend: Backend, view: HookView, visible: Visible) -> dict[str, Any]:
    topic = HOOK_TOPICS + view.name
    started = await backend.reads.query(schedules_of_topic, topic)
    return {
        "name": view.name, "topic": topic, "path": f"/api/v1/hooks/{view.name}",
        "scheme": view.scheme, "secret": view.secret, "created": time_text(view.created),
        "author": view.author, "received": time_text(view.received), "events": view.events,
        "refused": view.refused, "refused_at": time_text(view.refused_at), "refusal": view.refusal,
        "workflows": [each for each in started if visible.has(workflow_of(each))],
    }  # fmt: skip


@router.put(
    "/hooks/{name}",
    operation_id="putHook",
    summary="Create a webhook, or give it a new token or secret",
    response_model=HookSaved,
    responses=responses(*WRITES, "conflict"),
)
async def put_hook(
    backend: TheBackend, rights: TheRights, name: Name, asked: Annotated[HookRequest, json_body()]
) -> Response:
    _check(name, asked)
    token = value = None
    secret = asked.secret or ""
    before = await backend.reads.query(read_hook, name)
    if asked.scheme == "token":
        token = make_token(backend.entropy(32))
    elif secret:
        # Raises SecretMissing, which says how to store it.
        is_kept = before is not None and before.secret == secret
        backend.vault.read(name, [SECRETS + secret], is_earlier=is_kept)
    elif asked.scheme in SENDER_SECRETS:
        # The sender shows its secret only after it has the URL, so the user may store it later.
        is_same = before is not None and before.scheme == asked.scheme
        secret = before.secret if before is not None and is_same else _own_secret(name)
    else:
        secret, value = _own_secret(name), make_secret(asked.scheme, backend.entropy(32))
        await backend.vault.put_secret(secret, value, scope=name, if_stamp=None, by=author_name())
    now, stored = backend.clock.now(), hash_token(token) if token else b""
    put = PutHook2 if asked.scheme in ("stripe", "slack") else PutHook
    command = put(now, name, asked.scheme, stored, secret, author_name())
    is_new = unwrap_answer(await backend.propose(command))
    # A secret that was made for another scheme cannot be the one that the sender has.
    is_awaited = asked.scheme in SENDER_SECRETS and not asked.secret
    if before is not None and (
        before.secret != secret or (is_awaited and before.scheme != asked.scheme)
    ):
        await _delete_own_secret(backend, before)
    view = await _find(backend, name)
    saved = HookSaved(
        **await _fields(backend, view, rights.visible),
        token=token,
        value=value,
        is_new=is_new is True,
    )
    return respond(saved, headers={"Cache-Control": "no-store"})


def _own_secret(hook: str) -> str:
    """Returns the name of the secret that is created with a hook."""
    return f"hook_{hook}"[:63]


async def _delete_own_secret(backend: Backend, hook: HookView) -> None:
    """Deletes the secret that was created with a hook, if the hook still has it."""
    if hook.secret == _own_secret(hook.name):
        # If another request has deleted the secret already, the ledger refuses the command, and
        # the refusal is ignored.
        item = SECRETS + hook.secret
        await backend.propose(DeleteItem(backend.clock.now(), item, hook.name, None, author_name()))


def _check(name: str, asked: HookRequest) -> None:
    if not is_name(name):
        allowed = "letters, digits and _, not a digit first, at most 64"
        raise InvalidInput([Problem("not a valid name of a hook", field="name", found=repr(name),
                                    allowed=allowed)])  # fmt: skip
    if asked.scheme == "token" and asked.secret:
        text = "a hook with a token has no secret: choose `github`, `standard`, `stripe` or `slack`"
        raise InvalidInput([Problem(text, field="secret")])


async def _find(backend: Backend, name: str) -> HookView:
    view = await backend.reads.query(read_hook, name)
    if view is None:
        raise NotFound(f"there is no hook {name}")
    return view


@router.delete(
    "/hooks/{name}",
    operation_id="deleteHook",
    summary="Delete a webhook",
    description="Events that have come still start their runs. A secret that was created with the"
    " hook is deleted, too.",
    responses=responses(*WRITES, "not-found"),
)
async def delete_hook(backend: TheBackend, name: Name) -> None:
    hook = await backend.reads.query(read_hook, name)
    unwrap_answer(await backend.propose(DeleteHook(backend.clock.now(), name, author_name())))
    if hook is not None:
        await _delete_own_secret(backend, hook)
