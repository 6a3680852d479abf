"""Reads the output files of attempts (stdout, stderr, metrics), while they run and afterwards.

Names in requests come from the network and are checked before they become paths. Offsets count the
bytes that the attempt wrote, even if the middle of a finished file was cut out
(`process.output.files`).

The output of an attempt with secrets is masked before it is returned. While such an attempt runs,
the newest bytes are held back as long as they may begin a value. After its end nothing is returned
until the finished files are masked (`secret_masking.finished_files`). Grampus's own credentials and
the password of this machine's proxy stay in the files, and are masked by `shown_output`.
"""

from __future__ import annotations

import asyncio
import os
from collections import OrderedDict
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any, Protocol

from msgspec.structs import replace

from grampus.domain.flow.elements import is_task_or_element
from grampus.errors import UsageError
from grampus.ids import is_run_id
from grampus.protocol import LogChunk, ReadLog
from grampus.system.side_work import contained
from grampus.tasks.masking.masks import Masks
from grampus.tasks.masking.proxy_passwords import proxy_passwords
from grampus.worker.output.failure_reason import LogEnd
from grampus.worker.output.log_times import LogTimes
from grampus.worker.output.metric_files import MetricFiles
from grampus.worker.output.secret_masking.finished_files import has_raw, raw_stem
from grampus.worker.output.shown_output import mask_piece
from grampus.worker.process.file_tree import remove
from grampus.worker.process.output.files import DEFAULT_CAP, STEM, head_size, private_base
from grampus.worker.process.output.interrupted_output import read_stem
from grampus.worker.process.output.reading import (
    position_after_cut,
    read_around_holes,
    read_stream,
    read_window,
)
from grampus.worker.process.warden_messages import Ended
from grampus.worker.teams.folders import TeamFolders

#: Longest piece that is returned at a time.
MAX_PIECE_BYTES = 256 * 1024
#: Maximum number of shortened files whose original length is remembered.
_MAX_CUT_FILES = 10_000
#: Number of attempts whose files are kept, for each endpoint and each task with `poll` or `wait`.
MAX_REPEATED_ATTEMPTS = 50
#: Maximum delay with which the warden reports the end of an attempt, in seconds, with a margin.
END_DELAY_S = 0.05
_SUFFIX = {"stdout": "out", "stderr": "err", "metrics": "metrics"}


class RunFiles(Protocol):
    """Other files of runs, which are deleted together with their logs."""

    def runs(self) -> list[str]: ...
    def remove_runs(self, runs: Iterable[str]) -> None: ...


