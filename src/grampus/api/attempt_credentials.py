"""Checks the credentials with which attempts use the API. They are valid only while the attempt
runs.

Once there are users, a task is an operator within the scope of its version, and the table of rights
decides. Until then, a credential opens only a few paths:

Every attempt that runs code of users can use experiments, add and read models and datasets, move
aliases, and call services. None can delete a model, and an attempt that answers requests or
computes scores with a model can only read. Interpreters and tasks that run a note can also use
notes, and notebook servers notes and interpreters. All but replicas and scoring tasks can use keys,
locks and sessions, with the role that they would have among users, so not the keys of Grampus.

Other processes of the same system user may read the environment of an attempt. So its credential
gives access to nothing else, and ends with the attempt.
"""

from __future__ import annotations

import re

from msgspec.structs import replace
from starlette.datastructures import Headers
from starlette.types import Scope

from grampus.api.backend import Backend
from grampus.api.directory import Directory
from grampus.api.notes.workbench_callers import kernel_caller, visitor_caller
from grampus.api.requests.author import AUTHOR_HEADER, read_author
from grampus.auth.endpoints import read_attempt_credential
from grampus.auth.node_token import NodeToken
from grampus.auth.tickets import TICKET_HEADER
from grampus.domain.access.caller import NODE_USER, Caller, CallerKind
from grampus.domain.access.notes import owner_of_note
from grampus.domain.access.roles import ADMIN, EVERYTHING, Grant, Role
from grampus.domain.access.shares import account_of_tasks
from grampus.domain.service import WORKBENCH
from grampus.domain.tracking.mlflow_address import MLFLOW_PATH
from grampus.domain.workbench import is_interpreter
from grampus.errors import Unauthorized
from grampus.ledger.access.scopes import read_scope
from grampus.ledger.reservations.queries import read_barred
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import LiveAttemptView

#: Paths that all attempts use, those for the cells of notes, and those for notebook servers, with
#: all paths below them.
MODEL_PATHS = ("/api/v1/models", "/api/v1/model-files")
NOTE_PATHS = ("/api/v1/notes", "/api/v1/note-sync")
WORKBENCH_PATHS = (*NOTE_PATHS, "/api/v1/interpreters")
#: Paths of keys, locks and sessions, with all paths below them.
KEY_PATHS = (
    *("/api/v1/kv", "/api/v1/kv:txn", "/api/v1/locks", "/api/v1/locks:break"),
    *("/api/v1/sessions", "/api/v1/registrations"),
)
#: A client that only watches keys asks for it, to hear of new servers.
_ME = "/api/v1/me"
#: The route that says where a service is. Gateways accept the credentials that may use it.
ADDRESS_PATH = "/api/v1/services/{name}/address"
_ADDRESS = re.compile(ADDRESS_PATH.format(name="[^/]+"))
#: It is checked like a read, or a task would lose its locks during a long `apply`.
_KEEP_ALIVE = re.compile(r"/api/v1/sessions/\d+/keep-alive")
_NEEDS_USERS = (
    "until the cluster has users, a task's own credential doesn't open this: add a user with"
    " `grampus user add NAME`, or put a token from a secret into the task's GRAMPUS_TOKEN"
)


class AttemptCredentials:
    def __init__(self, token: NodeToken, backend: Backend, directory: Directory) -> None:
        """The secrets of attempts are derived from `token`."""
        self._token = token
        self._backend = backend
        self._directory = directory

    async def find_caller(self, scope: Scope) -> Caller | None:
        """Returns the caller if a live attempt sends this request, and may use its path. Raises
        NoQuorum, and Unauthorized if it may not use the path."""
        headers, key = Headers(scope=scope), self._token.endpoint_key
        writes = scope["method"] not in ("GET", "HEAD") and not _KEEP_ALIVE.fullmatch(scope["path"])
        authorization, is_call = headers.get("authorization", ""), scope["path"] == "/api/v1/calls"
        attempt = await find_attempt(self._backend, key, authorization, writes, on_loop=is_call)
        if attempt is None:
            return None
        kind, name = CallerKind.TASK, f"run {attempt.run}"
        if attempt.workflow == WORKBENCH:
            kind = CallerKind.NOTEBOOK_SERVER
        elif is_interpreter(attempt.workflow):
            kind = CallerKind.KERNEL
        has_users = await self._directory.has_users()
        barred = await self._backend.reads.query(read_barred, attempt.group) if has_users else ()
        teams: tuple[str, ...] = ()
        account = ""
        if not has_users:
            name = read_author(headers.get(AUTHOR_HEADER)) or NODE_USER
            if _is_below(scope["path"], KEY_PATHS) or scope["path"] == _ME:
                grants = (_grant_for_keys(attempt),)
            elif _may_use(attempt, scope["method"], scope["path"]):
                grants = (ADMIN,)
            elif kind is CallerKind.TASK:
                raise Unauthorized(_NEEDS_USERS)
            else:
                return None
        elif kind is CallerKind.TASK:
            pattern = (await self._backend.reads.query(read_scope, attempt.run)).pattern
            teams = (await self._directory.table()).teams
            account = account_of_tasks(pattern, attempt.workflow)
            grants = (Grant(Role.VIEWER if attempt.only_reads_models else Role.OPERATOR, pattern),)
        elif kind is CallerKind.KERNEL:
            owner = await kernel_caller(self._backend, self._directory, attempt.run)
            return replace(owner, run=attempt.run, workflow=attempt.workflow, barred=barred)
        elif _is_below(scope["path"], WORKBENCH_PATHS):
            ticket = headers.get(TICKET_HEADER, "")
            return await visitor_caller(self._backend, self._directory, key, ticket)
        else:
            return None
        return Caller(
            kind=kind, name=name, grants=grants, run=attempt.run, workflow=attempt.workflow,
            note=attempt.note, barred=barred, home=owner_of_note(attempt.note),
            teams=teams, account=account,
        )  # fmt: skip


