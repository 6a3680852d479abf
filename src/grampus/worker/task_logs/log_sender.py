"""Sends the output of attempts to the leader, which keeps copies on two servers.

Once a second, and soon after a failure, it reads all running attempts and those that have ended
since. New output is sent to the leader in a message of many parts, over the bulk connection; the
next message follows the answer. The answer contains the position from which each stream has to
continue. So a new leader, or a server that has lost its copy, gets everything again. An ended
stream that has to continue from an earlier position waits for the next pass, so that it does not
delay the others.

Of long streams only the beginning and the end are sent. While an attempt writes faster than
`MAX_LIVE_BYTES` a second, the newest bytes are sent, with gaps before them: if its machine is lost,
its last lines are the most useful ones. Output is read through `AttemptLogs`, so values of secrets
are masked. Output that is sent late has the times that the worker recorded (`timed_parts`).
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import accumulate

from grampus.clock import Clock
from grampus.errors import GrampusError
from grampus.protocol import LogChunk, LogPart, LogsStored, Message, PutLogs, ReadLog
from grampus.protocol.logs import HEAD_BYTES, MAX_MESSAGE_BYTES, MAX_PART_BYTES, TAIL_BYTES, Stream
from grampus.protocol.session import MAX_RESULTS
from grampus.worker.output.log_times import LogTimes
from grampus.worker.output.logs import AttemptLogs
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging.staged_attempts import RunningAttempt, split_stem
from grampus.worker.task_logs.timed_parts import divide
from grampus.worker.task_logs.unsent_logs import UnsentLogs, UnsentStream

log = logging.getLogger("grampus.worker")

#: Time between two passes over all attempts, in seconds.
INTERVAL_S = 1.0
#: How long the leader may take to store a message, in seconds.
STORE_TIMEOUT_S = 30.0
#: Maximum delay with which the warden reports the end of an attempt, in seconds. Its slot may run
#: the next attempt by then.
CONFIRM_S = 0.25
#: Time from a failure to the next pass, and between two passes while the worker stops, in seconds.
SHORT_PAUSE_S = 0.05
#: Pause while the servers have no room for logs, in seconds.
NO_ROOM_PAUSE_S = 30.0
#: When more than twice as many ended streams wait to be sent, this number of the oldest ones stays
#: on this machine only.
MAX_ENDED = 10_000
#: Maximum number of streams in a message.
MAX_STREAMS = 500
#: An ended stream stays on this machine only after the servers have asked this many times for an
#: earlier position, without progress.
MAX_RETURNS = 10
#: How many bytes of a running attempt's stream are sent in one pass.
MAX_LIVE_BYTES = MAX_MESSAGE_BYTES
#: Output that may be older than this when it is read gets its recorded times, in ms.
LATE_MS = 2000
#: All output of a shorter attempt gets the time of its end, so no times have to be read; in ms.
_SHORT_ATTEMPT_MS = 500
#: A part takes at least this much of the room of a message, in bytes. This limits their number.
_MIN_PART_BYTES = 256
_STREAMS: tuple[Stream, ...] = ("stdout", "stderr", "metrics")


@dataclass(slots=True, eq=False)
class _Stream:
    """An output stream of an attempt, and how far it was sent."""

    n: int
    stem: str
    name: Stream
    #: The slot in which its attempt runs; None after its end.
    slot: int | None
    #: Position of the next part.
    offset: int = 0
    #: When the attempt ended, in ms.
    ended_at: int = 0
    failed: bool = False
    #: How many bytes it wrote; known after its end.
    written: int = 0
    #: True if nothing more of it is sent before the next pass.
    is_done: bool = False
    #: The worker session in which the attempt has ended.
    session: int | None = None
    #: The furthest position from which the servers have asked for it again after its end, and how
    #: often they have asked since.
    returned_to: int = -1
    returns: int = 0
    #: How far it was written when it was last read to its end, and when that was, in ms.
    seen_size: int = 0
    seen_at: int = 0


class LogSender:
    def __init__(
        self,
        logs: AttemptLogs,
        times: LogTimes,
        running: Callable[[], Iterable[RunningAttempt]],
        session: Callable[[], int | None],
        is_wanted: Callable[[], bool | None],
        request: Callable[[Message, float], Awaitable[Message]],
        clock: Clock,
        unsent: UnsentLogs,
    ) -> None:
        """`running` returns the attempts that run now, `session` the session of this worker, and
        `is_wanted` whether the servers keep copies; None if that is not known yet. `request` sends
        a request to the leader and waits this many seconds for the answer. `unsent` has what an
        earlier process of this worker did not send."""
        self._logs = logs
        self._times = times
        self._running = running
        self._current_session = session
        self._request = request
        self._is_wanted = is_wanted
        self._clock = clock
        self._session: int | None = None
        #: Streams of running attempts, by number of the attempt and name of the stream.
        self._streams: dict[tuple[int, str], _Stream] = {}
        #: Streams of ended attempts, the oldest first. They leave when everything was sent.
        self._ended: dict[tuple[int, str], _Stream] = {}
        self._unsent = unsent
        #: Session and number of the last attempts whose output the servers will never get in full.
        self._partial: deque[tuple[int | None, int]] = deque(maxlen=MAX_RESULTS)
        self._has_failed = asyncio.Event()
        self._busy = asyncio.Lock()

    def on_ended(self, stem: str, notice: Ended, metrics: int = 0) -> None:
        """Queues the output of an ended attempt that was not sent yet. `metrics` is the size of
        that stream."""
        has_failed = notice.cause != "exit" or notice.exit != 0
        written = {"stdout": notice.stdout, "stderr": notice.stderr, "metrics": metrics}
        session = self._current_session()
        for name in _STREAMS:
            key = (notice.n, name)
            stream = self._streams.pop(key, None)
            if not written[name]:
                continue
            # One with another stem belongs to the last session, whose numbers are used again.
            if stream is None or stream.stem != stem:
                stream = _Stream(notice.n, stem, name, None)
            if self._is_wanted() is not False:
                if notice.took is not None and notice.took < _SHORT_ATTEMPT_MS:
                    stream.seen_at = max(stream.seen_at, notice.at - notice.took)
                stream.slot, stream.ended_at, stream.failed = None, notice.at, has_failed
                stream.written, stream.session = written[name], session
                # The next pass sends all ended streams together, instead of one message for each
                # short attempt.
                stream.is_done = True
                self._ended[key] = stream
                if stream.written > HEAD_BYTES + TAIL_BYTES:
                    self._partial.append((session, notice.n))
                if session is not None:
                    self._unsent.add(_to_remember(stream, session))
                if has_failed:
                    self._has_failed.set()
        if len(self._ended) > 2 * MAX_ENDED:
            log.warning("the servers get output too slowly: that of old attempts stays here only")
            for oldest in list(self._ended)[:MAX_ENDED]:
                del self._ended[oldest]
                self._partial.append((session, oldest[0]))

    async def run(self) -> None:
        """Runs until it is cancelled."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(INTERVAL_S):
                    await self._has_failed.wait()
                    await asyncio.sleep(SHORT_PAUSE_S)
            self._has_failed.clear()
            try:
                has_room = await self._send_new()
            except (GrampusError, OSError) as error:
                log.debug("output is sent later: %s", error)
            else:
                if not has_room:
                    await asyncio.sleep(NO_ROOM_PAUSE_S)

    def unsent(self) -> set[int]:
        """Returns the numbers of the ended attempts whose output is still to be sent."""
        return {n for n, _ in self._ended}

    def incomplete(self) -> tuple[int, ...]:
        """Returns the numbers of the last attempts with output that only this machine has."""
        partial = {n for session, n in self._partial if session == self._current_session()}
        return tuple(sorted(partial | self.unsent())[-MAX_RESULTS:])

    async def finish(self, within: float) -> None:
        """Sends the remaining output of ended attempts, because this worker stops. Takes at most
        `within` seconds."""
        try:
            async with asyncio.timeout(within):
                while self._is_wanted() and self._ended:
                    if not await self._send_new():
                        break
                    await asyncio.sleep(SHORT_PAUSE_S)
        except (GrampusError, TimeoutError) as error:
            log.warning("some output stays on this machine only: %s", str(error) or "no response")

    async def _send_new(self) -> bool:
        """Makes one pass: sends the new output of all attempts. Returns False if the servers have
        no room for it."""
        async with self._busy:
            self._update_streams()
            if not self._is_wanted() or self._session is None:
                return True
            # The output of ended attempts is complete, and need not wait for `CONFIRM_S`.
            has_room = await self._send(self._ended)
            if self._unsent.is_outdated(len(self._ended)):
                self._unsent.replace(
                    _to_remember(stream, self._session) for stream in self._ended.values()
                )
            return has_room and await self._send(self._streams)

    async def _send(self, among: dict[tuple[int, str], _Stream]) -> bool:
        """Sends the new output of these streams. Returns False if the servers have no room."""
        while streams := [each for each in among.values() if not each.is_done][:MAX_STREAMS]:
            parts = await asyncio.to_thread(self._read, streams)
            if any(slot is not None for _, slot, _ in parts):
                await asyncio.sleep(CONFIRM_S)
            # The files of a slot belong to another attempt when this one has ended.
            slots = {attempt.n: attempt.slot for attempt in self._running()}
            found = [
                (stream, divided)
                for stream, slot, divided in parts
                if slot == (None if stream.slot is None else slots.get(stream.n))
            ]
            if not found:
                continue
            message = PutLogs(self._session or 0, [part for _, each in found for part in each])
            answer = await self._request(message, STORE_TIMEOUT_S)
            if not isinstance(answer, LogsStored) or not answer.stored:
                return False
            # Of a divided part only the last answer counts, because it includes the others.
            ends = accumulate(len(divided) for _, divided in found)
            for (stream, divided), end in zip(found, ends, strict=True):
                self._on_stored(stream, divided[-1], answer.next[end - 1])
        return True

    def _update_streams(self) -> None:
        """Adds the attempts that have started, and forgets those that are lost."""
        if (session := self._current_session()) != self._session:
            if self._session is not None:
                # Numbers begin at 1 again, and the server accepts only those of the new session.
                self._streams.clear()
                self._ended = {
                    key: each for key, each in self._ended.items() if each.session == session
                }
            self._session = session
            for each in self._unsent.take():
                if each.session == session:
                    self._logs.remember_length(each.stem, each.name, each.written)
                    stream = _Stream(
                        each.n, each.stem, each.name, None, 0,
                        each.ended_at, each.failed, each.written, session=session,
                    )  # fmt: skip
                    self._ended.setdefault((each.n, each.name), stream)
        if self._is_wanted() is False:
            self._ended.clear()
        known, self._streams = self._streams, {}
        for n, stem, slot in self._running():
            for name in _STREAMS:
                stream = known.get((n, name)) or _Stream(n, stem, name, slot)
                stream.slot = slot
                self._streams[n, name] = stream
        for stream in (*self._ended.values(), *self._streams.values()):
            stream.is_done = False

    def _read(self, streams: list[_Stream]) -> list[tuple[_Stream, int | None, list[LogPart]]]:
        """Reads from each stream, with the slot in which its attempt runs, until the message is
        full. Runs on a thread."""
        found, room = [], MAX_MESSAGE_BYTES
        for stream in streams:
            if room < MAX_PART_BYTES:
                break
            slot = stream.slot
            for part in self._parts_of(stream, slot, room):
                divided = self._divide(stream, part)
                found.append((stream, slot, divided))
                room -= sum(max(len(each.data), _MIN_PART_BYTES) for each in divided)
                if sum(len(each.data) for each in divided) < len(part.data):
                    break
        return found

    def _divide(self, stream: _Stream, part: LogPart) -> list[LogPart]:
        """Returns the part, divided by its recorded times unless all of it is new."""
        is_new = part.offset >= stream.seen_size and part.at - stream.seen_at <= LATE_MS
        if is_new or not part.data or stream.name == "metrics":
            return [part]
        stop = part.offset + len(part.data)
        try:
            return divide(part, self._times.recorded(stream.stem, stream.name, part.offset, stop))
        except OSError as error:
            log.info("the times of %s cannot be read: %s", stream.stem, error)
            return [part]

    def _parts_of(self, stream: _Stream, slot: int | None, room: int) -> Iterator[LogPart]:
        """Yields the next parts of a stream: a single one after the end of its attempt; before, all
        that are sent in this pass."""
        session, now, offset = self._session or 0, self._clock.now(), stream.offset
        at = now if slot is not None else min(now, stream.ended_at)
        left = MAX_PART_BYTES if slot is None else min(room, MAX_LIVE_BYTES)
        reach = TAIL_BYTES if slot is None else left
        chunk = self._read_from(session, stream, slot, offset)
        if offset >= HEAD_BYTES and chunk.size - offset > reach:
            chunk = self._read_from(session, stream, slot, chunk.size - reach)
        # An ended attempt has neither data nor an end while its secrets are being masked.
        stream.is_done = slot is not None or not (chunk.data or chunk.end)
        while chunk.data or (slot is None and chunk.end):
            yield LogPart(
                stream.n, stream.name, chunk.offset, chunk.data, at,
                max(0, chunk.offset - offset), chunk.end, stream.failed,
            )  # fmt: skip
            offset = chunk.offset + len(chunk.data)
            left -= len(chunk.data)
            if offset >= chunk.size:
                stream.seen_size, stream.seen_at = offset, now
            if left <= 0 or len(chunk.data) < MAX_PART_BYTES:
                return
            chunk = self._read_from(session, stream, slot, offset, min(left, MAX_PART_BYTES))

    def _read_from(
        self,
        session: int,
        stream: _Stream,
        slot: int | None,
        offset: int,
        limit: int = MAX_PART_BYTES,
    ) -> LogChunk:
        run, task, attempt = split_stem(stream.stem)
        request = ReadLog(session, stream.n, run, task, attempt, stream.name, offset, limit)
        try:
            return self._logs.read(request, slot)
        except OSError as error:
            # An attempt may have replaced its file by something else.
            log.info("%s of %s cannot be sent: %s", stream.name, stream.stem, error)
            return LogChunk(offset, b"", slot is None)

    def _on_stored(self, stream: _Stream, part: LogPart, position: int) -> None:
        stream.offset = position
        if position >= part.offset + len(part.data):
            if part.end:
                self._ended.pop((stream.n, stream.name), None)
        elif stream.slot is None:
            self._on_returned(stream, position)

    def _on_returned(self, stream: _Stream, position: int) -> None:
        """Handles an answer by which the servers lack bytes before the last part of an ended
        stream."""
        stream.is_done = True
        if position > stream.returned_to:
            stream.returned_to, stream.returns = position, 0
        stream.returns += 1
        if stream.returns >= MAX_RETURNS:
            log.warning(
                "%s of %s stays on this machine only: the servers have asked %d times for what "
                "follows byte %d", stream.name, stream.stem, stream.returns, position,
            )  # fmt: skip
            self._partial.append((stream.session, stream.n))
            self._ended.pop((stream.n, stream.name), None)


def _to_remember(stream: _Stream, session: int) -> UnsentStream:
    return UnsentStream(
        session, stream.n, stream.stem, stream.name,
        stream.ended_at, stream.failed, stream.written,
    )  # fmt: skip
