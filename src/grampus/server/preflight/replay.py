"""Sends the same requests to the live version and to the next one."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

from grampus.api.service_calls import ServiceReply
from grampus.domain.answer_quality import LABELS, PLAIN_CALLERS, STRICT_CALLERS
from grampus.errors import ServerUnreachable
from grampus.ledger.services.queries.preflights import Preflight, Revision
from grampus.server.preflight.calls import Calls
from grampus.server.preflight.holdout.predictions import Predictor, Replicas
from grampus.server.preflight.holdout.trial import try_holdout
from grampus.server.preflight.recorded import Answered, Recorded, name_requests
from grampus.server.preflight.report import Evidence, Report, weigh
from grampus.server.preflight.rules import (
    BlankOutputs,
    Verdict,
    find_recorded_fault,
    is_handled,
    judge_example,
    make_up_requests,
    refuse,
)

Send = Callable[[Revision], Awaitable[ServiceReply]]

#: The time for one recorded request.
RECORDED_S = 40.0
#: After this time no further one is sent, but a slow machine must not cut the check too short.
REPLAY_S, LEAST_REPLAYED = 60.0, 30
#: With fewer recorded requests, the example is tried too.
ENOUGH_RECORDED = 10
#: The live version gets so many requests twice, to find out what varies by itself.
MAX_REPEATED = 30
#: A replica refuses a larger request.
_MAX_EXAMPLE_BYTES = 16 << 20


class Replay:
    """One try. Its methods raise GrampusError if the preflight should be tried again."""

    def __init__(self, preflight: Preflight, calls: Calls, runs: Predictor | None = None) -> None:
        """`runs` predicts the holdout if the replicas can't."""
        self._predictor = runs or Replicas(calls)
        self._preflight = preflight
        self._calls = calls
        self._blanks = BlankOutputs()
        self._has_live = preflight.live.answers_since is not None
        self._answered: list[Answered] = []
        self._too_long = 0
        #: True if the next version has handled requests of callers, and missed none.
        self.is_tried = False

    async def run(self, recorded: Sequence[Recorded] = ()) -> Report:
        """Pass the same `recorded` for each try."""
        preflight = self._preflight
        verdict = await self._judge(recorded)
        if verdict.has_passed and self._blanks.are_found:
            reason = "all its answers had empty values, unlike the live version's"
            return Report(refuse(preflight.service, reason))
        if not (verdict.has_passed and preflight.compares):
            return Report(verdict)
        live = await self._read_parameters(preflight.live)
        new = await self._read_parameters(preflight.following)
        evidence = Evidence(
            recorded=[each for each in self._answered if each.request is not None],
            example=[each for each in self._answered if each.request is None],
            holdout=await try_holdout(self._predictor, preflight.following, preflight.live),
            live_labels=live.get(LABELS, ()),
            new_labels=new.get(LABELS, ()),
            too_long=self._too_long,
            has_plain_callers=bool(live.get(PLAIN_CALLERS)),
        )
        return await asyncio.to_thread(weigh, preflight, verdict, evidence)

    async def _read_parameters(self, revision: Revision) -> dict[str, Any]:
        return dict((await self._calls.describe(revision)).get("parameters", {}))

    async def _ask_next(self, send: Send) -> ServiceReply:
        reply = await send(self._preflight.following)
        return await send(self._preflight.following) if reply.status >= 500 else reply

    async def _is_telling(
        self, reply: ServiceReply, send: Send, without_live: bool, request: Recorded | None = None
    ) -> bool:
        """Returns True if either version handles the request. `reply` is the next one's."""
        live, may_be_blank = self._preflight.live, self._blanks.add(reply)
        if is_handled(reply) and not (may_be_blank or self._preflight.compares):
            return True
        other = await send(live) if self._has_live else None
        if may_be_blank:
            self._blanks.add_live(other)
        if not is_handled(reply):
            return without_live if other is None else is_handled(other)
        if other is None and request is not None:
            other = request.answer_of(live.model)
        if other is not None and (other.is_cut or reply.is_cut):
            self._too_long += 1
        elif other is not None and is_handled(other):
            self._answered.append(Answered(request, other.body, reply.body))
            await self._repeat(self._answered[-1], send)
        return True

    async def _repeat(self, answered: Answered, send: Send) -> None:
        if not (self._has_live and self._preflight.compares):
            return
        if sum(each.again is not None for each in self._answered) >= MAX_REPEATED:
            return
        if await asyncio.to_thread(answered.has_difference):
            reply = await send(self._preflight.live)
            answered.again = reply.body if is_handled(reply) and not reply.is_cut else None

    async def _judge(self, recorded: Sequence[Recorded]) -> Verdict:
        replies = await self._replay(recorded)
        handled = sum(map(is_handled, replies))
        self.is_tried = 0 < handled == len(replies)
        fault = find_recorded_fault(replies, what := name_requests(recorded))
        if fault or handled < ENOUGH_RECORDED:
            # The example's error can be quoted, so it says more.
            verdict = await self._try_example()
            if not verdict.has_passed or not (fault or handled):
                return verdict
        if fault:
            return refuse(self._preflight.service, fault)
        return Verdict(True, f"it handled {handled} of {len(replies)} {what}")

    async def _replay(self, recorded: Sequence[Recorded]) -> list[ServiceReply]:
        now, replies = asyncio.get_running_loop().time, []
        until = now() + REPLAY_S
        # One request may even crash a replica, or make it hang.
        odd = next((each for each in recorded if each.losses > 1), None)
        for at, each in enumerate(recorded):
            is_late = now() > until and at >= LEAST_REPLAYED
            if each is odd or (not self._preflight.compares if each.is_extra else is_late):
                continue
            send = partial(self._send, each=each)
            reply = await self._ask_next(send)
            was_handled = each.record.version == self._preflight.live.model and reply.status >= 400
            is_telling = await self._is_telling(reply, send, was_handled, each)
            if is_telling and not (each.is_extra and is_handled(reply)):
                replies.append(reply)
        return replies

    async def _send(self, revision: Revision, each: Recorded) -> ServiceReply:
        try:
            return await self._calls.send(revision, each.path, each.body, each.headers, RECORDED_S)
        except ServerUnreachable:
            each.losses += 1
            raise

    async def _try_example(self) -> Verdict:
        live, following = self._preflight.live, self._preflight.following
        if live.has_own_program or following.has_own_program:
            return Verdict(True, "it wasn't tried, because its program has its own API")
        described = await self._calls.describe(live)
        is_strict = bool(described.get("parameters", {}).get(STRICT_CALLERS))
        if example := await self._read_example():
            bodies, what = [example], f"the example of {live.model}"
        else:
            bodies, what = make_up_requests(described), f"a row with the inputs of {live.model}"
        replies = []
        for body in bodies:
            send = partial(self._calls.infer, body=body)
            reply = await self._ask_next(partial(send, is_strict=is_strict))
            # The live version has handled its stored example at its start.
            if await self._is_telling(reply, send, without_live=bool(example)):
                replies.append(reply)
        if not replies:
            why = "has no working example" if self._has_live else "doesn't answer"
            return Verdict(True, f"it wasn't tried, because {live.model} {why}")
        return judge_example(self._preflight.service, what, replies)

    async def _read_example(self) -> bytes:
        manifest = await self._calls.read_manifest(self._preflight.live)
        for file in manifest.files:
            if file.path == manifest.example and file.size <= _MAX_EXAMPLE_BYTES:
                return b"".join([await self._calls.read_blob(part) for part in file.parts])
        return b""