def _grant_for_keys(attempt: LiveAttemptView) -> Grant:
    """Raises Unauthorized."""
    if is_interpreter(attempt.workflow):
        return Grant(Role.AUTHOR, EVERYTHING)
    if attempt.only_reads_models:
        raise Unauthorized(f"{attempt.workflow} only computes with a model, so it cannot use keys")
    if attempt.is_endpoint:
        raise Unauthorized(_NEEDS_USERS)
    return Grant(Role.OPERATOR, EVERYTHING)


def _may_use(attempt: LiveAttemptView, method: str, path: str) -> bool:
    if _is_below(path, ("/api/v1/calls",)):
        return True  # Those routes only accept the driver of a dynamic run.
    if _ADDRESS.fullmatch(path):
        return True
    if method == "GET" and path == f"/api/v1/runs/{attempt.run}/tasks/{attempt.task}":
        return True  # Member 0 of an engine asks what has become of its helpers.
    if path == "/api/v1/airflow":
        return True  # That route only accepts Airflow tasks.
    if _is_below(path, (MLFLOW_PATH,)):
        return method == "GET" or not attempt.only_reads_models
    if _is_below(path, ("/api/v1/datasets",)) and attempt.workflow != WORKBENCH:
        if method == "DELETE" and not is_interpreter(attempt.workflow):
            raise Unauthorized("tasks cannot delete datasets: use `grampus dataset delete`")
        return method == "GET" or path.endswith("/reads") or not attempt.only_reads_models
    if not _is_below(path, MODEL_PATHS):
        if not attempt.runs_note and not is_interpreter(attempt.workflow):
            return attempt.workflow == WORKBENCH and _is_below(path, WORKBENCH_PATHS)
        if _is_below(path, NOTE_PATHS):
            return True
        raise Unauthorized(
            "without a token, cells can only use notes and models, and keys and locks: pass"
            " Client(token=...), or add a user with `grampus user add NAME`"
        )
    if method == "DELETE":
        raise Unauthorized("tasks cannot delete models: use `grampus model delete`")
    if attempt.only_reads_models and method not in ("GET", "HEAD"):
        text = f"{attempt.workflow} only computes with a model, so it cannot change any"
        raise Unauthorized(text)
    return True


async def find_attempt(
    backend: Backend, key: bytes, authorization: str, writes: bool = False, *, on_loop: bool = False
) -> LiveAttemptView | None:
    """Returns the live attempt whose credential is in the header `Authorization`, or None. `key` is
    the `auth.endpoints.endpoint_key`. Raises NoQuorum."""
    scheme, _, text = authorization.partition(" ")
    found = read_attempt_credential(key, text.strip())
    if found is None or scheme.lower() != "bearer":
        return None
    query = backend.reads.query_on_loop if on_loop else backend.reads.query
    attempt = None if writes else await query(RunQueries.live_attempt, *found)
    if attempt is None:
        # This server can be behind the one that has started the attempt, or has ended it.
        await backend.barrier()
        attempt = await query(RunQueries.live_attempt, *found)
    return attempt


def _is_below(path: str, folders: tuple[str, ...]) -> bool:
    return any(path == folder or path.startswith(f"{folder}/") for folder in folders)
