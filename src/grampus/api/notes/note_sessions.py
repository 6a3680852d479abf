"""Stores which interpreter a note has, as a session.

A session is the key `/grampus/sessions/PATH`. The id of an interpreter is written to it, by
compare-and-set, before that interpreter is started. So two people who open a note get one
interpreter, and if a server fails in between, the next request for the note starts the interpreter
that the key names.

Once there are users, each has sessions of their own, below `/grampus/sessions//NAME/`.
"""

from __future__ import annotations

import posixpath
import re
import uuid
from collections.abc import AsyncIterator
from typing import NamedTuple

import msgspec
from msgspec import Struct

from grampus.api.backend import Backend
from grampus.api.notes.interpreters import start_interpreter
from grampus.cluster.server_side.server import ClusterServer
from grampus.domain.access.caller import NODE_USER
from grampus.domain.workbench import SESSION_KEYS, InterpreterSetup, InterpreterState
from grampus.errors import NotFound, Refused
from grampus.ids import run_id_of_key
from grampus.ledger.keys.commands import Compare, DeleteOp, PutOp
from grampus.ledger.services.queries.interpreters import (
    InterpreterView,
    list_interpreters,
    read_interpreter,
)

#: Maximum number of attempts of a request to change a session that others change at the same time.
MAX_TRIES = 10
#: Number of keys that are read at once.
PAGE = 500
#: Maximum number of sessions without an interpreter that one request deletes.
MAX_DELETED = 100
#: Maximum number of aliases. Each belongs to a page that opened the note at the same time as
#: another page.
MAX_ALIASES = 20
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_OVER = (InterpreterState.STOPPING, InterpreterState.ENDED)


class NoteSession(Struct, frozen=True):
    """The session of a note, as it is stored in the value of a key. The path is in the key."""

    id: str
    #: UUID of the kernel.
    interpreter: str
    kernel: str
    group: str
    name: str = ""
    type: str = "notebook"
    #: IDs of sessions that were merged into this one, newest last.
    aliases: tuple[str, ...] = ()
    #: False until the interpreter has a run. If it is True and the run is missing, the interpreter
    #: has ended and its run was deleted.
    started: bool = False
    #: For the start of its interpreter. If it names no note, that is taken from the path.
    setup: InterpreterSetup = InterpreterSetup()
    #: The interpreter that it had before the last change of its kernel.
    previous: str = ""


class StoredSession(NamedTuple):
    path: str
    session: NoteSession
    #: Revision of the key.
    modified: int
    #: The user to whom it belongs.
    owner: str = NODE_USER

    @property
    def key(self) -> bytes:
        return key_of(self.path, self.owner)


def key_of(path: str, owner: str = NODE_USER) -> bytes:
    own = "" if owner == NODE_USER else f"/{owner}/"
    return SESSION_KEYS + (own + path.strip("/")).encode()


async def list_sessions(backend: Backend) -> list[tuple[StoredSession, InterpreterView]]:
    """Returns the sessions whose interpreter has not ended."""
    views = {view.id: view for view in await backend.reads.query(list_interpreters)}
    listed = []
    async for stored in _read_all(backend.keys):
        session = stored.session
        view = views.get(session.interpreter)
        if view is None and session.previous in views:
            # Its kernel is being changed. A page drops a session that is missing from one list.
            new = await backend.reads.query(read_interpreter, run_id_of_key(session.interpreter))
            view = new if new or session.started else views[session.previous]
        if view is not None and view.state != InterpreterState.ENDED:
            listed.append((stored, view))
    return listed


async def open_session(
    backend: Backend, owner: str, path: str, wanted: NoteSession
) -> StoredSession:
    """Returns the session of a note whose interpreter is alive. If there is none, starts `wanted`,
    which has new ids."""
    for _ in range(MAX_TRIES):
        found = await _read(backend.keys, owner, path)
        if found is not None and not await _is_over(backend, found.session):
            return await _start(backend, found)
        modified = 0 if found is None else found.modified
        stored = await _write(backend.keys, owner, path, wanted, modified)
        if stored is not None:
            await _delete_old(backend)
            return await _start(backend, stored)
    raise Refused(f"others open {path} again and again: try again in a moment")


async def change_session(
    backend: Backend, owner: str, id: str, path: str | None, change: dict[str, object]
) -> StoredSession:
    """Changes fields of a session, and the path of its note. Starts the interpreter if it is a new
    one. Raises NotFound.

    JupyterLab opens a session at a path of its own, and moves it to the note afterwards. If the
    note has got an interpreter by then, because another user was quicker, the session is merged
    into that of the note. JupyterLab ends the interpreter that is not needed."""
    for _ in range(MAX_TRIES):
        found = await find_session(backend.keys, owner, id)
        session = msgspec.structs.replace(found.session, **change)
        if session.interpreter != found.session.interpreter and found.session.started:
            session = msgspec.structs.replace(session, previous=found.session.interpreter)
        new_path = found.path if path is None else path.strip("/")
        if new_path == found.path:
            stored = await _write(backend.keys, owner, new_path, session, found.modified)
        else:
            stored = await _move(backend, found, new_path, session)
        if stored is not None:
            return await _start(backend, stored)
    raise Refused(f"others change session {id} again and again: try again in a moment")


