"""Sends the same requests to the live version and to the next one, through the leader's gateway."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

import msgspec

from grampus.api.service_calls import ServiceCall, ServiceReply
from grampus.auth.endpoints import service_token
from grampus.domain.answer_quality import STRICT_CALLERS
from grampus.domain.model import read_manifest
from grampus.domain.service import service_path
from grampus.errors import ServerUnreachable
from grampus.ledger.services.queries.preflights import Preflight, Revision
from grampus.server.preflight.recorded import Recorded
from grampus.server.preflight.rules import (
    BlankOutputs,
    Verdict,
    find_recorded_fault,
    is_handled,
    judge_example,
    make_up_requests,
    refuse,
)

Ask = Callable[[ServiceCall], Awaitable[ServiceReply]]
ReadBlob = Callable[[str], Awaitable[bytes]]

TIMEOUT_S = 300.0
#: The time for one recorded request, and the time after which no further one is sent.
RECORDED_S, REPLAY_S = 40.0, 30.0
#: With fewer recorded requests, the example is tried too.
ENOUGH_RECORDED = 10
#: A replica refuses a larger request.
_MAX_EXAMPLE_BYTES = 16 << 20


class LiveUnavailable(ServerUnreachable):
    """The live version gave no answer to compare with. That isn't the next version's fault."""


class Replay:
    """Its methods raise GrampusError if the preflight should be tried again."""

    def __init__(self, preflight: Preflight, key: bytes, ask: Ask, read_blob: ReadBlob) -> None:
        """`key` is the one from which the tokens of services are derived."""
        self._preflight = preflight
        self._token = service_token(key, preflight.service, preflight.token_number)
        self._ask = ask
        self._read_blob = read_blob
        self._blanks = BlankOutputs()
        self._has_live = preflight.live.answers_since is not None
        self._waits_for_live = True

    async def run(
        self, recorded: Sequence[Recorded] = (), *, waits_for_live: bool = True
    ) -> Verdict:
        """Pass the same `recorded` for each try. Unless it `waits_for_live`, it goes on without a
        live version that doesn't answer."""
        self._waits_for_live = waits_for_live
        verdict = await self._judge(recorded)
        if verdict.has_passed and self._blanks.are_found:
            reason = "all its answers had empty values, unlike the live version's"
            return refuse(self._preflight.service, reason)
        return verdict

    async def _ask_live(
        self, ask: Callable[[Revision], Awaitable[ServiceReply]]
    ) -> ServiceReply | None:
        try:
            return await ask(self._preflight.live) if self._has_live else None
        except ServerUnreachable as error:
            if self._waits_for_live:
                raise LiveUnavailable(str(error)) from None
            self._has_live = False
            return None

    async def _is_telling(
        self,
        reply: ServiceReply,
        ask: Callable[[Revision], Awaitable[ServiceReply]],
        without_live: bool,
    ) -> bool:
        """Returns True if either version handles the request. `reply` is the next one's."""
        if self._blanks.add(reply):
            self._blanks.add_live(await self._ask_live(ask))
        if is_handled(reply):
            return True
        other = await self._ask_live(ask)
        return without_live if other is None else is_handled(other)

    async def _judge(self, recorded: Sequence[Recorded]) -> Verdict:
        replies = await self._replay(recorded)
        handled, fault = sum(map(is_handled, replies)), find_recorded_fault(replies)
        if fault or handled < ENOUGH_RECORDED:
            # The example's error can be quoted, so it says more.
            verdict = await self._try_example()
            if not verdict.has_passed or not (fault or handled):
                return verdict
        if fault:
            return refuse(self._preflight.service, fault)
        return Verdict(True, f"it handled {handled} of {len(replies)} recorded requests")

    async def _replay(self, recorded: Sequence[Recorded]) -> list[ServiceReply]:
        live, following = self._preflight.live, self._preflight.following
        now, replies = asyncio.get_running_loop().time, []
        until = now() + REPLAY_S
        # One request may even crash a replica, or make it hang.
        odd = next((each for each in recorded if each.losses > 1), None)
        for each in recorded:
            if each is odd or now() > until:
                continue
            reply = await self._send(following, each)
            was_handled = each.version == live.model and reply.status >= 400
            if await self._is_telling(reply, partial(self._send, each=each), was_handled):
                replies.append(reply)
        return replies

    async def _send(self, revision: Revision, each: Recorded) -> ServiceReply:
        try:
            return await self._call(revision, each.path, each.body, each.headers, RECORDED_S)
        except ServerUnreachable:
            each.losses += revision is self._preflight.following
            raise

    async def _try_example(self) -> Verdict:
        live, following = self._preflight.live, self._preflight.following
        if live.has_own_program or following.has_own_program:
            return Verdict(True, "it wasn't tried, because its program has its own API")
        described = await self._describe_live()
        is_strict = bool(described.get("parameters", {}).get(STRICT_CALLERS))
        if example := await self._read_example():
            bodies, what = [example], f"the example of {live.model}"
        else:
            bodies, what = make_up_requests(described), f"a row with the inputs of {live.model}"
        replies = []
        for body in bodies:
            reply = await self._infer(following, body, is_strict)
            # The live version has handled its stored example at its start.
            ask = partial(self._infer, body=body, is_strict=False)
            if await self._is_telling(reply, ask, without_live=bool(example)):
                replies.append(reply)
        if not replies:
            why = "has no working example" if self._has_live else "doesn't answer"
            return Verdict(True, f"it wasn't tried, because {live.model} {why}")
        return judge_example(self._preflight.service, what, replies)

    async def _describe_live(self) -> dict[str, Any]:
        reply = await self._ask_live(partial(self._call, path="/example", body=None, headers={}))
        if reply is None or reply.status != 200 or reply.is_cut:
            return {}
        return msgspec.json.decode(reply.body, type=dict)

    async def _read_example(self) -> bytes:
        manifest = read_manifest(await self._read_blob(self._preflight.live.manifest))
        for file in manifest.files:
            if file.path == manifest.example and file.size <= _MAX_EXAMPLE_BYTES:
                return b"".join([await self._read_blob(part) for part in file.parts])
        return b""

    async def _infer(self, revision: Revision, body: bytes, is_strict: bool) -> ServiceReply:
        version = revision.model.rpartition("@")[2]
        path = f"/v2/models/{self._preflight.service}/versions/{version}/infer"
        headers = {} if is_strict else {"Ignore-Unknown-Inputs": "true"}
        return await self._call(revision, path, body, headers)

    async def _call(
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
        }
        path = service_path(self._preflight.service) + path
        reply = await self._ask(ServiceCall(path, headers, body, timeout_s))
        if reply.status == 401 and revision.has_own_program:
            return reply  # It may want a header of its own, which no record has.
        if reply.status in (401, 429, 502, 503, 504):
            # The gateway may not know the replica yet, or its worker has gone.
            raise ServerUnreachable(f"a request to {revision.model} got status {reply.status}")
        return reply
