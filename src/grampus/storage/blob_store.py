"""Stores content-addressed files: bundles, and values that are too large for the ledger.

A blob is named by the SHA-256 of its bytes and never changes. It gets its name only when it is
complete, checked and durable, so a blob that exists is valid after any crash. Files have mode 0600.

A blob is stored before anything refers to it. The cleanup deletes blobs without a reference, but
keeps new ones. Therefore code that is about to refer to an existing blob first calls `renew`.

Disks can damage a file later, so whoever uses a blob's bytes hashes them: with `verify`,
`read_whole` or `pieces`, or at the other end of a transfer. A damaged blob moves to the folder
`damaged` and counts as missing: it is fetched or stored again.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import logging
import math
import os
import re
import threading
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import BinaryIO, Self

from grampus.domain.run import BLOB_LIMIT
from grampus.errors import InvalidInput, NotFound, Problem, Refused
from grampus.ids import content_hash
from grampus.storage.blob_checks import BlobChecks, checked_pieces, end_checksum
from grampus.storage.blob_threads import sync_together
from grampus.storage.damage_notes import record_damage
from grampus.storage.partial_blobs import PartialBlob, PartialBlobs, out_of_order
from grampus.system.disk_space import free_and_reserve
from grampus.system.portable import disk_bytes

log = logging.getLogger("grampus.blobs")

_HASH = re.compile(r"[0-9a-f]{64}\Z")
#: Bytes that are read at a time.
_PIECE = 1024 * 1024
#: Maximum number of files that `put_many` has open.
_OPEN_FILES = 64
#: Keeps the file of a stream apart from that sender's pieces. No node's name has a colon.
_STREAM = "stream:"


class DiskFull(Refused, OSError):
    """A blob would take space that is reserved for the log and the ledger. A client is refused,
    and this machine treats it like any full disk."""

    def __init__(self, size: int = 0) -> None:
        super().__init__()
        #: The bytes that were asked for; 0 if unknown.
        self.size = size
        self.errno = errno.ENOSPC
        self.strerror = "the disk is almost full: free some space, or delete old runs"

    def __str__(self) -> str:
        return str(self.strerror)


class NewBlob:
    """The file of a blob that has no name yet. Leaving the context deletes it, unless
    `LocalBlobStore.complete` has stored it."""

    def __init__(self, path: Path, limit: int = BLOB_LIMIT) -> None:
        self.path, self._limit = path, limit
        self._digest, self._size = hashlib.sha256(), 0
        self._file = open(os.open(path, os.O_RDWR | os.O_CREAT, 0o600), "r+b")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        # In this order, a thread that is still at work cannot store the file after it is closed.
        self.path.unlink(missing_ok=True)
        self._file.close()

    def write(self, data: bytes) -> None:
        """Raises InvalidInput if the blob becomes too large."""
        self._size += len(data)
        if self._size > self._limit:
            raise InvalidInput([_too_large(self._size, self._limit)])
        self._digest.update(data)
        self._file.write(data)

    def seal(self, hash: str | None) -> str:
        """Syncs the bytes, and returns their hash. Raises InvalidInput if `hash` differs."""
        self._file.flush()
        found = self._digest.hexdigest()
        _require_hash(found, hash)
        os.fsync(self._file.fileno())
        return found


class LocalBlobStore:
    """Stores blobs at `DIR/blobs/<first two digits>/<hash>`. All methods block, and may be called
    from any thread."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._incoming = folder / "incoming"
        self._incoming.mkdir(mode=0o700, parents=True, exist_ok=True)
        #: Number of backups that are being read. Meanwhile, released blobs stay.
        self.backups = 0
        #: Set when a blob is refused for lack of space. Whoever can evict blobs resets it.
        self.lacked_room = False
        #: How often it has refused a blob for lack of room.
        self.refusals = 0
        #: Deletes the older automatic backups, and how many bytes that would free.
        self.reclaim: Callable[[], object] = bool
        self.reclaimable = 0
        #: True if the servers have every blob too, as on a worker.
        self.is_cache = False
        self._lock = threading.Lock()
        self._checks, self._checks_lock = BlobChecks(), threading.Lock()
        self._partial = PartialBlobs()
        #: By the first digits of a hash. Checking a large blob takes minutes, so only one thread
        #: does it.
        self._checking: dict[str, threading.Lock] = {}
        for left in self._incoming.iterdir():
            left.unlink()

    def path(self, hash: str) -> Path:
        """Returns the path of a blob, even if it does not exist. Raises InvalidInput if `hash` is
        not a hash."""
        return Path(self._name(hash))

    def _name(self, hash: str) -> str:
        """Returns `path` as a string, which costs a fraction of the time."""
        if not _HASH.match(hash):
            raise InvalidInput([Problem("no content hash", found=repr(hash[:80]))])
        return f"{self._folder}/{hash[:2]}/{hash}"

    def size(self, hash: str) -> int:
        """Returns the size in bytes, or -1 if there is no such blob."""
        try:
            return os.stat(self._name(hash)).st_size
        except FileNotFoundError:
            return -1

    def is_checked(self, hash: str, since: float | None = None) -> bool:
        """Returns True if `verify` needn't read the blob."""
        with self._checks_lock, contextlib.suppress(FileNotFoundError):
            return self._checks.holds(hash, os.stat(self._name(hash)), since)
        return False

    def distrust(self, hash: str) -> None:
        """Makes the next use of the blob check it again."""
        with self._checks_lock:
            self._checks.forget(hash)

    def verify(self, hash: str, since: float | None = None) -> int:
        """Like `size`, but first hashes the blob, and sets it aside if it is damaged. Callers share
        a check that ended at or after the monotonic time `since`, by default just now."""
        if not self.is_checked(hash, since):
            turn = self._checking.setdefault(hash[:3], threading.Lock())
            with turn, contextlib.suppress(FileNotFoundError):
                if not self.is_checked(hash, since):
                    self._check(hash)
        return self.size(hash)

    def intact_size(self, hash: str) -> int:
        """Like `verify`, with any check that is remembered. It says whether the blob is worth
        offering, and vouches for none of its bytes."""
        return self.verify(hash, -math.inf)

    def verify_end(self, hash: str) -> None:
        """Sets the blob aside if its last END_BYTES are damaged."""
        with self._checks_lock:
            expected = self._checks.end_of(hash)
        try:
            if expected is None or expected != end_checksum(self._name(hash)):
                self.distrust(hash)
        except OSError:
            self.distrust(hash)
        self.intact_size(hash)

    def _check(self, hash: str) -> None:
        path = self._name(hash)
        with open(path, "rb") as file:
            status = os.fstat(file.fileno())
            try:
                end = end_checksum(path)
                is_intact = hashlib.file_digest(file, "sha256").hexdigest() == hash
            except OSError as error:
                if error.errno != errno.EIO:
                    raise
                is_intact = False
            with self._checks_lock:
                if is_intact:
                    now = os.fstat(file.fileno())  # It may have been touched meanwhile.
                    self._checks.add(hash, now if self._checks.holds(hash, now) else status, end)
                elif os.path.samestat(status, os.stat(path)):  # Else it was stored again meanwhile.
                    aside = self._folder / "damaged" / hash
                    aside.parent.mkdir(mode=0o700, exist_ok=True)
                    os.rename(path, aside)
                    log.error(
                        "a stored file is damaged, and was moved to %s: check the disk", aside
                    )
        if not is_intact:
            record_damage(path, is_repaired=self.is_cache)

    def _name_file(self, temporary: Path | str, hash: str) -> None:
        """Turns a file whose bytes were just hashed into a blob."""
        end = end_checksum(temporary)
        with self._checks_lock:
            os.rename(temporary, self._name(hash))
            self._checks.add(hash, os.stat(self._name(hash)), end)

    def spare_bytes(self) -> int:
        """Returns how many bytes can be stored before the disk is short of space for the log, the
        ledger and what people save."""
        free, reserve = self.space()
        return max(free + self.reclaimable - reserve - self._partial.booked_bytes(), 0)

    def make_way(self, size: int) -> None:
        """Gives up old backups if `size` more bytes would reach into the reserve."""
        if self.reclaimable and size > self.spare_bytes() - self.reclaimable:
            self.reclaim()

    def require_spare(self, size: int) -> None:
        """Raises DiskFull if `size` bytes from a task would reach into the reserve."""
        self.make_way(size)
        if size > self.spare_bytes():
            self.lacked_room = True
            self.refusals += 1
            raise DiskFull(size)

    def require_room(self, size: int, booked: int = 0) -> None:
        """Raises DiskFull if `size` bytes would take more than half of the reserve. What people
        save may use that half, and so may copies between nodes, which don't say who made them."""
        self.make_way(total := size + booked)
        free, reserve = self.space()
        if total and total > free - reserve // 2:
            self.lacked_room = True
            self.refusals += 1
            raise DiskFull(size)

    def disk_size(self) -> int:
        total, _ = disk_bytes(self._folder)
        return total

    def space(self) -> tuple[int, int]:
        """Returns the free bytes of the disk, and its reserve."""
        return free_and_reserve(self._folder)

    def begin(self, limit: int = BLOB_LIMIT) -> NewBlob:
        """Returns an empty file for the bytes of a blob."""
        return NewBlob(self._temporary(), limit)

    def complete(self, new: NewBlob, hash: str | None) -> str:
        """Stores a blob durably, and returns its hash. Raises InvalidInput if `hash` differs."""
        hash = new.seal(hash)
        self._name_durably(new.path, hash)
        return hash

    def _name_durably(self, synced: Path, hash: str) -> None:
        final = self.path(hash)
        if not final.parent.is_dir():
            final.parent.mkdir(mode=0o700, exist_ok=True)
            _sync(self._folder)
        self._name_file(synced, hash)
        _sync(final.parent)

    def renew(self, hash: str) -> int:
        """Marks the blob as new, so that the cleanup keeps it. Returns its `intact_size`."""
        return -1 if self.intact_size(hash) < 0 else self.touch(hash)

    def _has_already(self, hash: str) -> bool:
        """Good bytes are never dropped in favor of a copy that may be damaged."""
        return self.verify(hash) >= 0 and self.touch(hash) >= 0

    def touch(self, hash: str) -> int:
        """Like `renew`, for a blob that was just checked."""
        path = self._name(hash)
        try:
            with self._lock, self._checks_lock:
                before = os.stat(path)
                os.utime(path)
                self._checks.carry_over(hash, before, os.stat(path))
            return before.st_size
        except FileNotFoundError:
            return -1

    def read(self, hash: str, offset: int, limit: int) -> bytes:
        """Returns at most `limit` bytes from `offset` on. Raises NotFound."""
        if offset == 0:
            self.intact_size(hash)
        with self.open_unchecked(hash) as file:
            file.seek(offset)
            return file.read(limit)

    def open_unchecked(self, hash: str) -> BinaryIO:
        """Raises NotFound."""
        try:
            return open(self._name(hash), "rb")
        except FileNotFoundError:
            raise _missing(hash) from None

    def read_whole(self, hash: str, limit: int) -> bytes:
        """Returns the checked bytes of a blob that has at most `limit`. Raises NotFound."""
        if content_hash(data := self.read(hash, 0, limit)) != hash:
            self.distrust(hash)
            raise _missing(hash)
        return data

    def pieces(self, hash: str, is_new: bool = False) -> Iterator[bytes]:
        """Yields the content, as `checked_pieces` unless it `is_new`. Raises NotFound."""
        self.intact_size(hash)
        with self.open_unchecked(hash) as file:
            if is_new:
                yield from iter(lambda: file.read(_PIECE), b"")
            else:
                yield from checked_pieces(hash, file, _PIECE, self.distrust)

    def put(self, data: bytes) -> str:
        """Stores the bytes durably; returns their hash."""
        hash = content_hash(data)
        if not self._has_already(hash):
            self.put_pieces(hash, [data])
        return hash

    def put_file(self, file: BinaryIO, offset: int) -> str:
        """Stores the output of a task, which is the rest of a file, and returns its hash. Raises
        DiskFull."""
        digest = hashlib.sha256()
        file.seek(offset)
        while piece := file.read(_PIECE):
            digest.update(piece)
        hash = digest.hexdigest()
        if not self._has_already(hash):
            self.require_spare(file.tell() - offset)
            file.seek(offset)
            self.put_pieces(hash, iter(lambda: file.read(_PIECE), b""))
        return hash

    def adopt(self, path: str) -> str:
        """Stores a file that nobody changes any more by linking it, and returns its hash. Delete
        the original with `remove_source`. Raises DiskFull."""
        self.require_spare(1)  # The file may reach into the reserve.
        link = self._temporary()
        with open(path, "rb") as file:
            try:
                os.fchmod(file.fileno(), 0o600)
                os.link(path, link)
            except OSError:  # It is on another file system, or belongs to another user.
                return self.put_file(file, 0)
            try:
                hash = hashlib.file_digest(file, "sha256").hexdigest()
                os.utime(link)
                os.fsync(file.fileno())
                self._name_durably(link, hash)
            finally:
                link.unlink(missing_ok=True)
        return hash

    def remove_source(self, path: str, hash: str) -> None:
        """Deletes the file from which a blob was made. Unlike a plain `unlink`, this doesn't cause
        another check of the blob."""
        # Freeing a large file takes long. It happens at `close`, after the lock is released.
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as file, self._checks_lock:
            before = os.fstat(file.fileno())
            os.unlink(path)
            self._checks.carry_over(hash, before, os.fstat(file.fileno()))

    def put_pieces(self, hash: str, pieces: Iterable[bytes], limit: int = BLOB_LIMIT) -> None:
        """Stores a blob durably. Raises InvalidInput if the bytes do not match `hash`, or are more
        than `limit`."""
        self.path(hash)
        with self.begin(limit) as new:
            for piece in pieces:
                new.write(piece)
            self.complete(new, hash)

    def put_many(self, contents: Iterable[bytes]) -> list[str]:
        """Stores small blobs durably, several times faster than `put`. Returns their hashes. After
        an error, some of them may be stored."""
        hashed = [(content_hash(data), data) for data in contents]
        missing = [*{hash: data for hash, data in hashed if not self._has_already(hash)}.items()]
        self.require_room(sum(len(data) for _, data in missing))
        folders = [f"{self._folder}/{name}" for name in {hash[:2] for hash, _ in hashed}]
        if absent := [folder for folder in folders if not os.path.isdir(folder)]:
            for folder in absent:
                os.makedirs(folder, 0o700, exist_ok=True)
            _sync(self._folder)
        try:
            for start in range(0, len(missing), _OPEN_FILES):
                self._write_together(missing[start : start + _OPEN_FILES])
        finally:
            # Also for blobs that were there: the call that has stored them may not be this far yet.
            for start in range(0, len(folders), _OPEN_FILES):
                _sync(*folders[start : start + _OPEN_FILES])
        return [hash for hash, _ in hashed]

    def _write_together(self, blobs: list[tuple[str, bytes]]) -> None:
        """Writes and syncs the files, and then names them. Their folders are not synced."""
        start, fds, unnamed = self._temporary(), list[int](), dict[str, str]()
        try:
            for hash, data in blobs:
                path = f"{start}.{hash}"
                fds.append(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
                unnamed[hash], left = path, memoryview(data)
                while left:
                    left = left[os.write(fds[-1], left) :]
            sync_together(fds)
            for hash, _ in blobs:
                self._name_file(unnamed[hash], hash)
                del unnamed[hash]
        finally:
            for fd in fds:
                os.close(fd)
            for path in unnamed.values():
                os.unlink(path)

    def append(
        self,
        hash: str,
        offset: int,
        data: bytes | memoryview,
        last: bool,
        by: str = "",
        size: int = 0,
    ) -> None:
        """Appends a part of a transfer. The parts arrive in order, and the `last` one completes the
        blob. If the disk is full, the parts before it are deleted, because the log needs space.

        `by` names the worker that sends it. Transfers from different ones are independent. The
        first part books room for `size` bytes, or raises DiskFull."""
        if self.renew(hash) >= 0:
            # Another sender may have completed the blob since the last part.
            self.discard_upload(hash, by)
            return
        if (size := max(size, offset + len(data))) > BLOB_LIMIT:
            raise InvalidInput([_too_large(size, BLOB_LIMIT)])
        if offset == 0:
            self._book(hash, by, size, is_result=bool(by))
        if (partial := self._partial.find(hash, by)) is None:
            raise out_of_order(offset, 0)
        with partial.lock:
            try:
                self.require_room(len(data))
                partial.write(offset, data, last)
                if last:
                    _require_hash(partial.digest.hexdigest(), hash)
                    self._name_durably(partial.path, hash)
            except FileNotFoundError:  # Another thread has completed or restarted the transfer.
                if self.size(hash) < 0:
                    raise out_of_order(offset, 0) from None
            except OSError:
                self.discard_upload(hash, by)
                raise
            finally:
                if last and self._partial.find(hash, by) is partial:
                    self.discard_upload(hash, by)

    def _book(self, hash: str, by: str, size: int, is_result: bool) -> PartialBlob:
        self.discard_idle_uploads()
        with self._lock:
            self.discard_upload(hash, by)
            if is_result:
                self.require_spare(size)
            else:
                self.require_room(size, self._partial.booked_bytes())
            return self._partial.begin(hash, by, self._temporary(), size)

    def book_stream(self, hash: str, by: str, size: int, is_result: bool = False) -> PartialBlob:
        """Returns the file for a stream, with the bytes of earlier tries. Raises DiskFull, for a
        task's result already if it would reach into the reserve."""
        self.path(hash)
        if not 0 <= size <= BLOB_LIMIT:
            raise InvalidInput([_too_large(size, BLOB_LIMIT)])
        partial = self._partial.find(hash, _STREAM + by)
        if partial is None or partial.expected != size:
            return self._book(hash, _STREAM + by, size, is_result)
        partial.advance(0)
        return partial

    def complete_stream(self, hash: str, by: str, partial: PartialBlob) -> None:
        """Stores the file of a stream, which its mover has checked and synced."""
        try:
            self._name_durably(partial.path, hash)
        finally:
            self.discard_stream(hash, by)

    def discard_stream(self, hash: str, by: str) -> None:
        self._partial.discard(hash, _STREAM + by)

    def received(self, hash: str, by: str = "") -> int:
        """Returns the offset at which a transfer continues. It doesn't block."""
        partial = self._partial.find(hash, by)
        return 0 if partial is None else partial.size

    def discard_upload(self, hash: str, by: str = "") -> None:
        """Deletes an incomplete transfer."""
        self._partial.discard(hash, by)

    def discard_idle_uploads(self) -> None:
        """Deletes the incomplete transfers that nobody has continued for a while."""
        self._partial.discard_idle()

    def remove(self, hash: str, before: float) -> None:
        """Deletes the blob unless it was stored or renewed since `before`, in seconds of Unix
        time."""
        path = self.path(hash)
        with self._lock, contextlib.suppress(FileNotFoundError):
            if path.stat().st_mtime < before:
                path.unlink()

    def hashes(self) -> Iterator[tuple[str, float]]:
        """Yields each blob with the time when it was stored or renewed, in seconds of Unix time."""
        for folder in sorted(self._folder.iterdir()):
            if len(folder.name) == 2:
                for file in sorted(folder.iterdir()):
                    with contextlib.suppress(FileNotFoundError):  # It was evicted just now.
                        yield file.name, file.stat().st_mtime

    def _temporary(self) -> Path:
        return self._incoming / os.urandom(16).hex()


def _sync(*folders: Path | str) -> None:
    fds = list[int]()
    try:
        for folder in folders:
            fds.append(os.open(folder, os.O_RDONLY | os.O_DIRECTORY))
        sync_together(fds)
    finally:
        for fd in fds:
            os.close(fd)


def _require_hash(found: str, hash: str | None) -> None:
    if hash not in (None, found):
        raise InvalidInput(
            [Problem("the bytes are not those of the hash", found=found, allowed=hash or "")]
        )


def _missing(hash: str) -> NotFound:
    return NotFound(f"there is no blob {hash}: it is missing, or was damaged")


def _too_large(size: int, limit: int) -> Problem:
    return Problem("the blob is too large", found=f"{size} bytes", allowed=f"{limit} bytes")
