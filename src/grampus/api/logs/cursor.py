"""Reads one output stream of an attempt, in pieces that never divide a character.

A part of a stream begins with the whole character that contains its first byte, and leaves out a
character that continues after its last byte. So adjacent parts together are the whole text.
"""

from __future__ import annotations

import codecs
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Literal

import msgspec

from grampus.api.backend import LogReading
from grampus.api.logs.missing import KEPT_ATTEMPTS, does_not_answer, find_missing
from grampus.api.logs.order import sections
from grampus.api.logs.text import CharacterReader, MatchingLineReader, Part, PartReader
from grampus.api.schemas.base import time_text
from grampus.api.schemas.runs.story import LogEntry, MissingKind
from grampus.domain.run import FINAL_ATTEMPT, FINAL_TASK
from grampus.errors import GrampusError, NotFound
from grampus.ledger.bookings.queries import tasks_and_members
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.views import AttemptView
from grampus.protocol import LogChunk, ReadLog

Stream = Literal["stdout", "stderr", "metrics"]
STREAMS: tuple[Stream, Stream] = ("stdout", "stderr")
#: Maximum size of a piece in bytes, which is also the maximum that a worker returns at once.
MAX_PIECE_BYTES = 256 * 1024
#: Maximum number of bytes of a UTF-8 character before its last byte.
_MAX_LEAD = 3


class Selected(msgspec.Struct, frozen=True):
    """What the ledger says about the selected logs."""

    #: In the order of their start.
    attempts: list[AttemptView]
    #: The number of each task's newest attempt.
    newest: dict[str, int]
    have_tasks_ended: bool

    def __reduce__(self) -> tuple[object, ...]:
        """The server decodes this several times faster than a pickle."""
        return _decode_selected, (msgspec.msgpack.encode(self),)


def _decode_selected(data: bytes) -> Selected:
    return msgspec.msgpack.decode(data, type=Selected, strict=False)


@dataclass(frozen=True, slots=True)
class Selection:
    """Selects logs. None means all."""

    task: str | None = None
    attempt: int | None = None
    stream: Stream | None = None
    #: Number of bytes to skip at the beginning of each stream.
    offset: int = 0
    #: Maximum number of bytes of each stream after `offset`.
    limit: int | None = None
    #: Only this number of bytes at the end of each stream. Cannot be combined with `offset` and
    #: `limit`.
    tail: int | None = None
    #: Only lines that contain this text.
    grep: str | None = None
    #: True if each piece has the time when it was written. A piece then covers about one second.
    timestamps: bool = False

    def read(self, queries: RunQueries, run: str) -> Selected:
        if self.task is None:
            tasks = tasks_and_members(queries, run)
        else:
            view = queries.task(run, self.task)
            tasks = [] if view is None else [view]
        attempts = [a for task in tasks for a in task.attempts if self.attempt in (None, a.attempt)]
        return Selected(
            sorted(attempts, key=lambda a: (a.started, a.session, a.n)),
            {task.name: max(a.attempt for a in task.attempts) for task in tasks if task.attempts},
            all(task.state in FINAL_TASK for task in tasks),
        )

    def cursor(self, attempt: AttemptView, stream: Stream, newest: int) -> Cursor:
        """Returns a cursor at the beginning of the selected part of a stream. `newest` is the
        number of the newest attempt of the task."""
        end = None if self.limit is None else self.offset + self.limit
        reader = CharacterReader() if self.grep is None else MatchingLineReader(self.grep)
        return Cursor(
            attempt, stream, self.offset, end, self.tail, reader, self.timestamps,
            is_removed=self.attempt is None and attempt.attempt <= newest - KEPT_ATTEMPTS,
        )  # fmt: skip

    def streams(self) -> tuple[Stream, ...]:
        return (self.stream,) if self.stream else STREAMS


