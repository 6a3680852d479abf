"""Finds a worker that has a blob which no server has any more.

There may be hundreds of workers, and as many tasks that need the same blob. So several workers are
asked at a time, each search has a deadline, and a worker is not asked again for some seconds.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple, Protocol

from grampus.domain.run import BLOB_LIMIT
from grampus.errors import GrampusError, Overloaded, ServerUnreachable
from grampus.protocol import BlobPiece, GetBlob, Message

#: Maximum number of workers that are asked for one blob at the same time.
MAX_AT_ONCE = 32
#: How long a worker may take to answer, and how long a search may take, in seconds.
ANSWER_TIMEOUT_S, SEARCH_TIMEOUT_S = 3.0, 10.0
#: How long a worker is not asked for the same blob again, in seconds, and the maximum number of
#: blobs for which that is known.
MEMORY_S, MAX_REMEMBERED = 10.0, 256


class Workers(Protocol):
    """The part of `WorkerConnections` that is used here."""

    def names(self) -> list[str]: ...
    async def request_worker(self, worker: str, message: Message, within: float) -> Message: ...


class _Known(NamedTuple):
    """What is known about one blob."""

    #: Time of the event loop when the last worker was asked.
    at: float
    asked: frozenset[str]
    #: Those of `asked` that have not answered. They may have the blob.
    silent: frozenset[str]


class WorkerSearch:
    """Asks the workers that are connected to this server."""

    def __init__(self, workers: Workers) -> None:
        self._workers = workers
        self.request = workers.request_worker
        #: By hash. The oldest search comes first.
        self._known: dict[str, _Known] = {}

    async def find(self, hash: str) -> str | None:
        """Returns the first worker that says that it has the blob, or None."""
        asked = self._recent(hash).asked
        names = [name for name in self._workers.names() if name not in asked]
        left, owners, others = names.copy(), list[str](), set[str]()
        # When the time is over, `unanswered` tells which workers are left.
        with suppress(TimeoutError):
            async with asyncio.timeout(SEARCH_TIMEOUT_S), asyncio.TaskGroup() as group:
                asking = set[asyncio.Task[tuple[str, bool | None]]]()
                while (left or asking) and not owners:
                    while left and len(asking) < MAX_AT_ONCE:
                        asking.add(group.create_task(self._ask(left.pop(0), hash)))
                    done, asking = await asyncio.wait(asking, return_when=asyncio.FIRST_COMPLETED)
                    answers = [task.result() for task in done]
                    owners += [name for name, has_it in answers if has_it]
                    others.update(name for name, has_it in answers if has_it is False)
                for task in asking:
                    task.cancel()
        if owners:
            # If this worker cannot deliver the blob now, another search asks the rest.
            self._remember(hash, {owners[0], *others}, {owners[0]})
            return owners[0]
        if names:
            now_asked = set(names) - set(left)
            self._remember(hash, now_asked, now_asked - others)
        return None

    def unanswered(self, hash: str, present: Iterable[str] = ()) -> set[str]:
        """Returns the workers that may have the blob, because they were not asked lately, have not
        answered, or did not send it. `present` are workers that may not be connected yet."""
        known = self._recent(hash)
        return {*self._workers.names(), *present} - known.asked | known.silent

    async def _ask(self, worker: str, hash: str) -> tuple[str, bool | None]:
        """Returns the name of the worker and whether it has the blob; None if it does not answer in
        time, or not now."""
        # There is no data at this position, so the answer has only the size.
        question = GetBlob(hash, BLOB_LIMIT)
        try:
            answer = await self._workers.request_worker(worker, question, ANSWER_TIMEOUT_S)
        except (ServerUnreachable, Overloaded):
            return worker, None
        except GrampusError:
            return worker, False
        return worker, isinstance(answer, BlobPiece) and answer.size >= 0

    def _recent(self, hash: str) -> _Known:
        known = self._known.get(hash)
        if known is None or asyncio.get_running_loop().time() - known.at > MEMORY_S:
            return _Known(0.0, frozenset(), frozenset())
        return known

    def _remember(self, hash: str, asked: set[str], silent: set[str]) -> None:
        before = self._recent(hash)
        self._known.pop(hash, None)
        self._known[hash] = _Known(
            asyncio.get_running_loop().time(), before.asked | asked, before.silent | silent
        )
        while len(self._known) > MAX_REMEMBERED:
            del self._known[next(iter(self._known))]