async def delete_session(keys: ClusterServer, owner: str, id: str) -> StoredSession:
    """Deletes the session, and returns it. Raises NotFound."""
    found = await find_session(keys, owner, id)
    key = found.key
    await keys.txn([Compare(key, "modified", "=", found.modified)], [DeleteOp(key)])
    return found


async def find_session(keys: ClusterServer, owner: str, id: str) -> StoredSession:
    async for stored in _read_all(keys):
        if stored.owner == owner and id in (stored.session.id, *stored.session.aliases):
            return stored
    raise NotFound(f"there is no session {id}")


async def _start(backend: Backend, stored: StoredSession) -> StoredSession:
    """Starts the interpreter of a session, unless it was started before."""
    session = stored.session
    if session.started:
        return stored
    setup = msgspec.structs.replace(session.setup, note=session.setup.note or _note_of(stored))
    await start_interpreter(backend, session.interpreter, session.kernel, session.group, setup)
    session = msgspec.structs.replace(session, started=True)
    # If the session has changed since, the request that changed it starts its interpreter.
    return await _write(backend.keys, stored.owner, stored.path, session, stored.modified) or stored


def _note_of(stored: StoredSession) -> str:
    """Returns the path of the note. JupyterLab opens a session at a random name in the folder of
    the note, and sends the real name beside it."""
    folder, last = posixpath.split(stored.path)
    name = stored.session.name
    if _UUID.fullmatch(last) and name and "/" not in name:
        return posixpath.join(folder, name)
    return stored.path


async def _is_over(backend: Backend, session: NoteSession) -> bool:
    # Another server may have started or ended the interpreter.
    await backend.barrier()
    view = await backend.reads.query(read_interpreter, run_id_of_key(session.interpreter))
    return session.started if view is None else view.state in _OVER


async def _delete_old(backend: Backend) -> None:
    """Deletes sessions whose interpreter has ended, so that their number stays limited."""
    await backend.barrier()
    live = {view.id for view in await backend.reads.query(list_interpreters)}
    old = [
        stored
        async for stored in _read_all(backend.keys)
        if stored.session.started and stored.session.interpreter not in live
    ]
    for each in old[:MAX_DELETED]:
        is_same = Compare(each.key, "modified", "=", each.modified)
        await backend.keys.txn([is_same], [DeleteOp(each.key)])


async def _read(keys: ClusterServer, owner: str, path: str) -> StoredSession | None:
    found = (await keys.get(key_of(path, owner))).item
    return None if found is None else _decode(found.key, found.value, found.modified)


async def _read_all(keys: ClusterServer) -> AsyncIterator[StoredSession]:
    after, more = b"", True
    while more:
        page = await keys.range(SESSION_KEYS, PAGE, after)
        for item in page.items:
            if (stored := _decode(item.key, item.value, item.modified)) is not None:
                yield stored
        after, more = page.items[-1].key if page.items else b"", page.more


def _decode(key: bytes, value: bytes, modified: int) -> StoredSession | None:
    """Returns the session in a value, or None if no server has written the value: users can write
    these keys, too."""
    try:
        session = msgspec.json.decode(value, type=NoteSession)
        owner, path = NODE_USER, key[len(SESSION_KEYS) :].decode()
        if path.startswith("/"):
            owner, _, path = path[1:].partition("/")
        return StoredSession(path, session, modified, owner)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        return None


async def _write(
    keys: ClusterServer, owner: str, path: str, session: NoteSession, modified: int
) -> StoredSession | None:
    """Writes the session if its key still has the revision `modified`; 0 means that the key does
    not exist. Returns None if the key has another revision."""
    key = key_of(path, owner)
    put = PutOp(key, msgspec.json.encode(session))
    done = await keys.txn([Compare(key, "modified", "=", modified)], [put])
    return StoredSession(path.strip("/"), session, done.revision, owner) if done.succeeded else None


async def _move(
    backend: Backend, old: StoredSession, path: str, session: NoteSession
) -> StoredSession | None:
    """Moves the session to another path, or makes it an alias of the session at that path. Returns
    None if another request has changed one of the two."""
    there = await _read(backend.keys, old.owner, path)
    if there is not None and not await _is_over(backend, there.session):
        aliases = (*there.session.aliases, *session.aliases, session.id)[-MAX_ALIASES:]
        session = msgspec.structs.replace(there.session, aliases=aliases)
    old_key, new_key = old.key, key_of(path, old.owner)
    done = await backend.keys.txn(
        [
            Compare(old_key, "modified", "=", old.modified),
            Compare(new_key, "modified", "=", 0 if there is None else there.modified),
        ],
        [DeleteOp(old_key), PutOp(new_key, msgspec.json.encode(session))],
    )
    return StoredSession(path, session, done.revision, old.owner) if done.succeeded else None


def new_uuid(random: bytes) -> str:
    return str(uuid.UUID(bytes=random[:16], version=4))
