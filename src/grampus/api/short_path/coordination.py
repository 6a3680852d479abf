"""Recognizes plain transactions and requests for locks, which go straight to their routes'
functions."""

from __future__ import annotations

import re
from collections.abc import Sequence

from fastapi import Response

from grampus.api.dependencies import AppState
from grampus.api.http.plain_connection import PlainConnection
from grampus.api.http.plain_requests import Head
from grampus.api.identity.on_behalf import as_caller, is_stale, signs_keys
from grampus.api.requests.bodies import parse_body
from grampus.api.responses import respond
from grampus.api.rights.rights import Rights
from grampus.api.routes.keys import kv_sessions, kv_txn
from grampus.api.schemas.keys.keys import TxnRequest
from grampus.api.short_path.sender import Sender
from grampus.api.short_path.shared import Unusual
from grampus.ledger.access.acting import ACTING, Propose

_TXN = b"/api/v1/kv:txn"
#: The ordinary path checks a larger body outside the event loop.
_MAX_TXN_BYTES = 16 * 1024
_JSON = b"application/json"
#: The names and numbers that need neither decoding nor validation.
_LOCK = re.compile(
    rb"/api/v1/locks/(?P<name>[\w.~-]+)\?session=(?P<session>[1-9][0-9]{0,17})"
    rb"(?:&wait=(?P<wait>[0-9]{1,5}))?"
)


class Coordination:
    """One request. It is the `Acting` of its own task."""

    def __init__(self, state: AppState, sender: Sender, connection: PlainConnection) -> None:
        self._state = state
        self._sender = sender
        self._connection = connection
        self._operation = ""
        self.caller = sender.caller
        self.has_written = False

    async def answer(self, head: Head, body: bytes) -> Response:
        """Raises what the route raises, and Unusual if repeating the request does no harm."""
        ACTING.set(self)
        if (head.method, head.target) == (b"POST", _TXN):
            return await self._change_keys(head, body)
        lock = _LOCK.fullmatch(head.target)
        if lock is None or body:
            raise Unusual
        await kv_sessions.notice_close()
        if self._connection.transport.is_closing():
            raise Unusual
        name, session, wait = lock["name"].decode(), int(lock["session"]), int(lock["wait"] or 0)
        if head.method == b"POST" and wait <= kv_sessions.MAX_WAIT_MS:
            rights = self._rights_for("takeLock")
            return respond(await kv_sessions.take_lock(self._state, rights, name, session, wait))
        if head.method == b"DELETE" and lock["wait"] is None:
            rights = self._rights_for("giveUpLock")
            await kv_sessions.give_up_lock(self._state.backend, rights, name, session)
            return Response(status_code=204)
        raise Unusual

    async def _change_keys(self, head: Head, body: bytes) -> Response:
        if head.headers.by_name.get(b"content-type", _JSON) != _JSON or len(body) > _MAX_TXN_BYTES:
            raise Unusual
        rights = self._rights_for("changeKeys")
        return await kv_txn.change_keys(self._state.backend, rights, parse_body(body, TxnRequest))

    def _rights_for(self, operation: str) -> Rights:
        self._operation = operation
        return self._sender.rights_for(operation)

    async def propose(
        self, propose: Propose, encoded: Sequence[bytes], commands: Sequence[object] | None
    ) -> list[object]:
        """See `ledger.access.acting`."""
        self.has_written = True
        if signs_keys(self.caller):
            now = self._state.backend.clock.now()
            encoded = [as_caller(self.caller, now, self._operation, "keys", x) for x in encoded]
        answers = await propose(encoded)
        if any(map(is_stale, answers)):
            raise Unusual  # The ledger has done nothing.
        return answers
