"""Recognizes plain lists, transactions and requests for locks, which go straight to the functions
of their routes."""

from __future__ import annotations

import re
from collections.abc import Sequence
from urllib.parse import parse_qsl

from fastapi import Response

from grampus.api.dependencies import AppState
from grampus.api.http.plain_connection import PlainConnection
from grampus.api.http.plain_requests import Head
from grampus.api.identity.on_behalf import as_caller, signs_keys
from grampus.api.requests.bodies import parse_body
from grampus.api.responses import respond
from grampus.api.rights.rights import Rights
from grampus.api.routes.keys import kv, kv_sessions, kv_txn
from grampus.api.schemas.base import PAGE, PAGE_LIMIT
from grampus.api.schemas.keys.keys import TxnRequest
from grampus.api.short_path.sender import Sender
from grampus.api.short_path.shared import Unusual, as_write, is_turned_away, read_seen
from grampus.cluster.client_side.messages import View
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
_COUNT = re.compile(r"[1-9][0-9]{0,5}")


class Coordination:
    """One request. It is the `Acting` of its own task."""

    _head: Head

    def __init__(self, state: AppState, sender: Sender, connection: PlainConnection) -> None:
        self._state = state
        self._sender = sender
        self._connection = connection
        self._operation = ""
        self.caller = sender.caller
        self.has_written = False

    async def answer(self, head: Head, body: bytes) -> Response:
        """Raises what the route raises, and Unusual if repeating the request does no harm."""
        if head.method == b"GET":
            return await self._list_keys(head)
        self._head = head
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

    async def _list_keys(self, head: Head) -> Response:
        pairs = parse_qsl(head.target.partition(b"?")[2].decode(), keep_blank_values=True)
        query, headers = dict(pairs), head.headers.by_name
        if len(query) < len(pairs) or b"last-event-id" in headers:
            raise Unusual
        prefix, after = query.pop("prefix", ""), query.pop("after", "")
        limit = query.pop("limit", str(PAGE))
        if query or not _COUNT.fullmatch(limit) or int(limit) > PAGE_LIMIT:
            raise Unusual
        rights, view = self._rights_for("listKeys"), View(False, read_seen(head, self._state))
        response = await kv.list_keys(self._state, rights, view, prefix, int(limit), after)
        if not self._sender.is_current():
            raise Unusual
        return response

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
        encoded = [as_write(self._head, self._state, self._connection, x) for x in encoded]
        answers = await propose(encoded)
        if any(map(is_turned_away, answers)):
            raise Unusual  # The ledger has done nothing.
        return answers