class AttemptLogs:
    """Access to the output files of a worker's attempts. Methods may block. `read`, `tail`,
    `runs` and `remove_runs` may be called in any thread."""

    def __init__(
        self,
        attempts: Path,
        cap: int = DEFAULT_CAP,
        *,
        also: RunFiles | None = None,
    ) -> None:
        """Files longer than `cap` bytes were cut."""
        self._attempts = attempts
        self._also = also
        self._cap = cap
        self._metrics = MetricFiles(attempts, cap)
        #: The folders of the attempts that have a team and aren't over, by stem.
        self.teams: dict[str, TeamFolders] = {}
        #: How many bytes were written originally, by path, for files that were cut.
        self._cuts: OrderedDict[str, int] = OrderedDict()
        #: The attempts with secrets whose finished files are not masked yet, by stem. None while
        #: their values are not known.
        self._masks: dict[str, Masks | None] = {}
        #: The files to which running attempts have written, by name after their end.
        self._inodes: dict[str, int] = {}
        self.proxy_masks = Masks(values) if (values := proxy_passwords(os.environ)) else None
        #: Returns the credentials of an attempt that isn't over. The owner sets it.
        self.credentials_of: Callable[[ReadLog], tuple[str, ...]] = lambda request: ()

    @property
    def cap(self) -> int:
        """How many bytes are kept of a stream."""
        return self._cap

    def add_masks(self, stem: str, masks: Masks | None) -> None:
        """Masks the output of an attempt whenever it is read from now on. With None, `read` returns
        no data of it."""
        self._masks[stem] = masks

    def remove_masks(self, stem: str) -> None:
        """Ends the masking of an attempt whose files are masked now, or removed."""
        self._masks.pop(stem, None)

    def masked_stems(self) -> set[str]:
        """Returns the attempts whose finished files are not masked yet."""
        return set(self._masks)

    def is_masking(self, stem: str) -> bool:
        """Returns True if an attempt that does not run has files that wait to be masked."""
        return stem in self._masks and has_raw(str(self._attempts), stem)

    def on_ended(self, stem: str, notice: Ended) -> None:
        """Remembers the original length of files that were cut."""
        for stream, written in (("stdout", notice.stdout), ("stderr", notice.stderr)):
            self._inodes.pop(f"{stem}.{_SUFFIX[stream]}", None)
            self.remember_length(stem, stream, written)

    def remember_length(self, stem: str, stream: str, written: int) -> None:
        """Remembers how many bytes an ended attempt wrote, if its file was cut."""
        if written > self._cap:
            self._cuts[f"{stem}.{_SUFFIX[stream]}"] = written
            if len(self._cuts) > _MAX_CUT_FILES:
                self._cuts.popitem(last=False)

    def remove_old_attempts(self, stem: str) -> None:
        """Removes the files of old attempts of the same task: an endpoint, which is started again
        whenever it ends, or a task with `poll` or `wait`, which has an attempt for each check."""
        run, _, name = stem.partition("/")
        task, _, number = name.rpartition(".")
        newest = int(number)
        if newest <= MAX_REPEATED_ATTEMPTS:
            return
        with suppress(OSError), os.scandir(self._attempts / run) as files:
            for file in files:
                # `<task>.<attempt>.<suffix>`
                owner, _, attempt = file.name.rpartition(".")[0].rpartition(".")
                is_old = attempt.isdecimal() and int(attempt) <= newest - MAX_REPEATED_ATTEMPTS
                if owner == task and is_old:
                    os.unlink(file.path)

    def read(self, request: ReadLog, slot: int | None) -> LogChunk:
        """Returns a piece of a log. `slot` is that in which the attempt runs, or None if it does
        not run.

        For a file that does not exist the piece is empty. Raises UsageError if the request is
        invalid.
        """
        chunk = self._read(request, slot)
        if not chunk.data:
            return chunk
        return mask_piece(
            chunk,
            lambda offset, limit: self._read(replace(request, offset=offset, limit=limit), slot),
            self.credentials_of(request),
            None if request.stream == "metrics" else self.proxy_masks,
            is_live=slot is not None,
        )

    def _read(self, request: ReadLog, slot: int | None) -> LogChunk:
        suffix = _SUFFIX.get(request.stream)
        if suffix is None:
            raise UsageError(f"there is no stream {request.stream!r:.40}: use stdout or stderr")
        is_known = is_run_id(request.run) and is_task_or_element(request.task)
        if not (is_known and 0 < request.attempt < 2**31):
            raise UsageError("run, task or attempt is not a valid name")
        if not 0 <= request.offset < 2**62 or request.limit < 0:
            raise UsageError("offset and limit must not be negative")
        limit = min(request.limit, MAX_PIECE_BYTES)
        stem = f"{request.run}/{request.task}.{request.attempt}"
        is_masked, team = stem in self._masks, self.teams.get(stem)
        try:
            if request.stream == "metrics" and slot is not None:
                metrics = MetricFiles(self._attempts, own=team.own) if team else self._metrics
                path = metrics.live_path(stem, is_masked)
                if is_masked:
                    return self._live_masked(stem, path, request.offset, limit, is_data=True)
                return self._live(path, request.offset, limit)
            if slot is None:
                return self._finished(f"{stem}.{suffix}", request.offset, limit)
            if is_masked:
                return self._live_private(stem, slot, suffix, request.offset, limit)
            path = f"{self.slots_of(stem)}/slot{slot}.{suffix}"
            chunk = self._live(path, request.offset, limit)
            if self._is_of_next(f"{stem}.{suffix}", path, chunk.size):
                return LogChunk(request.offset, b"", False)
            return chunk
        except FileNotFoundError:
            return LogChunk(request.offset, b"", slot is None and not is_masked)

    def slots_of(self, stem: str) -> Path:
        """Returns the folder with the files of a running attempt."""
        return team.slots if (team := self.teams.get(stem)) else self._attempts.absolute()

    def _is_of_next(self, name: str, slot_file: str, size: int) -> bool:
        """Returns True if the file of the slot belongs to the next attempt already.

        The warden starts that attempt before it reports the end of the last one. A file that has
        been written to is renamed at the end, so the next attempt has another one."""
        if not size:
            return False
        inode = (self._attempts / slot_file).stat().st_ino
        return self._inodes.setdefault(name, inode) != inode

    def tail(self, stem: str, stream: str, limit: int) -> LogEnd:
        """Returns the last `limit` bytes of a stream of a finished attempt; none if they cannot be
        read."""
        try:
            with (self._attempts / f"{stem}.{_SUFFIX[stream]}").open("rb") as file:
                found = os.fstat(file.fileno())
                file.seek(max(0, found.st_size - limit))
                text = file.read(limit).decode("utf-8", "backslashreplace")
        except OSError:
            return LogEnd()
        return LogEnd(text, found.st_mtime_ns)

    def runs(self) -> list[str]:
        """Returns the runs of which there are files. Raises OSError."""
        names = os.listdir(self._attempts) if self._attempts.exists() else []
        others = () if self._also is None else self._also.runs()
        return sorted({*filter(is_run_id, names), *others})

    def remove_runs(self, runs: Iterable[str]) -> None:
        """Removes the files of all attempts of these runs."""
        for run in runs:
            if self._also is not None:
                self._also.remove_runs([run])
            if is_run_id(run):
                remove(str(self._attempts / run))  # Held folders can be read-only.

    def _live(self, name: str, offset: int, limit: int) -> LogChunk:
        path = self._attempts / name
        begin, data, skipped = read_stream(str(path), offset, limit)
        return LogChunk(begin, data, False, skipped, path.stat().st_size)

    def _live_private(self, stem: str, slot: int, suffix: str, offset: int, limit: int) -> LogChunk:
        """Reads the output of a running attempt with secrets. The masks only fit if the files of
        the slot belong to this attempt both before and after reading."""
        base, owner = private_base(str(self.slots_of(stem)), slot), raw_stem(stem)
        if read_stem(base + STEM) != owner:
            return LogChunk(offset, b"", False)
        chunk = self._live_masked(stem, f"{base}.{suffix}", offset, limit)
        return chunk if read_stem(base + STEM) == owner else LogChunk(offset, b"", False)

    def _live_masked(
        self, stem: str, path: str, offset: int, limit: int, is_data: bool = False
    ) -> LogChunk:
        masks = self._masks.get(stem)
        if masks is None:
            return LogChunk(offset, b"", False)
        if not limit:
            return LogChunk(offset, b"", False, 0, os.stat(path).st_size)
        masks = masks.for_data() if is_data else masks
        window = read_window(path, offset, limit, masks.reach)
        stop = window.start + len(window.data)
        is_newest = not window.is_cut_after and stop < window.begin + limit + masks.reach
        if is_newest:
            stop -= masks.open_end(window.data)
        masked = masks.mask(
            window.data, cut_before=window.is_cut_before, cut_after=window.is_cut_after
        )
        data = masked[window.begin - window.start : max(0, stop - window.start)][:limit]
        size = stop if is_newest else os.stat(path).st_size
        return LogChunk(window.begin, data, False, window.begin - offset, size)

    def _finished(self, name: str, offset: int, limit: int) -> LogChunk:
        """Reads from a finished file. If its middle was cut out, offsets in the file and in the
        log differ by `shift` after the cut. That of an interrupted attempt may have a hole."""
        fd = os.open(f"{self._attempts}/{name}", os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW)
        try:
            size = os.fstat(fd).st_size
            written, head = self._cuts.get(name, size), head_size(self._cap)
            shift = max(0, written - size)
            if not shift:
                begin, data = read_around_holes(fd, offset, limit)
                return LogChunk(begin, data, begin + len(data) >= size, begin - offset, size)
            if offset < head:
                data = os.pread(fd, min(limit, head - offset), offset)
                return LogChunk(offset, data, False, 0, written)
            position = head if offset == head else position_after_cut(offset, written, size, head)
            data = os.pread(fd, limit, position)
            end = position + len(data) >= size
            return LogChunk(position + shift, data, end, max(0, position + shift - offset), written)
        finally:
            os.close(fd)


