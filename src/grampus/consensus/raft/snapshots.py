"""Transfers copies of the whole ledger between servers.

The leader copies its ledger when a member needs entries that were deleted, and sends the file in
chunks. The receiver checks the file and makes it the next generation of its data folder.

There is one copy at a time. It is sent to several members in parallel, so that a member which hangs
delays no other. A copy contains the members as of its index, and is only sent to these. Every
delivery ends with a report to Raft, which would otherwise wait for it for ever.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import os
import shutil
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from math import inf
from pathlib import Path
from typing import Protocol

import msgspec
from msgspec import Struct

from grampus.consensus.members import Conf, Members
from grampus.consensus.raft.peer_activity import PeerProgress
from grampus.errors import GrampusError, ProtocolError, Refused
from grampus.storage.damage_notes import record_damage
from grampus.storage.generation import Generation
from grampus.storage.sqlite.errors import storage_failed
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import HardState

log = logging.getLogger("grampus.consensus.snapshots")

#: File name of the ledger in its generation.
LEDGER_FILE = "ledger.db"
#: File name of a complete ledger from another server.
RECEIVED_FILE = "whole.db"
#: Bytes of one message.
CHUNK_BYTES = 1024 * 1024
#: Seconds after which the snapshot of a peer counts as lost if no delivery is under way.
DELIVERY_TIMEOUT_S = 10.0
#: Seconds until a failed copy is tried again, and a snapshot that its receiver has refused is sent
#: again.
COPY_RETRY_S, REFUSED_RETRY_S = 10.0, 10.0
#: Bytes that stay free beside a received snapshot. The log needs them until it is installed.
MIN_FREE_BYTES = 16 * 1024 * 1024
#: Seconds for which a copy is kept after it was last needed.
UNUSED_COPY_KEPT_S = 20.0
#: Maximum seconds for which a copy is kept for a member that has received it and is installing it.
#: A large ledger has to be synced to its disk first.
INSTALL_TIMEOUT_S = 300.0
#: State of a peer that waits for a snapshot, as raft-rs numbers it.
_STATE_SNAPSHOT = 2
_ENCODER = msgspec.msgpack.Encoder()


class SnapshotInstalled(GrampusError):
    """A snapshot has replaced the ledger, or its file was lost after Raft had accepted it. In both
    cases the server has to open the ledger and the log again from their durable files."""


class SnapshotRefused(Refused):
    """The receiver cannot store a snapshot, for example because its disk is too full."""


class SnapshotDamaged(Refused):
    """The file of a snapshot no longer matches its manifest."""


class Manifest(Struct, frozen=True, array_like=True):
    """Describes the file of a ledger; Raft transfers this instead of the ledger itself."""

    index: int
    size: int
    sha256: bytes


_MANIFEST = msgspec.msgpack.Decoder(Manifest)


class LedgerCopy(Struct, frozen=True):
    """A file with the ledger as of `index`."""

    path: Path
    index: int
    term: int
    conf: Conf
    manifest: bytes


class SnapshotSource(Protocol):
    """The part of `Replicated` that a `SnapshotSender` uses."""

    def snapshot(self, path: Path) -> tuple[int, int, bytes]:
        """See `Replicated.snapshot`."""
        ...


class SnapshotTransport(Protocol):
    """The part of `PeerTransport` that a `SnapshotSender` uses."""

    async def send_snapshot(self, to: int, manifest: bytes, path: Path, message: bytes) -> None:
        """See `PeerTransport.send_snapshot`."""
        ...


def free_bytes(folder: Path) -> int:
    disk = os.statvfs(folder)
    return disk.f_bavail * disk.f_frsize


def digest(path: Path) -> bytes:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def make_copy(folder: Path, machine: SnapshotSource) -> LedgerCopy:
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        path = folder / "making.db"
        path.unlink(missing_ok=True)
        index, term, members = machine.snapshot(path)
        final = folder / f"{index}.db"
        os.replace(path, final)
        manifest = Manifest(index, final.stat().st_size, digest(final))
    except OSError as error:
        raise storage_failed("copy the ledger to", folder, error) from error
    conf = Members.decode(members).conf
    return LedgerCopy(final, index, term, conf, _ENCODER.encode(manifest))


class SnapshotSender:
    """The sender of snapshots on the leader. `run` is its task; all other methods are called on the
    event loop."""

    def __init__(
        self,
        folder: Path,
        machine: SnapshotSource,
        transport: SnapshotTransport,
        on_delivered: Callable[[int, bool], None],
    ) -> None:
        """`on_delivered` gets the id of the member, and whether the delivery succeeded."""
        self._folder = folder
        self._machine = machine
        self._transport = transport
        self._on_delivered = on_delivered
        #: Deliveries (member, Raft message, copy); None: make a copy.
        self._jobs: asyncio.Queue[tuple[int, bytes, LedgerCopy | None] | None] = asyncio.Queue()
        self._copy: LedgerCopy | None = None
        #: The copy whose manifest Raft sends. Its file is deleted if it is not `_copy`.
        self._registered: LedgerCopy | None = None
        #: While a copy is made: the lowest index that it may have.
        self._copying_index: int | None = None
        #: Raft sends a manifest whose copy can no longer be delivered.
        self._needs_new_copy = False
        #: The last copy failed; `check_peers` then sets the time of the next try.
        self._copy_failed = False
        self._retry_at = 0.0
        #: Members whose delivery is queued or under way, and the copy that each of them gets.
        self._deliveries: dict[int, LedgerCopy | None] = {}
        self._waiting_since: dict[int, float] = {}
        #: Members that have received the copy and not confirmed its index yet, and the time of the
        #: first check after that; inf before that check.
        self._installing: dict[int, float] = {}
        self._unused_since = 0.0

    @property
    def oldest_index(self) -> int | None:
        """Lowest index of a copy that is made, kept or sent: the log must keep all later entries.
        None if there is no copy."""
        copies = [copy.index for copy in (self._copy, *self._deliveries.values()) if copy]
        copying = [] if self._copying_index is None else [self._copying_index]
        return min([*copies, *copying], default=None)

    def pop_new_copy(self) -> LedgerCopy | None:
        """Returns each finished copy once, to be registered with Raft; otherwise None."""
        if self._registered is self._copy:
            return None
        self._registered = self._copy
        return self._copy

    def check_peers(
        self, wanted: bool, peers: Mapping[int, PeerProgress], applied: int, now: float
    ) -> list[int]:
        """Starts a copy if one is `wanted`, and deletes one that is no longer needed. Returns the
        peers whose snapshot counts as lost. `now` is in seconds."""
        if self._copy_failed:
            self._copy_failed, self._retry_at = False, now + COPY_RETRY_S
        wanted = wanted or self._needs_new_copy
        if wanted and self._copying_index is None and now >= self._retry_at:
            self._copying_index, self._needs_new_copy = applied, False
            self._jobs.put_nowait(None)
        waiting = [id for id, peer in peers.items() if peer[2] == _STATE_SNAPSHOT]
        self._waiting_since = {id: self._waiting_since.get(id, now) for id in waiting}
        self._installing = {
            id: min(since, now)
            for id, since in self._installing.items()
            if self._copy is not None
            and id in peers
            and peers[id][0] < self._copy.index
            and now - since <= INSTALL_TIMEOUT_S
        }
        if waiting or wanted or self._installing or self._copying_index is not None:
            self._unused_since = now
        elif self._copy is not None and now - self._unused_since > UNUSED_COPY_KEPT_S:
            self._delete_copy()
        lost = [
            id
            for id, since in self._waiting_since.items()
            if id not in self._deliveries and now - since > DELIVERY_TIMEOUT_S
        ]
        for id in lost:
            del self._waiting_since[id]
        return lost

    def send(self, to: int, message: bytes) -> None:
        """Starts the delivery of a snapshot for a Raft message, unless one is under way."""
        if to not in self._deliveries:
            self._deliveries[to] = self._registered
            self._jobs.put_nowait((to, message, self._registered))

    async def run(self) -> None:
        """Makes copies and delivers them until cancelled."""
        shutil.rmtree(self._folder, ignore_errors=True)
        async with asyncio.TaskGroup() as deliveries:
            while True:
                job = await self._jobs.get()
                if job is None:
                    await self._replace_copy()
                else:
                    deliveries.create_task(self._deliver(*job))

    async def _replace_copy(self) -> None:
        try:
            copy = await asyncio.to_thread(make_copy, self._folder, self._machine)
        except GrampusError as error:
            log.error("no snapshot could be made for a server that is behind: %s", error)
            self._copy_failed = True
        else:
            log.info("a snapshot of index %d is made", copy.index)
            self._delete_copy(keep=copy)
            self._copy = copy
        finally:
            self._copying_index = None

    def _delete_copy(self, keep: LedgerCopy | None = None) -> None:
        """Removes the copy, and deletes its file unless `keep` has the same path."""
        old, self._copy = self._copy, None
        if old is None or (keep is not None and old.path == keep.path):
            return
        # On a thread, because it takes about 0.1 s for each GiB, and the others elect another
        # leader after 0.5 s. The file is renamed, because the next copy may have the same name.
        unused = old.path.with_suffix(".old")
        with suppress(FileNotFoundError):
            old.path.rename(unused)
            delete = partial(unused.unlink, missing_ok=True)
            asyncio.get_running_loop().run_in_executor(None, delete)

    async def _deliver(self, to: int, message: bytes, copy: LedgerCopy | None) -> None:
        ok = False
        try:
            if copy is None or copy is not self._copy:
                # A newer copy has replaced it. If there is one, `pop_new_copy` registers it soon.
                self._needs_new_copy = self._copy is None
            elif any(to in ids for ids in copy.conf[:4]):
                await self._transport.send_snapshot(to, copy.manifest, copy.path, message)
                ok, self._installing[to] = True, inf
            else:
                # The copy is older than the change that added this member.
                self._needs_new_copy = True
        except (GrampusError, OSError) as error:
            log.warning("a snapshot did not reach server %d: %s", to, error)
            if isinstance(error, SnapshotDamaged) and copy is self._copy:
                self._delete_copy()  # Otherwise the same bytes would be sent forever.
            if isinstance(error, SnapshotRefused):
                # After the report, Raft sends the whole snapshot again.
                await asyncio.sleep(REFUSED_RETRY_S)
        finally:
            self._deliveries.pop(to, None)
            self._on_delivered(to, ok)


class SnapshotReceiver:
    """The receiver of snapshots: writes chunks to a file, and makes the file the next generation.

    A complete file is kept until it is installed, or another one is complete."""

    def __init__(self, folder: Path, generation: Generation, disk: Disk) -> None:
        self.folder = folder
        self._generation = generation
        self._disk = disk
        #: Manifest of the file that is being received, and bytes that have arrived.
        self._receiving, self._size = b"", 0
        #: Manifest of the complete file.
        self._received = b""
        #: Chunks are written in the order of their arrival.
        self._receive_lock = asyncio.Lock()
        #: Its own thread, because each chunk would have to wait behind the blobs for a common one.
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="grampus-snapshots")
        #: Held by the thread that writes or installs.
        self._files_lock = threading.Lock()

    def clear(self) -> None:
        """Deletes files that an earlier process left."""
        shutil.rmtree(self.folder, ignore_errors=True)

    async def receive(self, manifest: bytes, offset: int, data: bytes, last: bool) -> bool:
        """Writes one chunk. Returns False if the complete file does not match its manifest.

        Raises Refused if the chunk does not follow the previous one, or if the disk has no room for
        the file, ProtocolError, StorageFailed.
        """
        async with self._receive_lock:
            return await asyncio.get_running_loop().run_in_executor(
                self._thread, self._receive, manifest, offset, data, last
            )

    def _receive(self, manifest: bytes, offset: int, data: bytes, last: bool) -> bool:
        expected = _decode(manifest)
        path = self.folder / "coming.db"
        with self._files_lock:
            if offset == 0:
                self._receiving, self._size = manifest, 0
            elif manifest != self._receiving or offset != self._size:
                raise Refused("this part of a snapshot does not follow the previous one")
            if self._size + len(data) > expected.size:
                raise ProtocolError("a snapshot is longer than in its manifest")
            try:
                if offset == 0:
                    self._make_room(path, expected.size)
                self._write(path, offset, data)
                if not last:
                    return True
                self._receiving = b""
                if self._size != expected.size or digest(path) != expected.sha256:
                    return False
                os.replace(path, self.folder / RECEIVED_FILE)
            except OSError as error:
                self._receiving = b""
                with suppress(OSError):
                    # The log is usually on the same disk, and needs the space.
                    path.unlink(missing_ok=True)
                raise storage_failed("write", path, error) from error
            self._received = manifest
            return True

    def _make_room(self, path: Path, size: int) -> None:
        """Deletes the incomplete file at `path`, and if necessary a complete one, which was not
        installed. Raises Refused if the disk still has no room for `size` bytes."""
        path.unlink(missing_ok=True)
        needed = size + MIN_FREE_BYTES
        if free_bytes(self._generation.folder) < needed:
            self._received = b""
            self.clear()
        if (free := free_bytes(self._generation.folder)) < needed:
            self._receiving = b""
            text = (
                f"its disk has no room for the ledger: {free >> 20} MiB are free, and"
                f" {needed >> 20} MiB are needed"
            )
            log.error("this server cannot get the newest entries, because %s", text)
            raise Refused(text)

    def delete_unused(self, applied: int) -> None:
        """Deletes the files of snapshots that Raft does not install any more, because the ledger
        has reached their index without them. Called on the event loop."""
        if self._has_unused(applied):
            loop = asyncio.get_running_loop()
            loop.run_in_executor(self._thread, self._delete_unused, applied)

    def _has_unused(self, applied: int) -> bool:
        known = [each for each in (self._receiving, self._received) if each]
        return bool(known) and all(_decode(each).index <= applied for each in known)

    def _delete_unused(self, applied: int) -> None:
        with self._files_lock:
            if self._has_unused(applied):
                self._receiving = self._received = b""
                self.clear()

    def _write(self, path: Path, offset: int, data: bytes) -> None:
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with open(path, "wb" if offset == 0 else "ab") as file:
            os.fchmod(file.fileno(), 0o600)
            file.write(data)
        self._size += len(data)

    def install(self, index: int, term: int, manifest: bytes, hard: HardState) -> None:
        """Makes the received file the ledger of the next generation, with an empty log. Raises
        SnapshotInstalled if another snapshot has replaced the file."""
        with self._files_lock:
            if manifest != self._received or _decode(manifest).index != index:
                raise SnapshotInstalled(f"the file of the snapshot of index {index} is missing")
            self._received = b""
            file = self.folder / RECEIVED_FILE
            install_ledger(self._generation.next, file, (index, term), hard, self._disk)
            self.clear()


def check_copy(path: Path, manifest: bytes) -> None:
    """Raises SnapshotDamaged and OSError."""
    if digest(path) != _decode(manifest).sha256:
        record_damage(path, is_repaired=True)
        raise SnapshotDamaged(f"{path} is damaged")


def install_ledger(
    generation: Generation, ledger: Path, base: tuple[int, int], hard: HardState, disk: Disk
) -> None:
    """Moves the file of a ledger into the generation, with an empty log that continues after `base`
    (index, term), and makes that generation the current one."""
    move_ledger(generation, ledger, disk)
    DurableLog.create(generation.log, base, hard, disk=disk)
    generation.make_current(disk)


def move_ledger(generation: Generation, ledger: Path, disk: Disk) -> None:
    """Begins a generation with the file of a ledger."""
    generation.prepare()
    disk.move(ledger, generation.ledger / LEDGER_FILE)
    if ledger.name == RECEIVED_FILE:
        generation.copy_mark.touch(0o600)


def _decode(manifest: bytes) -> Manifest:
    try:
        return _MANIFEST.decode(manifest)
    except msgspec.DecodeError as error:
        raise ProtocolError(f"the manifest of a snapshot cannot be read: {error}") from None
