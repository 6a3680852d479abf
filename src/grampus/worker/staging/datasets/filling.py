"""Gets an attempt a copy of its version: one of its own, or a view of a shared one."""

from __future__ import annotations

import asyncio
import math
import os
import threading
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import (
    AbstractContextManager,
    ExitStack,
    asynccontextmanager,
    contextmanager,
    suppress,
)
from dataclasses import dataclass
from functools import partial
from itertools import islice
from pathlib import Path
from typing import IO
from weakref import WeakValueDictionary

from msgspec.structs import replace

from grampus.datasets.blobs import MISSING, Damaged, Fetch
from grampus.datasets.index import Index, Pack
from grampus.datasets.restore import restore
from grampus.domain.datasets.damage import describe_damage
from grampus.domain.datasets.records import is_records
from grampus.domain.datasets.versions import GivenDataset, version_name
from grampus.errors import InvalidInput, NotFound, Refused, UsageError
from grampus.storage.damage_notes import record_damage
from grampus.tasks.failure import TaskFailure
from grampus.worker.datasets.attempt_datasets import AttemptDatasets
from grampus.worker.datasets.cloning import clone, shares_blocks
from grampus.worker.datasets.copies import Copies, Copy, CopyRecord
from grampus.worker.datasets.copy_thread import REPORT_INTERVAL_S, CopyThread
from grampus.worker.datasets.deployed_files import set_time
from grampus.worker.datasets.dlt_state import forget_other_folders
from grampus.worker.datasets.records import write_records
from grampus.worker.datasets.shares import Share, list_copy
from grampus.worker.datasets.versions import Opened, open_version
from grampus.worker.datasets.work_paths import (
    WORK_PATH,
)
from grampus.worker.staging.blob_transfer import MAX_TRANSFERS, BlobTransfer, transfer_each
from grampus.worker.staging.datasets.room import DiskRoom, Need
from grampus.worker.staging.needed_blobs import BlobLost, NeededBlob
from grampus.worker.staging.staged_attempt import StagedAttempt

FetchBlob = Callable[[NeededBlob], Awaitable[None]]
#: Packs that start together also arrive together. The next ones travel while those are unpacked.
_PACKS_AHEAD = 2 * MAX_TRANSFERS


@dataclass
class Part:
    """One dataset of the attempt that is being prepared."""

    staged: StagedAttempt
    state: AttemptDatasets
    given: GivenDataset
    folder: str
    writes: bool
    deployed: str
    fetch: FetchBlob
    on_progress: Callable[[str], None]
    #: The paths in it that get another time, and the notes for a writer's version.
    times: tuple[tuple[str, int], ...] = ()
    inputs: dict[str, str] | None = None
    is_read_only: bool = False
    is_shared: bool = False
    replaces: bool = False
    allows_empty: bool = False

    @property
    def hash(self) -> str:
        return "" if self.replaces else self.given.view

    @property
    def size(self) -> int:
        content = self.opened.index.content if self.opened.index else self.given.content
        return 0 if content is None or self.replaces else content.size

    @property
    def share_key(self) -> object:
        """As in `Share`."""
        deployed = self.opened.deployed
        source = self.deployed if deployed.shown or deployed.folders else ""
        return self.given.dataset, self.hash, source, self.times

    @property
    def copy(self) -> Copy:
        return self.state.copies[self.given.key]

    @property
    def opened(self) -> Opened:
        return self.state.opened[self.given.key]

    def thread(self) -> CopyThread:
        copy = self.state.copies.get(self.given.key)
        return CopyThread(copy or Copy(Path(), CopyRecord(self.given.dataset)), self.on_progress)


