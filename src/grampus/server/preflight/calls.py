"""Sends requests to one revision of a service, through the leader's gateway."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from grampus.api.service_calls import ServiceCall, ServiceReply
from grampus.domain.model import Manifest, read_manifest
from grampus.domain.service import service_path
from grampus.errors import ServerUnreachable
from grampus.ledger.services.queries.preflights import Revision

Ask = Callable[[ServiceCall], Awaitable[ServiceReply]]
ReadBlob = Callable[[str], Awaitable[bytes]]

TIMEOUT_S = 300.0
#: The pauses before a request to a busy replica is sent again.
BUSY_PAUSES_S: tuple[float, ...] = (0.1, 0.5, 2.0)


class Calls:
    """Its methods raise GrampusError if the check should be repeated."""

    def __init__(self, service: str, token: str, ask: Ask, read_blob: ReadBlob) -> None:
        self._service, self._token, self._ask = service, token, ask
        self.read_blob = read_blob

    async def read_manifest(self, revision: Revision) -> Manifest:
        return read_manifest(await self.read_blob(revision.manifest))

    async def describe(self, revision: Revision) -> dict[str, Any]:
        """Returns the replica's example, whose `parameters` say more about its model, or {}."""
        if revision.has_own_program or revision.answers_since is None:
            return {}
        reply = await self.send(revision, "/example", None, {})
        if reply.status != 200 or reply.is_cut:
            return {}
        return msgspec.json.decode(reply.body, type=dict)

    async def infer(self, revision: Revision, body: bytes, is_strict: bool = False) -> ServiceReply:
        version = revision.model.rpartition("@")[2]
        path = f"/v2/models/{self._service}/versions/{version}/infer"
        headers = {} if is_strict else {"Ignore-Unknown-Inputs": "true"}
        return await self.send(revision, path, body, headers)

    async def send(
        self,
        revision: Revision,
        path: str,
        body: bytes | None,
        headers: dict[str, str],
        timeout_s: float = TIMEOUT_S,
    ) -> ServiceReply:
        headers = headers | {
            "Authorization": f"Bearer {self._token}",
            "Grampus-Revision": str(revision.number),
            "Grampus-Preflight": "true",
        }
        call = ServiceCall(service_path(self._service) + path, headers, body, timeout_s)
        reply = await self._ask(call)
        for pause in BUSY_PAUSES_S:
            if reply.status == 429:
                await asyncio.sleep(pause)
                reply = await self._ask(call)
        if reply.status == 401 and revision.has_own_program:
            return reply  # It may want a header of its own, which no record has.
        if reply.status in (401, 429, 502, 503, 504):
            # The gateway may not know the replica yet, or its worker has gone.
            raise ServerUnreachable(f"a request to {revision.model} got status {reply.status}")
        return reply
