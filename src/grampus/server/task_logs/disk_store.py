"""Keeps copies of the output of attempts in SQLite files, within the limits of `limits`.

New output goes into the newest file. Of a long stream, only the first HEAD_BYTES and about the last
TAIL_BYTES are kept (`protocol.logs`). When all files together are too large, the oldest one is
deleted. A damaged file is deleted too, because another server and the worker have its content.
"""

from __future__ import annotations

import logging
import os
from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import msgspec

from grampus.protocol import LogChunk, NamedLogPart, ReadLogCopy
from grampus.protocol.logs import HEAD_BYTES, TAIL_BYTES
from grampus.server.task_logs.limits import DiskSpace
from grampus.server.task_logs.log_file import LogFile, Piece, StreamName, remove_file
from grampus.storage.damage_notes import record_damage
from grampus.storage.sqlite import StorageFailed
from grampus.storage.sqlite.errors import Damaged, without_advice

log = logging.getLogger("grampus.logs")

#: Maximum number of streams, and of runs, whose state is kept in memory.
_MAX_KNOWN = 10_000
#: Number of attempts of a task whose output is kept. Workers and the ledger keep the same number of
#: attempts of an endpoint.
MAX_ATTEMPTS = 50
#: The middle of a long stream is removed each time the stream has this many new bytes.
_REMOVE_AFTER_BYTES = 1 << 20
#: Clocks of servers may differ by this many ms.
_CLOCK_TOLERANCE_MS = 600_000
#: File with the ids of the members of the cluster, see `repair`.
_MEMBERS_FILE = "members.json"


@dataclass(slots=True)
class _Stream:
    """State of one stored stream."""

    #: Ids of its rows, by number of the file.
    rows: dict[int, int] = field(default_factory=dict)
    #: Position after its last stored byte.
    size: int = 0
    is_complete: bool = False
    #: `size` when the middle was removed last.
    shortened_at: int = HEAD_BYTES + TAIL_BYTES


class StoredStream(NamedTuple):
    name: StreamName
    #: Position after its last stored byte.
    size: int
    is_complete: bool


