"""Detects a data folder that was replaced by an earlier copy of itself.

Such a folder looks intact, but has forgotten votes and entries on which the other servers rely.
Therefore each server adds a stamp, a number and a random value, to DIR/trail at every start and
once a minute. The stamp is durable before it is sent. Each server stores the newest stamp of every
other one in DIR/sightings.

When a server connects to a peer, the peer's Welcome contains the newest stamp that the peer has
seen of the server, and the highest entry that the server has acknowledged. If the server's stamps
or its log lack either of them, its folder was rolled back. The server then sends nothing more, and
disables the folder durably, as otherwise its stamps would catch up after enough restarts.

Only the server itself can decide this, not the peer that reads its Hello: the server may have sent
newer stamps and entries on another lane since it wrote the Hello. For the same reason, messages of
a peer are accepted only after it has sent its stamp, which it does after this check, and after the
stamp is stored.

A copy is not detected if it is newer than every stamp that a running server has seen.
"""

from __future__ import annotations

import asyncio
import logging
import zlib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import TypeVar

import msgspec

from grampus.consensus.members import ROLLED_BACK, NotMember
from grampus.errors import FolderError
from grampus.protocol import Hello, Stamp, Welcome
from grampus.storage import secret_file
from grampus.storage.damage_notes import record_damage
from grampus.storage.sqlite import StorageFailed
from grampus.storage.sqlite.errors import AFTER_DAMAGE, FolderDamaged
from grampus.storage.wal.disk import Disk

log = logging.getLogger("grampus.peers")

#: Seconds between two stamps, and until a failed write is repeated.
STAMP_INTERVAL_S, RETRY_INTERVAL_S = 60.0, 1.0
#: Number of own stamps that are kept (older ones are assumed to be correct), and number of other
#: servers whose newest stamp is kept.
MAX_OWN_STAMPS, MAX_SEEN_SERVERS = 2000, 64
T = TypeVar("T")
_TRAIL, _SIGHTINGS, _DISABLED = "trail", "sightings", "put-back"


