"""Searches the logs of many runs, a page at a time.

Rule: a page begins no new log after `PAGE_S`, even if it has found nothing, and its cursor says
where to continue. So the server keeps nothing between requests, and a search stops with its client.
A search reads one log at a time, and rests in between while the server has other work.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import NamedTuple

from grampus.api.backend import Backend
from grampus.api.logs.cursor import MAX_PIECE_BYTES, STREAMS
from grampus.api.logs.missing import does_not_answer
from grampus.api.logs.reader import FINAL_WAIT_S, MIN_PAUSE_S, is_empty
from grampus.api.offloading.offload import offload_query
from grampus.api.requests import paging
from grampus.api.schemas.base import time_text
from grampus.api.schemas.runs.story import LogMatch, LogSearchPage, UnsearchedLog
from grampus.cluster.log_search import search_piece
from grampus.domain.run import AttemptState
from grampus.domain.run_warnings import MISSING_OUTPUT
from grampus.errors import GrampusError, NotFound
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.run_list import RunFilter
from grampus.ledger.runs.views import AttemptView, RunView
from grampus.protocol import LogChunk, ReadLog
from grampus.protocol.transfers import FoundLines

#: A page begins no further read after this time, in seconds.
PAGE_S = 1.0
#: A page also ends after this many runs and parts of logs, even if they were empty or unreachable.
PAGE_STEPS = 300
#: Number of runs, and of attempts, that one query reads.
_RUNS, _ATTEMPTS = 50, 200
#: While the cluster commits changes, all searches of a server together work a tenth of the time.
_BUSY_SHARE = 0.1
#: A search rests after so many seconds of work. A step counts up to the second time: more was
#: waiting for a node, which costs nothing.
_MIN_WORK_S, _MAX_WORK_S = 0.005, 0.03
#: Higher than the number of any run, task or attempt.
_TOP = 10**17
_GONE = "no node has this output any more"
_MASKING = "{} is still masking its secrets"


class Position(NamedTuple):
    """The next byte to search. Runs, tasks and attempts are counted downward."""

    seq: int = _TOP
    task: int = _TOP
    attempt: int = _TOP
    #: An index of `STREAMS`.
    stream: int = 0
    offset: int = 0


class LogSearch:
    """One page of a search. `count_searches` returns how many this server is running."""

    def __init__(
        self, backend: Backend, text: str, limit: int, count_searches: Callable[[], int]
    ) -> None:
        self._backend = backend
        self._text = text.encode()
        self._limit = limit
        self._count_searches = count_searches
        self._matches: list[LogMatch] = []
        self._unsearched: list[UnsearchedLog] = []
        self._runs = self._bytes = 0

    async def read_page(self, wanted: RunFilter, start: Position) -> LogSearchPage:
        now, cursor = asyncio.get_running_loop().time, None
        began = rested = now()
        applied = self._backend.status.applied_index
        index, count = applied(), 0
        async with aclosing(self._search_runs(wanted, start)) as steps:
            async for position in steps:
                count += 1
                is_full = len(self._matches) >= self._limit or count >= PAGE_STEPS
                if is_full or now() - began >= PAGE_S:
                    cursor = paging.of_numbers(position)
                    break
                if (worked := now() - rested) >= _MIN_WORK_S:
                    await asyncio.sleep(rest_s(worked, self._count_searches(), applied() > index))
                    rested, index = now(), applied()
        return LogSearchPage(
            items=self._matches, unsearched=self._unsearched, runs=self._runs, bytes=self._bytes,
            next=cursor,
        )  # fmt: skip

    async def _search_runs(self, wanted: RunFilter, at: Position) -> AsyncGenerator[Position]:
        """Yields where to continue after each step."""
        while runs := await offload_query(
            self._backend, RunQueries.runs, _RUNS, at.seq + 1, wanted
        ):
            for run in runs:
                at = at if at.seq == run.seq else Position(run.seq)
                self._runs += at.task == _TOP
                async with aclosing(self._search_run(run, at, wanted.active_since)) as steps:
                    async for position in steps:
                        yield position
                yield (at := Position(run.seq - 1))

    async def _search_run(
        self, run: RunView, at: Position, since: int | None
    ) -> AsyncGenerator[Position]:
        while attempts := await offload_query(
            self._backend, RunQueries.attempts_downward, run.id, at.task, at.attempt, _ATTEMPTS
        ):
            for task, attempt in attempts:
                if (at.task, at.attempt) != (task, attempt.attempt):
                    at = Position(run.seq, task, attempt.attempt)
                if since is not None and (attempt.ended or since) < since:
                    yield (at := at._replace(stream=len(STREAMS)))
                while at.stream < len(STREAMS):
                    offset = await self._search_log(run, attempt, at)
                    is_done = offset is None
                    at = at._replace(stream=at.stream + is_done, offset=offset or 0)
                    yield at
            if len(attempts) < _ATTEMPTS:
                return
            at = Position(run.seq, at.task, at.attempt - 1)

    async def _search_log(self, run: RunView, attempt: AttemptView, at: Position) -> int | None:
        """Searches the next part of a stream. Returns where to continue, or None at its end."""
        stream, room = STREAMS[at.stream], self._limit - len(self._matches)
        place = {
            "run": run.id, "workflow": run.workflow, "task": attempt.task, "stream": stream,
            "attempt": attempt.attempt, "started": time_text(attempt.started),
        }  # fmt: skip
        if (at.stream, at.offset) == (0, 0) and _has_lost_output(run, attempt):
            self._add_gap(place, Gap(f"{attempt.worker} could not store all of the output"))
        if is_empty(attempt, stream):
            return None
        request = ReadLog(
            attempt.session, attempt.n, run.id, attempt.task, attempt.attempt, stream, at.offset,
            MAX_PIECE_BYTES, find=self._text, max_lines=room,
        )  # fmt: skip
        try:
            chunk, found, gap = await self._read_masked(attempt, request)
        except GrampusError as error:
            gap = Gap(f"{attempt.worker} cannot be read: {error}", True)
            self._add_gap(place, Gap(_GONE) if isinstance(error, NotFound) else gap)
            return None
        self._bytes += found.next - at.offset - chunk.skipped
        self._matches += [
            LogMatch.model_validate(
                place | {"offset": offset, "text": line.decode(errors="replace")}
            )
            for offset, line in found.lines
        ]
        self._add_gap(place, gap)
        return None if found.is_done else found.next

    async def _read_masked(
        self, attempt: AttemptView, request: ReadLog
    ) -> tuple[LogChunk, FoundLines, Gap | None]:
        """Searches a part of a stream. Like a reader of the log, it waits up to `FINAL_WAIT_S` for
        the masking that follows the end of an attempt with secrets."""
        now = asyncio.get_running_loop().time
        deadline = now() + FINAL_WAIT_S
        written = attempt.stdout if request.stream == "stdout" else attempt.stderr
        while True:
            chunk = await self._backend.read_log(request)
            found = chunk.found or search_piece(chunk, self._text, request.max_lines)
            if not (found.is_done or chunk.skipped):
                return chunk, found, None
            # The ledger learns how much was written only after the masking.
            is_short = found.is_masking or (found.is_done and found.next < written)
            gap = find_gap(attempt, chunk, is_short or chunk.skipped > 0)
            if gap is None or gap.reason != _MASKING.format(attempt.worker) or now() >= deadline:
                return chunk, found, gap
            await asyncio.sleep(MIN_PAUSE_S)

    def _add_gap(self, place: dict[str, object], gap: Gap | None) -> None:
        if gap is not None:
            self._unsearched.append(UnsearchedLog.model_validate(place | gap._asdict()))


def _has_lost_output(run: RunView, attempt: AttemptView) -> bool:
    return any(
        each.text.startswith(MISSING_OUTPUT)
        for each in run.warnings
        if (each.task, each.attempt) == (attempt.task, attempt.attempt)
    )


def rest_s(worked_s: float, searches: int, is_busy: bool) -> float:
    """Returns the pause after a step with which `searches` searches together keep to their share
    of the time. On an idle server that is all of it."""
    return min(worked_s, _MAX_WORK_S) * (searches / (_BUSY_SHARE if is_busy else 1) - 1)


class Gap(NamedTuple):
    #: The same for all logs with the same cause, so that clients can group them.
    reason: str
    is_temporary: bool = False


def find_gap(attempt: AttemptView, chunk: LogChunk, lacks_bytes: bool) -> Gap | None:
    """Returns why a search hasn't seen all of a stream, or None if it has. `chunk` is its last one,
    or one after a gap. `lacks_bytes`: the attempt is known to have written more."""
    silent = [attempt.worker] * chunk.is_copy + [f"server {name}" for name in chunk.silent]
    if silent and (lacks_bytes or not chunk.end):
        if attempt.state is AttemptState.LOST and not chunk.silent:
            return Gap(f"the attempt was lost with {attempt.worker}, so its end may be missing")
        return Gap(does_not_answer(silent), True)
    if not lacks_bytes:
        return None
    if chunk.has_no_file:
        return Gap(_GONE)
    if chunk.skipped or chunk.end:
        return Gap("the log was too long, so its middle wasn't kept")
    return Gap(_MASKING.format(attempt.worker), True)