@dataclass(slots=True)
class Cursor:
    """Position in stdout or stderr of one attempt."""

    attempt: AttemptView
    stream: Stream
    #: Position in bytes of the next read.
    offset: int
    #: Position in bytes after the part to read, or None for the end of the stream.
    end: int | None = None
    #: Before the first read: number of bytes at the end of the stream to read. None means all.
    tail: int | None = None
    reader: PartReader = field(default_factory=CharacterReader)
    timestamps: bool = False
    ended: bool = False
    #: The run is not in the ledger any more, so the state of the attempt stays as it was.
    is_deleted: bool = False
    #: True if workers and servers have removed the output, because the task has had many attempts
    #: since. False for an attempt that is selected by its number, so that the reader is told.
    is_removed: bool = False
    #: Time since boot in ms since which the attempt has ended and no more output came.
    silent_since: int | None = None
    _unreachable: bool = False
    #: True after the first piece was read.
    _begun: bool = False
    #: The last chunk that was read, without its data.
    _last: LogChunk = field(default_factory=lambda: LogChunk(0, b"", False))
    #: Wall time in ms when the last bytes were written.
    _at: int | None = None
    #: The rank of those bytes among both streams.
    _rank: int | None = None

    async def read(
        self, run: str, read_log: LogReading, unreachable: dict[int, Cursor]
    ) -> list[LogEntry]:
        """Returns the next pieces, or none if there are none now. Sets `ended`.

        `unreachable`: by worker session, the cursor that has reported that the worker cannot be
        reached. Only this cursor also reports when the worker can be reached again."""
        a = self.attempt
        if self.end is not None and self.offset >= self.end:
            self.ended = True
            return []
        try:
            if self.tail is not None:
                size = (await read_log(self._request(run, 0, 0))).size
                self.offset, self.tail = max(size - self.tail, 0), None
            chunk = await self._read_chunk(run, read_log)
        except NotFound as error:
            self.ended = True
            return self._note(f"the log has been deleted: {error}", missing="gone")
        except GrampusError as error:
            # The worker is unreachable, overloaded or faulty. Continue with the other streams.
            return self._on_unreachable(str(error), [], unreachable)
        if chunk.is_copy and chunk.silent and not chunk.size and not chunk.end:
            reason = does_not_answer([a.worker, *(f"server {name}" for name in chunk.silent)])
            return self._on_unreachable(reason, chunk.silent, unreachable)
        if self._unreachable:
            # The position is unchanged, so the next read returns this piece again.
            self._unreachable = False
            del unreachable[a.session]
            return self._note(f"the logs on {a.worker} can be read again")
        # A worker that has not begun an attempt yet has no file, and says that this is the end.
        self.ended = chunk.end and (self.attempt.state in FINAL_ATTEMPT or self.is_deleted)
        self._begun, self._last = True, msgspec.structs.replace(chunk, data=b"", times=[], order=[])
        return self._entries(chunk)

    def _on_unreachable(
        self, reason: str, servers: list[str], unreachable: dict[int, Cursor]
    ) -> list[LogEntry]:
        """Returns a note that the output cannot be read now, once for each worker. `servers`: names
        of servers that may have a copy and do not answer. `unreachable`: as in `read`."""
        a = self.attempt
        if unreachable.setdefault(a.session, self) is not self or self._unreachable:
            return []
        self._unreachable = True
        return self._note(
            f"the logs on {a.worker} cannot be read now: {reason}", servers, "unreachable"
        )

    def _entries(self, chunk: LogChunk) -> list[LogEntry]:
        """Returns the text of a chunk, divided where the time of writing or the rank changes."""
        skipped = chunk.skipped
        # An incomplete character or line belongs to the bytes before the gap, so it is returned
        # first.
        entries = self.flush() if skipped else []
        self.offset = chunk.offset
        for end, at, rank in sections(chunk):
            data = chunk.data[self.offset - chunk.offset : end - chunk.offset]
            self._at, self._rank = at, rank
            for part in self.reader.add(self.offset, data):
                entries.append(self._entry(part, skipped))
                skipped = 0
            self.offset = end
        if skipped:
            entries.append(self._entry(Part(self.offset, self.offset, ""), skipped))
        if self.ended:
            entries += self.flush()
        return entries

    @property
    def continues(self) -> bool:
        """True if the stream has, or can get, more bytes after those that were read. They can
        contain the rest of a character, so the next request returns that character."""
        if self.end is not None and self.offset >= self.end:
            return True
        return not self.ended and self.attempt.state not in FINAL_ATTEMPT

    def _request(self, run: str, offset: int, limit: int) -> ReadLog:
        a = self.attempt
        return ReadLog(
            a.session, a.n, run, a.task, a.attempt, self.stream, offset, limit, self.timestamps
        )

    async def _read_chunk(self, run: str, read_log: LogReading) -> LogChunk:
        """Reads the next bytes. The first ones begin with a whole character, which can begin before
        `offset`."""
        limit = MAX_PIECE_BYTES
        if self.end is not None:
            limit = min(limit, self.end - self.offset)
        lead = 0 if self._begun else min(self.offset, _MAX_LEAD)
        chunk = await read_log(self._request(run, self.offset - lead, limit + lead))
        if lead and (chunk.skipped or len(chunk.data) < lead):
            # The bytes before `offset` are missing, or the stream ends before it.
            chunk = await read_log(self._request(run, self.offset, limit))
        elif lead:
            unneeded = lead - _begun_character(chunk.data[:lead])
            chunk = msgspec.structs.replace(
                chunk, offset=chunk.offset + unneeded, data=chunk.data[unneeded:]
            )
        if self.end is not None and chunk.offset + len(chunk.data) > self.end:
            # Bytes are missing, so the data after them lie partly or wholly beyond `end`.
            start = min(chunk.offset, self.end)
            data = chunk.data[: self.end - start]
            chunk = msgspec.structs.replace(
                chunk, offset=start, data=data, end=False, skipped=start - self.offset
            )
        return chunk

    def flush(self) -> list[LogEntry]:
        """Returns an incomplete character or line at the end of a complete log."""
        return [self._entry(part) for part in self.reader.finish()]

    def end_notes(self, unreachable: dict[int, Cursor]) -> list[LogEntry]:
        """Returns a note if output is missing at the end of the log, or may be missing because only
        a copy could be read. Only one cursor for each worker says the latter. `unreachable`: as in
        `read`. Call this once, after the last read."""
        a = self.attempt
        if not self._begun or (self.end is not None and self.offset >= self.end):
            return []
        # The ledger doesn't know how many bytes of metrics an attempt has written.
        if a.state in FINAL_ATTEMPT and not self.is_removed and self.stream != "metrics":
            written = a.stdout if self.stream == "stdout" else a.stderr
            if missing := find_missing(a.state, written, self.offset, self._last, a.worker):
                may_exist = self._last.is_copy or missing.servers
                return self._note(*missing, "unreachable" if may_exist else "gone")
        if not self._last.is_copy or (self.ended and self._last.end):
            return []
        if unreachable.setdefault(a.session, self) is not self:
            return []
        return self._note(f"{a.worker} does not respond: its last seconds may be missing here")

    def _note(
        self, note: str, servers: Sequence[str] = (), missing: MissingKind = ""
    ) -> list[LogEntry]:
        return [self._entry(Part(self.offset, self.offset, ""), 0, note, servers, missing)]

    def _entry(
        self,
        part: Part,
        skipped: int = 0,
        note: str = "",
        servers: Sequence[str] = (),
        missing: MissingKind = "",
    ) -> LogEntry:
        return LogEntry(
            task=self.attempt.task,
            attempt=self.attempt.attempt,
            stream=self.stream,
            offset=part.start,
            next=part.end,
            text=part.text,
            skipped=skipped,
            note=note,
            at=time_text(self._at),
            rank=self._rank,
            silent_servers=list(servers),
            missing=missing,
        )


def _begun_character(data: bytes) -> int:
    """Returns how many bytes at the end of `data` begin a character that continues after it."""
    decoder = codecs.getincrementaldecoder("utf-8")("replace")
    decoder.decode(data)
    return len(decoder.getstate()[0])