class RollbackDetector:
    """The stamps of this folder, and the newest stamp of each peer.

    Made by `open`, once per process. `run` is its task; all other methods are called on the event
    loop."""

    def __init__(
        self,
        folder: Path,
        disk: Disk,
        entropy: Callable[[], int],
        stamps: list[Stamp],
        seen: dict[int, Stamp],
    ) -> None:
        self._folder = folder
        self._disk = disk
        self._entropy = entropy
        self._stamps = stamps
        self._seen = seen
        #: Stamps that were received and are not stored yet.
        self._unsaved: dict[int, Stamp] = {}
        #: Its own thread, because blobs may keep the common ones busy for minutes. The messages of
        #: a server that was restarted, and so its votes, wait for its stamp.
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="grampus-stamps")
        self._wake = asyncio.Event()
        #: Peers whose Welcome has passed `check_welcome`, and peers whose present stamp is stored.
        self._checked_by: set[int] = set()
        self._confirmed: set[int] = set()
        #: Peers whose folder seems to be rolled back.
        self._rolled_back: set[int] = set()
        #: True if this folder is rolled back, or its cluster was recovered without it. Then no
        #: messages may be sent or accepted any more.
        self.disabled = False

    @classmethod
    def open(cls, folder: Path, disk: Disk, entropy: Callable[[], int]) -> RollbackDetector:
        """Adds the stamp of this start. `entropy` returns 63 random bits.

        Raises NotMember if the folder was disabled before, FolderError, StorageFailed."""
        if (reason := _disabled_reason(folder)) is not None:
            raise NotMember(reason)
        stamps, seen = _read_trail(folder / _TRAIL), _read_sightings(folder / _SIGHTINGS)
        detector = cls(folder, disk, entropy, stamps, seen)
        detector._add_stamp()
        return detector

    @property
    def newest_stamp(self) -> Stamp:
        return self._stamps[-1]

    def _add_stamp(self) -> None:
        number = self._stamps[-1].number + 1 if self._stamps else 1
        stamps = [*self._stamps, Stamp(number, self._entropy())][-MAX_OWN_STAMPS:]
        self._write(_TRAIL, msgspec.msgpack.encode([_stored(stamp) for stamp in stamps]))
        self._stamps = stamps

    async def run(self, send_stamp: Callable[[Stamp], None]) -> None:
        """Adds stamps, which `send_stamp` sends to the peers, and stores those of the peers, until
        cancelled."""
        loop = asyncio.get_running_loop()
        due = loop.time() + STAMP_INTERVAL_S
        while True:
            try:
                async with asyncio.timeout_at(due):
                    await self._wake.wait()
            except TimeoutError:
                due = loop.time() + STAMP_INTERVAL_S
                await self._add_and_send_stamp(send_stamp)
                continue
            self._wake.clear()
            try:
                await self.save_seen_stamps()
            except StorageFailed as error:
                log.warning("the stamps of other servers were not written: %s", error)
                await asyncio.sleep(RETRY_INTERVAL_S)
                self._wake.set()

    async def _add_and_send_stamp(self, send_stamp: Callable[[Stamp], None]) -> None:
        """Adds a stamp on a thread, and sends it when it is durable.

        A failed write is only logged: if the disk is full, the failure of the Raft log ends the
        server."""
        try:
            await self._on_a_thread(self._add_stamp)
        except StorageFailed as error:
            log.warning("the new stamp of this folder was not written: %s", error)
        else:
            send_stamp(self.newest_stamp)

    async def save_seen_stamps(self) -> None:
        """Stores the stamps that were received. Raises StorageFailed."""
        received = dict(self._unsaved)
        others = [(id, stamp) for id, stamp in self._seen.items() if id not in received]
        seen = dict([*others, *received.items()][-MAX_SEEN_SERVERS:])
        stored = msgspec.msgpack.encode({id: _stored(stamp) for id, stamp in seen.items()})
        await self._on_a_thread(partial(self._write, _SIGHTINGS, stored))
        self._seen = seen
        self._confirmed.update(received)
        self._unsaved = {
            id: stamp for id, stamp in self._unsaved.items() if received.get(id) != stamp
        }

    async def _on_a_thread(self, call: Callable[[], None]) -> None:
        """Runs `call` on a thread. Waits for its end even if cancelled, because the next call
        writes the same files."""
        work = asyncio.get_running_loop().run_in_executor(self._thread, call)
        try:
            await asyncio.shield(work)
        except asyncio.CancelledError:
            await asyncio.wait([work])
            raise

    # --- what peers have seen of this server

    def check_welcome(self, id: int, welcome: Welcome, now: Hello) -> bool:
        """Returns True if this folder contains everything that the peer has seen of it. Otherwise
        it disables the folder.

        `now` is a Hello with the present term and last index of this server."""
        # In a later term, a new leader may have truncated the log.
        forgot = now.term <= welcome.term and now.last < welcome.acknowledged
        if forgot or (welcome.seen is not None and not self._contains(welcome.seen)):
            self.disable_folder()
        else:
            self._checked_by.add(id)
        return not self.disabled

    def disable_folder(self, reason: str = ROLLED_BACK) -> None:
        """Disables this folder: no server may use it any more. A file in the folder makes sure that
        this is also true after a restart."""
        if not self.disabled:
            self.disabled = True
            try:
                self._write(_DISABLED, reason.encode())
            except StorageFailed as error:
                log.error("the mark that this folder is disabled was not written: %s", error)

    def _contains(self, stamp: Stamp) -> bool:
        first = self._stamps[0].number
        if stamp.number > self.newest_stamp.number:
            return False
        return stamp.number < first or self._stamps[stamp.number - first] == stamp

    # --- what this server has seen of its peers

    def last_seen_stamp(self, id: int) -> Stamp | None:
        return self._seen.get(id)

    def on_hello(self, hello: Hello, acknowledged: int = 0) -> None:
        """Handles the Hello of a peer. `acknowledged` is the highest entry that it has
        acknowledged.

        If the stamp is new, the peer was restarted. Its messages are not accepted until it has sent
        this stamp in a `StampUpdate`."""
        seen, stamp = self._seen.get(hello.id), hello.stamp
        if stamp is None:
            return  # the connection is only for a request, or the peer's version sends no stamps
        if seen is None or stamp.number > seen.number:
            self._confirmed.discard(hello.id)
        if hello.last < acknowledged or (
            seen is not None and stamp.number <= seen.number and stamp != seen
        ):
            self._rolled_back.add(hello.id)  # only causes a warning, until the peer sends its stamp

    def on_rolled_back(self, id: int) -> None:
        """Handles the Goodbye of a peer that has detected its own rollback."""
        self._rolled_back.add(id)

    def on_stamp(self, id: int, stamp: Stamp) -> None:
        """Handles the stamp of a peer. The peer sends it only after its own `check_welcome` has
        succeeded."""
        self._rolled_back.discard(id)
        if self._seen.get(id) == stamp:
            self._confirmed.add(id)
        else:
            self._unsaved[id] = stamp
            self._wake.set()

    def warning(self, id: int) -> str:
        """Returns a warning for the cluster status if the peer's folder seems to be rolled back;
        otherwise ""."""
        return (
            "its folder is older than the state that this server has seen"
            if id in self._rolled_back
            else ""
        )

    def accepts_messages(self, hello: Hello) -> bool:
        """Returns True if Raft messages of that peer may be handled."""
        if self.disabled:
            return False
        return hello.stamp is None or (hello.id in self._checked_by and hello.id in self._confirmed)

    def _write(self, name: str, data: bytes) -> None:
        """Replaces a file durably. Raises StorageFailed."""
        new = self._folder / (name + ".new")
        fd = self._disk.open(new, create=True)
        try:
            self._disk.write(fd, data, 0)
            self._disk.sync(fd)
        finally:
            self._disk.close(fd)
        self._disk.rename(new, self._folder / name)
        self._disk.sync_folder(self._folder)