class DiskLogStore:
    """All copies of logs in one folder, for use by one thread. All methods raise StorageFailed or
    OSError."""

    def __init__(
        self,
        folder: Path,
        now: Callable[[], int],
        space: Callable[[Path], DiskSpace] = DiskSpace.of,
        data: Path | None = None,
    ) -> None:
        """`now` returns the wall time in ms. Damage is noted in the data folder `data`."""
        self._data = data
        self._folder = folder
        self._now = now
        self._space = space
        #: Whether new output goes into files with checksums.
        self.checksums = False
        #: False if the newest output was not stored, because too little space was free.
        self.has_room = True
        self._files: dict[int, LogFile] = {}
        self._streams: OrderedDict[StreamName, _Stream] = OrderedDict()
        #: Stored bytes by run.
        self._runs: OrderedDict[str, int] = OrderedDict()
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        for path in sorted(folder.glob("*.db")):
            if path.stem.isdecimal():
                try:
                    self._files[int(path.stem)] = LogFile(path)
                except StorageFailed as error:
                    self._note_removal(error)
                    remove_file(path)

    @property
    def size(self) -> int:
        """Size of all files in bytes."""
        return sum(file.size for file in self._files.values())

    def add(self, parts: Sequence[NamedLogPart]) -> list[int] | None:
        """Stores output. Returns for each part the position from which its stream has to continue,
        or None if there is no room."""
        space = self._space(self._folder)
        if space.has_room != self.has_room:
            self.has_room = space.has_room
            what = "are" if space.has_room else "are not"
            free = f"{space.free >> 20} of {space.total >> 20} MiB are free in {self._folder}"
            log.warning("copies of logs %s stored now: %s", what, free)
        if not space.has_room:
            return None
        file = self._newest_file(space)
        try:
            with file.db.transaction():
                answer = [self._add(file, part, space.run_share) for part in parts]
            file.on_written(self._now(), space.file_bytes)
        except BaseException:
            self._forget()
            raise
        return answer

    def _newest_file(self, space: DiskSpace) -> LogFile:
        """Returns the file for new output, after old files were removed if necessary."""
        newest = self._files[max(self._files)] if self._files else None
        if newest is not None and newest.size < space.file_bytes:
            if newest.db.has_checksums or not self.checksums:
                return newest
        if newest is not None:
            newest.finish()
        while self._files and self.size + space.file_bytes > space.share:
            oldest = self._files.pop(min(self._files))
            log.info("removing the oldest copies of logs: %s", oldest.path.name)
            oldest.remove()
            self._forget()
        number = 1 if newest is None else newest.number + 1
        file = self._files[number] = LogFile(self._folder / f"{number:08}.db", self.checksums)
        file.written_at = self._now()
        return file

    def _add(self, file: LogFile, named: NamedLogPart, run_share: int) -> int:
        """Stores a part of a stream. Returns the position from which the stream has to continue."""
        part = named.part
        name = StreamName(named.run, named.task, named.attempt, part.stream)
        stream = self._find(name, named.created)
        end = part.offset + len(part.data)
        stored = self._stored_bytes(named.run, named.created)
        # The size of the part is not considered. Otherwise a short part would be refused because of
        # the gap after a long one was left out, and the worker would send both again and again.
        if stored >= run_share * (2 if part.failed else 1):
            return max(end, stream.size)  # The worker continues as if the part were stored.
        if part.offset - part.skipped > stream.size:
            return stream.size
        completes = part.end and not stream.is_complete
        if end < stream.size or (end == stream.size and not completes):
            return stream.size
        new = part.data[max(0, stream.size - part.offset) :]
        piece = Piece(end - len(new), part.at, new)
        if (row := stream.rows.get(file.number)) is not None:
            file.add_piece(row, piece, part.end)
        else:
            if not stream.rows and name.attempt > MAX_ATTEMPTS:
                self._remove_old_attempts(name)
            stream.rows[file.number] = file.add_stream(name, piece, part.end)
        stream.size, stream.is_complete = end, part.end
        self._runs[named.run] += len(new)
        if end >= stream.shortened_at + _REMOVE_AFTER_BYTES or (part.end and end > HEAD_BYTES):
            self._shorten(named.run, stream)
        return end

    def _remove_old_attempts(self, newest: StreamName) -> None:
        """Removes the output of the oldest attempts of a task. An endpoint is started again
        whenever it ends, so it can have any number of attempts."""
        before = newest.attempt - MAX_ATTEMPTS + 1
        for file in self._files.values():
            file.remove_attempts(newest.run, newest.task, before)
        for name in [name for name in self._streams if name[:2] == newest[:2]]:
            if name.attempt < before:
                del self._streams[name]
        self._runs[newest.run] = sum(file.bytes_of(newest.run) for file in self._files.values())

    def _shorten(self, run: str, stream: _Stream) -> None:
        """Removes the middle of a long stream."""
        stream.shortened_at = max(stream.size, stream.shortened_at)
        for number, row in stream.rows.items():
            if file := self._files.get(number):
                removed = file.remove_middle(row, HEAD_BYTES, stream.size - TAIL_BYTES)
                self._runs[run] -= removed

    def read(self, request: ReadLogCopy) -> LogChunk | None:
        """Returns stored output from `request.offset` on, or None if no output of this attempt is
        stored."""
        name = StreamName(request.run, request.task, request.attempt, request.stream)
        stream = self._find(name, 0)
        if not stream.rows:
            # A stream without output is not stored. The other stream of the attempt shows whether
            # the attempt has ended, so that no output will follow.
            found = {file.has_ended(*name[:3]) for file in self._files.values()} - {None}
            return LogChunk(request.offset, b"", True in found) if found else None
        start = position = request.offset
        data, times = bytearray(), list[tuple[int, int]]()
        for number in sorted(stream.rows):
            file = self._files.get(number)
            room = request.limit - len(data)
            if file is None or room <= 0:
                continue
            for piece in file.pieces(stream.rows[number], position, room):
                if piece.offset > position:
                    if data:
                        return self._chunk(request, stream, start, data, times)
                    start = position = piece.offset
                room = request.limit - len(data)
                new = piece.data[position - piece.offset :][:room]
                data += new
                position += len(new)
                times.append((position, piece.at))
        return self._chunk(request, stream, start, data, times)

    def _chunk(
        self,
        request: ReadLogCopy,
        stream: _Stream,
        start: int,
        data: bytearray,
        times: list[tuple[int, int]],
    ) -> LogChunk:
        return LogChunk(
            start,
            bytes(data),
            stream.is_complete and start + len(data) >= stream.size,
            start - request.offset,
            stream.size,
            times if request.times else [],
        )

    def streams(self, after: StreamName, limit: int) -> list[StoredStream]:
        """Returns the next streams after `after`, in the order of their names."""
        names = {name for file in self._files.values() for name in file.streams(after, limit)}
        found = [(name, self._find(name, 0)) for name in sorted(names)[:limit]]
        return [StoredStream(name, stream.size, stream.is_complete) for name, stream in found]

    def runs(self) -> set[str]:
        """Returns the ids of all runs with stored output."""
        return {run for file in self._files.values() for run in file.runs()}

    def remove_runs(self, runs: Iterable[str]) -> None:
        """Removes the output of deleted runs, and files that are empty after that."""
        runs = list(runs)
        self._forget()
        for number, file in list(self._files.items()):
            file.remove_runs(runs)
            if number != max(self._files) and file.is_empty():
                del self._files[number]
                file.remove()

    def read_members(self) -> frozenset[int]:
        """Returns the ids that `save_members` has saved; none if the file is missing or damaged."""
        try:
            return msgspec.json.decode(
                (self._folder / _MEMBERS_FILE).read_bytes(), type=frozenset[int]
            )
        except (FileNotFoundError, msgspec.MsgspecError):
            return frozenset()

    def save_members(self, servers: frozenset[int]) -> None:
        """Saves the ids of the servers among which all logs have two copies."""
        new = self._folder / f"{_MEMBERS_FILE}.new"
        with new.open("wb") as file:
            file.write(msgspec.json.encode(sorted(servers)))
            file.flush()
            os.fsync(file.fileno())
        new.replace(self._folder / _MEMBERS_FILE)

    def drop_damaged(self) -> None:
        """Reads all files, which can take a minute, and removes those that are damaged."""
        for file in list(self._files.values()):
            self._drop_if_damaged(file)

    def close(self) -> None:
        """Closes all files, even after a failure."""
        for file in self._files.values():
            with suppress(StorageFailed):
                file.db.close()
        self._files.clear()

    def _find(self, name: StreamName, created: int) -> _Stream:
        """Returns the state of a stream. Files that are older than its run are not searched.
        `created` is the wall time in ms at which the run was created, 0 if it is unknown."""
        if (known := self._streams.get(name)) is not None:
            self._streams.move_to_end(name)
            return known
        stream = _Stream()
        for number, file in sorted(self._files.items()):
            if file.written_at < created - _CLOCK_TOLERANCE_MS:
                continue
            if (row := file.find(name)) is not None:
                stream.rows[number] = row.id
                stream.size, stream.is_complete = row.size, row.is_complete
        if created or stream.rows:
            self._streams[name] = stream
            if len(self._streams) > _MAX_KNOWN:
                self._streams.popitem(last=False)
        return stream

    def _stored_bytes(self, run: str, created: int) -> int:
        if (known := self._runs.get(run)) is not None:
            return known
        since = created - _CLOCK_TOLERANCE_MS
        files = [file for file in self._files.values() if file.written_at >= since]
        found = self._runs[run] = sum(file.bytes_of(run) for file in files)
        if len(self._runs) > _MAX_KNOWN:
            self._runs.popitem(last=False)
        return found

    def _forget(self) -> None:
        """Clears the state in memory, because the files were changed without it. It is read again
        when it is needed."""
        self._streams.clear()
        self._runs.clear()

    def _drop_if_damaged(self, file: LogFile) -> None:
        try:
            file.db.check()
        except StorageFailed as error:
            self.drop(file.path, error)

    def drop(self, path: Path, error: StorageFailed) -> None:
        """Removes a damaged file."""
        if (file := self._files.pop(int(path.stem), None)) is not None:
            self._note_removal(error)
            file.remove()
            self._forget()

    def _note_removal(self, error: StorageFailed) -> None:
        log.warning("removing a damaged file with copies of logs: %s", without_advice(error))
        if isinstance(error, Damaged):
            record_damage(error.path, is_repaired=True, data=self._data)