class CopyFiller:
    """Use it on the event loop. Its methods raise BlobLost, OSError and what `Part.fetch` does."""

    def __init__(
        self, copies: Copies, transfer: BlobTransfer, now: Callable[[], int], room: DiskRoom
    ) -> None:
        self._copies, self._transfer, self._now = copies, transfer, now
        self._one_at_a_time = threading.Lock()
        self._room = room
        #: For each shared copy that an attempt has booked, a future that ends with the booking.
        self._coming_shares: dict[object, asyncio.Future[None]] = {}
        self._shares_blocks: bool | None = None
        #: By `Share.key`, or by the hash of a version that is being cloned.
        self._locks = WeakValueDictionary[object, asyncio.Lock]()

    async def open(self, part: Part) -> Opened:
        thread = part.thread()
        open_blob = partial(self.open_blob, part.staged, part.given, thread, part.fetch)

        def announce(hashes: list[str]) -> None:
            thread.call(_fetch_together(part, hashes))

        work = partial(open_version, part.given, part.deployed, open_blob, part.replaces, announce)
        try:
            with _reporting_damage(part.given):
                return await thread.run(work)
        except UsageError as error:
            raise TaskFailure(f"could not read the dataset {part.given.dataset}: {error}") from None

    @asynccontextmanager
    async def booking(
        self, parts: Sequence[Part], on_progress: Callable[[str], None]
    ) -> AsyncIterator[None]:
        """Waits for room, and takes the copies that the block fills. Raises CannotStartHere."""
        shared = [part for part in parts if part.is_shared]
        while True:
            async with self._room.booking(partial(self._measure, parts), on_progress):
                awaited = next((x for x in shared if x.share_key in self._coming_shares), None)
                if awaited is None:
                    for part in filter(self._needs_copy, parts):
                        self._take(part)
                    with self._holding_shares(shared):
                        yield
                    return
            # The other attempt may fail, so only its outcome says how much room this one needs.
            while coming := self._coming_shares.get(awaited.share_key):
                await asyncio.wait([coming], timeout=REPORT_INTERVAL_S)
                if not coming.done():
                    on_progress(_describe_wait(awaited))

    @contextmanager
    def _holding_shares(self, parts: Sequence[Part]) -> Iterator[None]:
        """No room is booked for a shared copy that exists, so it must outlast its other readers."""
        with ExitStack() as stack:
            for part in parts:
                key = part.share_key
                if base := self._copies.find_shared(key):
                    stack.callback(self._copies.give_back, self._copies.add_view(base))
                else:
                    coming = self._coming_shares[key] = asyncio.get_running_loop().create_future()
                    stack.callback(coming.set_result, None)
                    stack.callback(self._coming_shares.pop, key)
            yield

    def _needs_copy(self, part: Part) -> bool:
        if not part.is_shared:
            return True
        key = part.share_key
        return key not in self._coming_shares and self._copies.find_shared(key) is None

    def _measure(self, parts: Sequence[Part]) -> Need:
        copies, size = [], 0
        for part in filter(self._needs_copy, parts):
            copy = part.state.copies.get(part.given.key)
            copy = copy or self._copies.find_free(part.given, part.size)
            if copy is None:
                size += part.size
            else:
                copies.append(copy.base or copy)
                size += max(part.size - copies[-1].record.size, 0)
        return Need(copies, size)

    def _take(self, part: Part) -> None:
        if part.given.key not in part.state.copies:
            part.state.copies[part.given.key] = self._copies.take(part.given, part.size)

    async def share(self, part: Part) -> None:
        """Gives a reader a view. Of those that start together, only one fills or checks a copy."""
        given, key = part.given, part.share_key
        async with self._turn(key, part):
            if (base := self._copies.find_shared(key)) and await self._join(part, base):
                return
            await self.fill(part)
            base, thread = part.copy, part.thread()
            listing = await thread.run(partial(list_copy, base.files, thread.progress))
            if listing is not None:
                base.save()
                part.state.copies[given.key] = self._copies.add_view(base)
                base.share = Share(key, part.opened, listing)

    @asynccontextmanager
    async def _turn(self, key: object, part: Part) -> AsyncIterator[None]:
        """The holder has its own time limit."""
        lock = self._locks.setdefault(key, asyncio.Lock())
        while True:
            try:
                async with asyncio.timeout(REPORT_INTERVAL_S):
                    await lock.acquire()
                break
            except TimeoutError:
                part.on_progress(_describe_wait(part))
        try:
            yield
        finally:
            lock.release()

    async def _join(self, part: Part, base: Copy) -> bool:
        """Returns False if the copy is wrong. Others still use it, so it can't be patched."""
        name, share, copies = part.given.key, base.share, part.state.copies
        assert share is not None
        if name in copies:  # Another reader was faster.
            self._copies.give_back(copies.pop(name))
        copies[name] = self._copies.add_view(base)
        if base.hashed_at < part.staged.since.data:
            thread = part.thread()
            if not await thread.run(partial(share.is_intact, base.files, thread.progress)):
                base.share, base.hashed_at = None, -math.inf
                self._copies.give_back(copies.pop(name))
                return False
            base.hashed_at = time.monotonic()
        part.opened.adapted.update(share.opened.adapted)
        return True

    async def fill(self, part: Part) -> None:
        """Makes a copy of its own equal to the version, plus the deployed files."""
        self._take(part)
        if self._shares_blocks is None:
            self._shares_blocks = shares_blocks(part.copy.private)
        if self._shares_blocks:
            # Of those that start together, the first one fills its copy, and the others clone it.
            async with self._turn(part.hash, part):
                neighbor = self._copies.find_taken(part.given.dataset, part.hash)
                if neighbor is None or neighbor.record.hash != part.hash:
                    await self._restore(part)
                    return
        await self._restore(part)

    def _clone(self, part: Part, neighbor: Copy, index: Index, thread: CopyThread) -> None:
        """Called in `thread`. The neighbor's folder can move at any time."""

        async def open_folder() -> int:
            return os.open(neighbor.locate() or "", os.O_RDONLY | os.O_DIRECTORY)

        with suppress(OSError):
            source = thread.call(open_folder())
            try:
                clone(source, part.copy.files, index, thread.progress)
            finally:
                os.close(source)

    async def _restore(self, part: Part) -> None:
        staged, given, opened = part.staged, part.given, part.opened
        copy, index, hash, size = part.copy, opened.index, part.hash, part.size
        await self._make_room(size - copy.record.size)
        thread, neighbor = part.thread(), self._copies.find_taken(given.dataset, hash)
        if given.selectors and (neighbor is None or neighbor.record.hash != hash):
            neighbor = self._copies.find_largest(given.dataset)
        open_blob = partial(self.open_blob, staged, given, thread, part.fetch)

        coming, asked = deque[Pack](), set[str]()

        def open_pack(hash: str) -> AbstractContextManager[IO[bytes]]:
            window = list(islice(coming, _PACKS_AHEAD))
            if len(window) > 1 and self._has_room_ahead(part, window):
                for pack in window:
                    if pack.hash not in asked and not self._transfer.has(pack.hash):
                        asked.add(pack.hash)
                        thread.start(_fetch_ahead(part, pack.hash))
            coming.popleft()
            return open_blob(hash)

        def work() -> bytes:
            if is_records(given.dataset):
                write_records(
                    given, copy, partial(self._open_once, open_blob), thread.progress, self._now()
                )
                return b""
            if neighbor and index and not copy.files.exists():
                if self._shares_blocks or neighbor.record.hash == hash or self._lacks_packs(index):
                    self._clone(part, neighbor, index, thread)
            # A writer would commit damage as its own work, so it never shares a check.
            shares_check = not part.writes and copy.hashed_at >= staged.since.data
            on_damage = None if shares_check else partial(record_damage, is_repaired=True)
            scan = restore(
                copy.files, index, open_pack, scan=copy.record.scan, progress=thread.progress,
                announce=coming.extend, on_damage=on_damage,
            )  # fmt: skip
            if not shares_check:
                copy.hashed_at = time.monotonic()
            if index is None:
                copy.files.chmod(0o755)
                os.utime(copy.files)
            opened.deployed.show(copy.files)
            for path, time_ns in part.times:
                set_time(copy.files / path, time_ns)
            if part.state.shown == WORK_PATH:
                forget_other_folders(copy.files, opened, WORK_PATH)
            return scan

        copy.record = replace(copy.record, hash="", size=max(size, copy.record.size))
        with _reporting_damage(given):
            scan = await thread.run(work)
        copy.record = replace(
            copy.record,
            hash=hash,
            trial=given.trial,
            size=size,
            scan=scan,
            selectors=given.selectors,
        )

    def _has_room_ahead(self, part: Part, packs: list[Pack]) -> bool:
        """Returns False if the copy may need the room of these packs."""
        return part.size + sum(pack.size for pack in packs) <= self._transfer.blobs.spare_bytes()

    @contextmanager
    def open_blob(
        self,
        staged: StagedAttempt,
        given: GivenDataset,
        thread: CopyThread,
        fetch: FetchBlob,
        hash: str,
    ) -> Iterator[IO[bytes]]:
        """Called in `thread`. With its first arguments, it is a `datasets.blobs.Fetch`."""
        name = version_name(given.dataset, given.version)
        lost = describe_damage(given.dataset, given.version, hash, MISSING)

        async def open_file() -> IO[bytes]:
            try:
                await fetch(NeededBlob(hash, f"dataset {name}", lost))
            except BlobLost:
                if _may_be_temporary(staged, given, hash):
                    raise Refused(f"the server no longer has the index of {name}") from None
                raise
            # If it is evicted just now, that is no damage, which FileNotFoundError would mean.
            try:
                file = open(self._transfer.path(hash), "rb")  # noqa: ASYNC230
            except FileNotFoundError:
                raise OSError(f"a part of dataset {name} was removed from the worker") from None
            self.let_go(staged, hash)
            return file

        with thread.call(open_file()) as file:
            yield file

    @contextmanager
    def _open_once(self, fetch: Fetch, hash: str) -> Iterator[IO[bytes]]:
        """Leaves no copy of the blob on a cluster's worker."""
        with self._one_at_a_time, fetch(hash) as file:
            if self._transfer.cleanup is not None:
                self._transfer.blobs.remove(hash, math.inf)
            yield file

    def let_go(self, staged: StagedAttempt, hash: str) -> None:
        """Lets a cluster's worker evict a blob soon, because its bytes are in a copy too."""
        if self._transfer.cleanup is not None:
            staged.blobs.discard(hash)
            self._transfer.cleanup.evict_soon(hash)

    def _lacks_packs(self, index: Index) -> bool:
        return any(self._transfer.blobs.size(pack.hash) < 0 for pack in index.packs.values())

    async def _make_room(self, size: int) -> None:
        """Raises DiskFull."""
        if size > self._transfer.blobs.spare_bytes():
            await self._transfer.disk.make_room(size)
            self._transfer.blobs.require_spare(size)