class LogHandler:
    """Answers requests of servers for logs of attempts, and removes the logs of deleted runs.

    The files of a slot belong to the next attempt as soon as the present one has ended. The slot
    of an attempt is therefore determined before and after reading, and the read is repeated if it
    has changed. Files are read and removed in threads.
    """

    def __init__(
        self,
        logs: AttemptLogs,
        times: LogTimes,
        slot_of: Callable[[ReadLog], int | None],
        start_task: Callable[[Coroutine[Any, Any, None]], object],
        now: Callable[[], int],
    ) -> None:
        """`slot_of` returns the slot in which the attempt runs, or None if it does not run. `now`
        returns the wall time in ms."""
        self._logs = logs
        self._times = times
        self._now = now
        self._slot_of = slot_of
        self._start_task = start_task

    async def read(self, request: ReadLog) -> LogChunk:
        """Returns a piece of a log. Raises UsageError if a name in the request is invalid."""
        while True:
            slot = self._slot_of(request)
            chunk = await asyncio.to_thread(self._read_or_search, request, slot)
            is_shared = slot is not None and request.stream != "metrics"
            has_text = chunk.data or (chunk.found and chunk.found.lines)
            if is_shared and not request.offset and has_text:
                # A file without output is used again. So the first bytes may be those of the next
                # attempt, until the warden has reported the end of this one.
                await asyncio.sleep(END_DELAY_S)
            if slot is None or self._slot_of(request) == slot:
                if request.times:
                    chunk = await asyncio.to_thread(
                        self._times.complete, request, chunk, self._now()
                    )
                return chunk

    def _read_or_search(self, request: ReadLog, slot: int | None) -> LogChunk:
        if not request.find:
            return self._logs.read(request, slot)
        from grampus.cluster.log_search import search_pieces

        # This comes first, because masking may finish just after the read has found no file.
        stem = f"{request.run}/{request.task}.{request.attempt}"
        was_masking = slot is None and self._logs.is_masking(stem)
        chunk = search_pieces(lambda piece: self._logs.read(piece, slot), request)
        if was_masking and chunk.found and chunk.found.is_done and not chunk.end:
            return replace(chunk, found=replace(chunk.found, is_masking=True))
        return chunk

    def remove_runs(self, runs: list[str]) -> None:
        """Removes the logs of these runs in the background."""
        self._start_task(self._remove_runs(runs))

    async def _remove_runs(self, runs: list[str]) -> None:
        with contained("removing files of deleted runs"):
            await asyncio.to_thread(self._logs.remove_runs, runs)