def enable_folder(folder: Path, disk: Disk) -> None:
    """Allows a disabled folder to be used again, durably. Raises StorageFailed.

    Only for a folder that begins a new cluster history, where stamps of the old one are not
    compared."""
    (folder / _DISABLED).unlink(missing_ok=True)
    disk.sync_folder(folder)


def mark_disabled(folder: Path, reason: str) -> None:
    """Keeps every release from starting a server in the folder. Raises FolderError."""
    secret_file.write(folder / _DISABLED, reason.encode("utf-8", "replace"))


def forget_stamps(folder: Path, disk: Disk) -> None:
    """Enables a folder that has got a new Raft id."""
    (folder / _TRAIL).unlink(missing_ok=True)
    enable_folder(folder, disk)


def _disabled_reason(folder: Path) -> str | None:
    """Returns why the folder was disabled; None if it was not."""
    try:
        return (folder / _DISABLED).read_text("utf-8", "replace") or ROLLED_BACK
    except FileNotFoundError:
        return None
    except OSError as error:
        raise FolderError(f"{folder / _DISABLED} cannot be read: {error}") from error


def _stored(stamp: Stamp) -> list[int]:
    """Adds a checksum, which earlier releases ignore."""
    return [stamp.number, stamp.value, zlib.crc32(msgspec.msgpack.encode(stamp))]


def _checked(stored: list[int]) -> Stamp:
    number, value, *checksum = stored
    if checksum and stored != _stored(Stamp(number, value)):
        raise ValueError("a stamp doesn't match its checksum")
    return Stamp(number, value)


def _read_trail(path: Path) -> list[Stamp]:
    try:
        return [_checked(each) for each in _read(path, list[list[int]], [])]
    except (ValueError, msgspec.DecodeError) as error:
        raise FolderDamaged(f"{path} cannot be used ({error}); {AFTER_DAMAGE}", path) from error


def _read_sightings(path: Path) -> dict[int, Stamp]:
    """Forgets damaged ones, because a wrong stamp would make a healthy peer disable itself."""
    try:
        return {id: _checked(each) for id, each in _read(path, dict[int, list[int]], {}).items()}
    except (ValueError, msgspec.DecodeError):
        record_damage(path, is_repaired=True)
        return {}


def _read(path: Path, kind: type[T], default: T) -> T:
    try:
        return msgspec.msgpack.decode(path.read_bytes(), type=kind)
    except FileNotFoundError:
        return default
    except OSError as error:
        raise FolderError(f"{path} cannot be read: {error}") from error