async def _fetch_together(part: Part, hashes: list[str]) -> None:
    what = f"dataset {version_name(part.given.dataset, part.given.version)}"
    with suppress(NotFound):  # `open_blob` says what that means.
        await transfer_each(part.fetch, [NeededBlob(hash, what, "") for hash in hashes])


async def _fetch_ahead(part: Part, hash: str) -> None:
    with suppress(InvalidInput, OSError):  # `open_blob` tries again when the pack is needed.
        await _fetch_together(part, [hash])


def _describe_wait(part: Part) -> str:
    return f"dataset {part.given.dataset}: another task is fetching it"


@contextmanager
def _reporting_damage(given: GivenDataset) -> Iterator[None]:
    try:
        yield
    except Damaged as error:
        text = describe_damage(given.dataset, given.version, error.blob, error.problem)
        raise BlobLost(text) from None


def _may_be_temporary(staged: StagedAttempt, given: GivenDataset, hash: str) -> bool:
    """Returns True for a blob that the leader may have made only to keep the assignment small. It
    does that with long lists, and from the third dataset on. The next assignment brings it
    again."""
    if given.partitions is not None:
        return hash == given.partitions.hash
    earlier = () if staged.invocation is None else staged.invocation.datasets[:2]
    return given.content is not None and hash == given.content.hash and given not in earlier
