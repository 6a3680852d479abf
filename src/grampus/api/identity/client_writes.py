"""Lets a request with the header `Grampus-Write` take effect at most once, and never late.

Rule: routes do nothing for this. Whatever such a request proposes is wrapped in `Once`, and
`ledger/writes/` decides. If it proposes nothing, it still takes its ID before the response, because
another copy might find another state. `http_client/writes.py` is the other side.
"""

from __future__ import annotations

import asyncio
import hashlib
import random
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import msgspec

from grampus.api.backend import Backend
from grampus.api.stale_header import MAX_SILENCE_MS
from grampus.errors import GrampusError, OutcomeUnknown, ServerUnreachable
from grampus.http_client.writes import MAX_SPAN_MS
from grampus.ledger.access.acting import ACTING, Propose
from grampus.ledger.apply_versions import ONCE_VERSION
from grampus.ledger.commands import Command, encode_command
from grampus.ledger.deployments.commands import Deploy
from grampus.ledger.publishing.commands import PublishAll
from grampus.ledger.writes.commands import LATE, SUPERSEDED, Once

#: Key in the ASGI scope with the request's `ClientWrite`.
WRITE = "grampus.write"
_FORMAT = re.compile(
    r"([0-9a-f]{24}); until=([0-9]{1,15}); copy=([1-9][0-9]{0,8}); deadline=([0-9]{1,15})"
)
#: How long a client may ask the ledger to remember a write.
MAX_KEPT_MS = 2 * MAX_SPAN_MS
#: How long the response to a request that has proposed nothing waits for the ledger.
TAKE_TIMEOUT_S = 1.0
#: The fields that each server fills in differently for the same request.
_VARYING = frozenset({"at", "sealed", "until", "expires"})


class ClientWrite:
    """One receipt of one copy of a write."""

    def __init__(self, backend: Backend, header: re.Match[str], receipt: int = 0) -> None:
        self._backend = backend
        self._id = bytes.fromhex(header[1])
        self._until, self.copy, self._deadline = int(header[2]), int(header[3]), int(header[4])
        self.receipt = receipt or random.getrandbits(62) + 1
        #: Under the previous apply version, only this server checks the deadline.
        self.has_once = backend.reads.has_version(ONCE_VERSION)
        self._steps: dict[bytes, int] = {}
        self._proposals = 0
        self._was_late = False
        #: True once the ledger has said that the write belongs to this receipt.
        self.is_taken = False

    @property
    def is_refused(self) -> bool:
        """True if the deadline has passed before anything was done."""
        return self._was_late and self._proposals == 1

    def step_of(self, command: object) -> bytes:
        """Returns `Once.step`. Call it once for each command, in their order."""
        digest = hashlib.blake2b(msgspec.msgpack.encode(_steady(command)), digest_size=12).digest()
        self._steps[digest] = self._steps.get(digest, 0) + 1
        return b"%s%d" % (digest, self._steps[digest])

    def wrap(self, command: bytes, now: int, step: bytes = b"") -> bytes:
        if not self.has_once:
            return command
        write = self._deadline, self._until, self._id, self.copy, self.receipt
        return encode_command(Once(now, *write, step, command))

    async def propose(
        self, propose: Propose, encoded: Sequence[bytes], steps: Sequence[bytes]
    ) -> list[object]:
        """Raises ServerUnreachable or OutcomeUnknown if the ledger turns the write away."""
        self._proposals += 1
        answers: list[object] = [LATE]
        if (now := self._backend.clock.leader_now()) <= self._deadline:
            wrapped = [self.wrap(x, now, step) for x, step in zip(encoded, steps, strict=True)]
            answers = await propose(wrapped)
        if SUPERSEDED in answers:
            raise OutcomeUnknown(SUPERSEDED.reason)
        if LATE in answers:
            self._was_late = answers[0] == LATE
            if self.is_refused:
                raise ServerUnreachable(f"{LATE.reason}, so nothing was done")
            raise OutcomeUnknown(f"{LATE.reason}, and only a part of it was done")
        self.is_taken = self.has_once
        return answers

    async def take(self) -> None:
        """Tries to end all other copies. Without a leader, the response doesn't wait for that."""
        backend = self._backend
        if not self.has_once or self._proposals or backend.unheard() >= MAX_SILENCE_MS:
            return
        token = ACTING.set(None)
        try:
            with suppress(GrampusError, TimeoutError):
                async with asyncio.timeout(TAKE_TIMEOUT_S):
                    await backend.keys.writes.propose(self.wrap(b"", backend.clock.leader_now()))
                self.is_taken = True
        finally:
            ACTING.reset(token)


def read_write(backend: Backend, header: str, now: int, receipt: int = 0) -> ClientWrite | None:
    """Returns None unless the header has a deadline that the server can accept."""
    found = _FORMAT.fullmatch(header)
    if found is None or not now <= int(found[4]) <= int(found[2]) <= now + MAX_KEPT_MS:
        return None
    return ClientWrite(backend, found, receipt)


def _steady(value: object) -> Any:
    """Returns the parts of a command that are the same for each copy of its request."""
    if isinstance(value, Deploy | PublishAll) and not value.dry_run:
        # A request has only one of these. Its data is encoded already, with the server's time.
        return value.__struct_config__.tag
    if isinstance(value, Command):
        fields = (getattr(value, x) for x in value.__struct_fields__ if x not in _VARYING)
        return [value.__struct_config__.tag, *map(_steady, fields)]
    if isinstance(value, list | tuple) and value and isinstance(value[0], Command):
        return [_steady(each) for each in value]
    return value
