"""Reads the header `Grampus-Write`, and tells the client what has become of its write."""

from __future__ import annotations

from functools import partial

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from grampus.api.backend import Backend
from grampus.api.headers import header_of
from grampus.api.http.plain_connection import connection_of
from grampus.api.identity.client_writes import WRITE, ClientWrite, read_write
from grampus.api.problems import address, problem
from grampus.http_client.writes import SETTLED_HEADER, TIME_HEADER, WRITE_HEADER

_WRITE, _TIME, _SETTLED = (x.lower().encode() for x in (WRITE_HEADER, TIME_HEADER, SETTLED_HEADER))
#: Frequent operations whose first copy needn't take its ID. If it proposes nothing, it only reads.
_MOSTLY_READS = frozenset({
    "addCalls", "answerAirflowTask", "callMlflow", "fetchNoteFiles", "findMissingDatasetParts",
    "getDatasetParts", "planDeployment", "planRerun", "previewBackfill",
})  # fmt: skip


class WriteHeaders:
    """ASGI middleware around `OnBehalf`, which passes each proposal to the `ClientWrite`."""

    def __init__(self, app: ASGIApp, backend: Backend) -> None:
        self._app = app
        self._backend = backend

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if "caller" not in scope or not (header := header_of(scope, _WRITE)):
            await self._app(scope, receive, send)
            return
        connection, now = connection_of(scope), self._backend.clock.leader_now()
        receipt = 0 if connection is None else connection.take_receipt()
        if (write := read_write(self._backend, header, now, receipt)) is None:
            detail = f"the deadline of this request has passed, or {WRITE_HEADER} has none"
            headers = {TIME_HEADER: str(now)}
            await problem("deadline", detail, address(scope), headers=headers)(scope, receive, send)
            return
        scope[WRITE] = write
        await self._app(scope, receive, partial(self._respond, scope, write, send))

    async def _respond(self, scope: Scope, write: ClientWrite, send: Send, sent: Message) -> None:
        if sent["type"] == "http.response.start":
            status, headers = sent["status"], list(sent.get("headers", ()))
            only_reads = getattr(scope.get("route"), "operation_id", "") in _MOSTLY_READS
            is_final = status < 500 and status != 429
            if is_final and (write.copy > 1 or not (only_reads or status == 403)):
                await write.take()
            if write.is_refused:
                headers.append((_TIME, b"%d" % self._backend.clock.leader_now()))
            elif write.is_taken and write.copy > 1:
                headers.append((_SETTLED, b"true"))
            sent["headers"] = headers
        await send(sent)
