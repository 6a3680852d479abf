"""Looks for a result to reuse before an attempt starts, and records what it read after it ends.

Whatever goes wrong here, the task runs and keeps its result. Only the explanation changes.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Protocol, TypeVar

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.cache.entries import (
    MAX_REASON,
    CachedResult,
    CacheEntry,
    CacheOffer,
    CacheUse,
    KeyParts,
)
from grampus.domain.scalars.duration import format_duration
from grampus.domain.values.hash_lists import unpack_hashes
from grampus.errors import GrampusError
from grampus.storage.blob_store import LocalBlobStore
from grampus.system.side_work import log_failure
from grampus.tasks.launch import Process
from grampus.worker.cache.file_contents import FileContents, NotCacheable
from grampus.worker.cache.hash_ahead import HashAhead
from grampus.worker.cache.records import ENVIRONMENT, PROJECT, Files, Observed, Record
from grampus.worker.cache.surroundings import Surroundings, make_record
from grampus.worker.cache.team_paths import on_disk, with_team
from grampus.worker.teams.reach import seen_by
from grampus.worker.teams.view import TeamView

T = TypeVar("T")

#: How long checking the entries of an attempt may take, and how long storing its record.
TIMEOUT_S = 60.0
_MAX_REPORT_BYTES = 64 * 1024 * 1024
#: In the attempt's folder of `AttemptTracking`. No task has these names.
_MISS, _REPORT, _EMPTY = "miss.json", "observed.json", "empty.project"


class Transfer(Protocol):
    """The part of `staging.blob_transfer.BlobTransfer` that is used here."""

    @property
    def blobs(self) -> LocalBlobStore: ...
    def path(self, hash: str) -> str: ...
    async def fetch(self, hash: str) -> None: ...
    async def upload(self, hash: str) -> None: ...
    async def is_stored(self, hash: str) -> bool: ...


class Hit(Struct, frozen=True):
    use: CacheUse
    result: CachedResult
    columns: bytes = b""


class Miss(Struct, frozen=True):
    """It is written to disk, because the attempt may outlive this process."""

    key: KeyParts
    reason: str
    #: None if the attempt can't be watched.
    around: Surroundings | None


class TaskCache:
    """Use it on the event loop."""

    def __init__(
        self,
        folder: Path,
        transfer: Transfer,
        folder_of: Callable[[str], Path],
        view: TeamView | None = None,
        records_of: Callable[[str], Path] | None = None,
    ) -> None:
        """`folder` is the worker's. The callables are those of `AttemptTracking`."""
        self._transfer, self._folder_of = transfer, folder_of
        self._view, self._records_of = view, records_of or folder_of
        self._contents = FileContents(str(folder))
        self._ahead = HashAhead(Path(view.prefix, "own") if view else folder, self._contents, view)
        # A network disk that hangs must not take the threads that other attempts need.
        self._threads = ThreadPoolExecutor(2, "cache")

    async def look_up(self, offer: CacheOffer, around: Surroundings) -> Hit | Miss:
        """Returns the newest entry that still holds, or else why the newest one doesn't."""
        reason = offer.reason
        if self._view is not None:
            around = with_team(around, self._view)
        deadline = asyncio.get_running_loop().time() + TIMEOUT_S
        for entry in offer.entries:
            try:
                async with asyncio.timeout_at(deadline):
                    return await self._reuse(offer, entry, around)
            except Exception as error:
                reason = reason or _explain(error, "its cached result couldn't be checked")
        return Miss(offer.key, reason, around)

    async def _reuse(self, offer: CacheOffer, entry: CacheEntry, around: Surroundings) -> Hit:
        def check() -> Record:
            record = Record.decode(Path(self._transfer.path(entry.record)).read_bytes())
            files = Files(self._contents, around.roots, record)
            with seen_by(self._view):
                change = files.find_change(around.environment, around.facts)
            if change:
                raise NotCacheable(change)
            return record

        await self._transfer.fetch(entry.record)
        record = await self._on_thread(check)
        for blob in (entry.record, *entry.result.blobs(), *unpack_hashes(entry.columns)):
            if not await self._transfer.is_stored(blob):
                raise NotCacheable("the servers no longer have its cached result")
        reason = f"cached from run {entry.run}"
        if record.unseen:
            unit = 60_000 if entry.age >= 60_000 else 1_000
            age = format_duration(max(entry.age // unit, 1) * unit)
            reason += f", {age} old; it uses {record.unseen}"
        return Hit(
            CacheUse(offer.key, reason, entry.record, entry.run), entry.result, entry.columns
        )

    def watch(
        self,
        stem: str,
        miss: Miss,
        process: Process,
        own: str,
        bundle: str | None,
        secret_files: list[str],
    ) -> Process:
        """Returns `process` under the watcher. `own` is its folder, which starts as a copy of
        `bundle`. Raises OSError."""
        folder = self._folder_of(stem)
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        if miss.around is not None:
            roots = miss.around.roots | {
                PROJECT: os.path.realpath(bundle or self.empty_folder(stem))
            }
            miss = replace(miss, around=replace(miss.around, roots=roots))
            blobs = self._transfer.blobs.path("0" * 64).parent.parent
            inputs = [str(folder), str(blobs), *secret_files]
            ignored = sorted({*inputs, *map(os.path.realpath, inputs)})
            from grampus.tasks.cache import watcher  # Most nodes never need it.

            settings = str(folder / _REPORT), own, process.cwd, ignored
            argv = watcher.argv(*settings, process.argv)
            process = replace(process, argv=argv, watcher=json.dumps(settings))
            self._ahead.expect(roots.get(ENVIRONMENT, ""))
        (records := self._records_of(stem)).mkdir(mode=0o700, parents=True, exist_ok=True)
        (records / _MISS).write_bytes(msgspec.json.encode(miss))
        return process

    def empty_folder(self, stem: str) -> str:
        """Returns the project folder of an attempt that has no bundle."""
        folder = self._folder_of(stem)
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        (folder / _EMPTY).mkdir(exist_ok=True)
        return str(folder / _EMPTY)

    def adopt(self, stem: str) -> Miss | None:
        """Returns the miss of an attempt that this or an earlier process has passed to `watch`."""
        try:
            return msgspec.json.decode((self._records_of(stem) / _MISS).read_bytes(), type=Miss)
        except (OSError, msgspec.DecodeError):
            return None

    async def store(
        self,
        stem: str,
        miss: Miss,
        has_succeeded: bool,
        has_warnings: bool,
        mask: Callable[[str], str],
    ) -> CacheUse:
        """Uploads the record of an ended attempt, if its result can be reused."""
        reason, record = f"ran because {miss.reason}", ""
        if has_succeeded and miss.around is not None:
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    hash = await self._on_thread(lambda: self._put(stem, has_warnings, mask))
                    await self._transfer.upload(hash)
                record = hash
            except Exception as error:
                why = _explain(error, "the list of what it read couldn't be stored")
                reason = f"not cached because {why}"
        return CacheUse(miss.key, mask(reason)[:MAX_REASON], record)

    def _put(self, stem: str, has_warnings: bool, mask: Callable[[str], str]) -> str:
        # Unlike the miss in memory, this one names the bundle, which the attempt hasn't changed.
        miss = self.adopt(stem)
        if miss is None or miss.around is None:
            raise NotCacheable("its worker has lost track of what it was given")
        report = self._folder_of(stem) / _REPORT
        if report.stat().st_size > _MAX_REPORT_BYTES:
            raise NotCacheable("it listed too many files")
        observed = Observed.decode(report.read_bytes())
        if self._view is not None:
            observed = on_disk(observed, self._view)
        with seen_by(self._view):
            record = make_record(self._contents, miss.around, observed, has_warnings)
        names = _printable("\n".join(f"{name} {state}" for _, name, state in record.paths))
        if mask(names) != names:
            raise NotCacheable("the name of a file that it used contains a secret")
        return self._transfer.blobs.put(record.encode())

    async def _on_thread(self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._threads, work)


def _explain(error: Exception, failure: str) -> str:
    if isinstance(error, NotCacheable):
        return _printable(str(error))
    if isinstance(error, TimeoutError):
        return f"{failure} within {TIMEOUT_S:g} s"
    if not isinstance(error, OSError | GrampusError | msgspec.DecodeError):
        log_failure("using the cache", error)
    return _printable(f"{failure}: {error}")


def _printable(text: str) -> str:
    return text.encode(errors="replace").decode()
