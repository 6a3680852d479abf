"""Puts the files of models into folders, from which the processes of attempts open them.

A folder has the file `manifest.json` and the files of the model below `files/`. They are read-only,
and all attempts with this version use the same ones. Before an attempt gets a folder, its bytes are
compared with their hashes.

The files are copies of blobs, not links: a task could otherwise change a single node's only copy.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import math
import os
import shutil
import time
from collections import defaultdict, deque
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

import msgspec

from grampus.clock import Clock
from grampus.domain.model import (
    MAX_FILES,
    MAX_MODEL_BYTES,
    PART_BYTES,
    Manifest,
    ModelFormat,
    read_manifest,
)
from grampus.errors import GrampusError
from grampus.protocol import ModelFiles
from grampus.storage.blob_store import DiskFull
from grampus.storage.damage_notes import record_damage
from grampus.system.disk_space import has_room
from grampus.worker.disk.idle import Idle
from grampus.worker.process.file_tree import remove
from grampus.worker.staging.blob_transfer import BlobTransfer, transfer_each
from grampus.worker.staging.bundles import MAX_NAME_BYTES
from grampus.worker.staging.checks.contents import COMPILED
from grampus.worker.staging.checks.sealed_folder import SealedFolder
from grampus.worker.staging.kept_folders import MARK_FILES, KeptFolders, size_of

log = logging.getLogger("grampus.worker")

#: Size limit of all models together, in bytes. Those in use stay in any case.
MAX_BYTES = 20 << 30
MAX_PATH_LENGTH = 512
MANIFEST, FILES = "manifest.json", "files"
#: Name of the file with the hashes of all files: one of several parts has none in the manifest.
_HASHES = "hashes.json"
#: About this many bytes of a model are on the disk twice, as blobs and in its folder.
_BATCH_BYTES = 8 * PART_BYTES
#: How many interrupted downloads are kept, so that they can continue.
_MAX_INTERRUPTED = 4
_PIECE = 1 << 20
_CHANGED = "the file {} of the model was changed: it does not have its hash"

#: Fetches a blob into the worker's store. Raises GrampusError.
FetchBlob = Callable[[str], Coroutine[Any, Any, None]]


class BadModel(GrampusError):
    """The files of a model differ from its manifest, or the manifest is invalid."""


class ModelFolder(NamedTuple):
    path: Path
    manifest: Manifest
    #: For `ModelFolders.release`.
    claim: str
    seal: SealedFolder
    #: When its bytes were last hashed, in monotonic time.
    hashed_at: float


class _Part(NamedTuple):
    #: Of its file.
    path: str
    hash: str
    #: An upper limit, in bytes.
    size: int


class ModelFolders:
    """The models of a worker. Use it from one event loop."""

    def __init__(
        self,
        folder: Path,
        clock: Clock,
        blob_path: Callable[[str], str],
        on_evicted: Callable[[], None] = lambda: None,
        transfer: BlobTransfer | None = None,
    ) -> None:
        """`blob_path` returns the path of a blob in the worker's store."""
        self._on_evicted, self._transfer = on_evicted, transfer
        self._kept = KeptFolders(folder, clock, MAX_BYTES)
        self._blob_path = blob_path
        self._locks = WeakValueDictionary[str, asyncio.Lock]()
        #: The folders that this process has compared with their hashes.
        self._checked: dict[str, ModelFolder] = {}
        #: By the hash of the manifest, the oldest first.
        self._interrupted: dict[str, _Writer] = {}

    def __contains__(self, hash: str) -> bool:
        return hash in self._checked and hash in self._kept

    def manifests(self) -> list[str]:
        """Returns the hashes of all versions on the disk, checked or not."""
        return self._kept.names()

    def is_ready(self, hash: str, since: float) -> bool:
        """Returns True if a version was hashed at or after this monotonic time, and isn't known to
        have changed. `hash` is that of its manifest."""
        if hash not in self:
            return False
        return self._checked[hash].hashed_at >= since and not self._checked[hash].seal.difference

    def acquire(self, hash: str, since: float = -math.inf) -> ModelFolder | None:
        """Returns the folder of a version that `is_ready`, and adds a user."""
        if not self.is_ready(hash, since):
            return None
        self._kept.acquire(hash)
        return self._checked[hash]

    def keep(self, claim: str) -> None:
        """Adds a user, for an attempt that an earlier process has launched."""
        self._kept.acquire(claim)

    def release(self, claim: str) -> None:
        """Removes a user."""
        self._kept.release(claim)

    @contextmanager
    def holding(self, model: ModelFiles | None) -> Iterator[None]:
        """Keeps a model while the rest is made, or the two could evict each other forever."""
        folder = None if model is None else self.acquire(model.manifest)
        try:
            yield
        finally:
            if folder is not None:
                self.release(folder.claim)

    async def make(self, hash: str, fetch: FetchBlob, since: float = -math.inf) -> Manifest:
        """Puts a version into its folder, unless it is intact there. `since` is as for `acquire`.
        Raises BadModel, OSError, and what `fetch` raises."""
        async with self._locks.setdefault(hash, asyncio.Lock()):
            if not await self._is_intact(hash, since):
                await self._make(hash, fetch)
            return self._checked[hash].manifest

    async def _is_intact(self, hash: str, since: float) -> bool:
        if (path := self._kept.acquire(hash)) is None:
            return False
        claim, known = self._kept.claim(hash), self._checked.get(hash)
        seal = known.seal if known else SealedFolder(str(path), "", MARK_FILES)
        try:
            if not await asyncio.to_thread(seal.check):
                raise BadModel(_CHANGED.format(seal.difference))
            if known is None or known.hashed_at < since:
                manifest = await asyncio.to_thread(_check, path, hash)
                self._checked[hash] = ModelFolder(path, manifest, claim, seal, time.monotonic())
        except (BadModel, OSError) as error:
            log.warning("%s is made again: %s", path, error)
            if known and isinstance(error, BadModel) and await asyncio.to_thread(seal.check):
                await asyncio.to_thread(record_damage, path, is_repaired=True)  # No program did it.
            seal.close()
            if hash in self._kept:
                self._kept.retire(hash)
        finally:
            self._kept.release(claim)
        return hash in self

    async def _make(self, hash: str, fetch: FetchBlob) -> None:
        await fetch(hash)
        manifest = await asyncio.to_thread(_read, Path(self._blob_path(hash)), hash)
        old = self._kept.take_old()
        self._forget_removed()
        for path in old:
            await asyncio.to_thread(remove, str(path))
        writer = await self._take_writer(hash)
        folder = writer.folder
        seal = SealedFolder(str(folder), "", MARK_FILES)
        try:
            if not writer.parts:
                await asyncio.to_thread(writer.begin, manifest, hash)
            await self._fill(writer, manifest, fetch)
            size = await asyncio.to_thread(writer.complete, manifest)
            await asyncio.to_thread(seal.check)
            self._kept.add(hash, folder, size)
        except BaseException as error:
            if writer.parts and writer.is_waiting and not isinstance(error, DiskFull):
                self._interrupted[hash] = writer
                if len(self._interrupted) > _MAX_INTERRUPTED:
                    await self._drop_interrupted(next(iter(self._interrupted)))
            else:
                await asyncio.to_thread(remove, str(folder))
            raise
        claim = self._kept.claim(hash)
        self._checked[hash] = ModelFolder(folder, manifest, claim, seal, time.monotonic())

    async def _take_writer(self, hash: str) -> _Writer:
        """Returns an interrupted download's writer if its files are intact, or else a new one."""
        writer = self._interrupted.get(hash)
        is_intact = writer is not None and await asyncio.to_thread(writer.is_intact)
        if is_intact and hash in self._interrupted:
            return self._interrupted.pop(hash)
        await self._drop_interrupted(hash)
        return _Writer(self._kept.folder / f"{hash[:16]}.{os.urandom(4).hex()}", self._blob_path)

    async def _drop_interrupted(self, hash: str) -> None:
        if writer := self._interrupted.pop(hash, None):
            await asyncio.to_thread(remove, str(writer.folder))

    async def _fill(self, writer: _Writer, manifest: Manifest, fetch: FetchBlob) -> None:
        """Copies a few parts at a time and removes their blobs, so a model only has to fit once."""
        left = deque(
            _Part(file.path, part, min(file.size, PART_BYTES))
            for file in manifest.files
            for part in file.parts
        )
        for _ in range(writer.parts):
            left.popleft()
        cleanup = None if self._transfer is None else self._transfer.cleanup
        # A worker that shares its server's store has all the blobs already.
        in_transit = 0 if cleanup is None else max((part.size for part in left), default=0)
        while left:
            room = await self._make_room(manifest.size + in_transit, writer.written)
            batch = [left.popleft()]
            while left and left[0].size <= room:
                room -= left[0].size
                batch.append(left.popleft())
            hashes = list(dict.fromkeys(part.hash for part in batch))
            async with nullcontext() if cleanup is None else cleanup.joining(hashes):
                writer.is_waiting = True
                await transfer_each(fetch, hashes)
                writer.is_waiting = False
                await asyncio.to_thread(writer.append, batch)

    async def _make_room(self, needed: int, written: int) -> int:
        """Returns the room for further parts in the next batch. Raises DiskFull."""
        if self._transfer is None:
            return _BATCH_BYTES
        if not has_room(self._kept.folder, needed - written):  # It may be on another disk.
            await self._transfer.disk.make_room(needed - written)
            try:
                self._transfer.blobs.require_room(needed - written)
            except DiskFull:
                raise DiskFull(needed) from None  # The next try starts over.
        return min(self._transfer.disk.spare_bytes() - (needed - written), _BATCH_BYTES)

    def _forget_removed(self) -> None:
        for gone in [each for each in self._checked if each not in self._kept]:
            self._checked.pop(gone).seal.close()

    async def list_idle(self) -> list[Idle]:
        def on_evicted(path: Path) -> None:
            self._forget_removed()
            self._on_evicted()

        return self._kept.list_idle(on_evicted) + [
            Idle(writer.folder, writer.written, 0, partial(self._drop_interrupted, hash))
            for hash, writer in self._interrupted.items()
        ]


class _Writer:
    """Writes the folder of a version. Its methods block, and raise BadModel and OSError."""

    def __init__(self, folder: Path, blob_path: Callable[[str], str]) -> None:
        self.folder, self._files, self._blob_path = folder, folder / FILES, blob_path
        self._digests = defaultdict[str, "hashlib._Hash"](hashlib.sha256)
        #: How many bytes and parts the files have.
        self.written = self.parts = 0
        #: True while the next parts are being fetched, so that none is half written.
        self.is_waiting = False

    def is_intact(self) -> bool:
        try:
            return all(
                _hash(self._files / path) == digest.hexdigest()
                for path, digest in self._digests.items()
            )
        except OSError:
            return False

    def begin(self, manifest: Manifest, hash: str) -> None:
        self._files.mkdir(mode=0o700, parents=True)
        shutil.copyfile(self._blob_path(hash), self.folder / MANIFEST)
        os.chmod(self.folder / MANIFEST, 0o400)
        for file in manifest.files:
            (self._files / file.path).parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            (self._files / file.path).touch()

    def append(self, parts: list[_Part]) -> None:
        for part in parts:
            with (
                open(self._blob_path(part.hash), "rb") as blob,
                open(self._files / part.path, "r+b") as target,
            ):
                whole, is_first = self._digests[part.path], not target.seek(0, os.SEEK_END)
                own = whole if is_first else hashlib.sha256()
                while piece := blob.read(_PIECE):
                    whole.update(piece)
                    if not is_first:
                        own.update(piece)
                    self.written += target.write(piece)
            if own.hexdigest() != part.hash:
                raise BadModel(_CHANGED.format(part.path))
            self.parts += 1

    def complete(self, manifest: Manifest) -> int:
        """Makes the files read-only, and returns the size of the folder in bytes."""
        for file in manifest.files:
            if (self._files / file.path).stat().st_size != file.size:
                raise BadModel(f"the file {file.path} of the model has not {file.size} bytes")
            os.chmod(self._files / file.path, 0o400)
        hashes = {file.path: self._digests[file.path].hexdigest() for file in manifest.files}
        (self.folder / _HASHES).write_bytes(msgspec.json.encode(hashes))
        for parent, _, _ in os.walk(self._files):
            os.chmod(parent, 0o500)
        return size_of(self.folder)


def model_variables(model: ModelFiles, folder: Path, manifest: Manifest) -> dict[str, str]:
    """Returns the environment variables by which a process finds its model."""
    variables = {
        "GRAMPUS_MODEL": str(folder),
        "GRAMPUS_MODEL_DIR": str(folder / FILES),
        "GRAMPUS_MODEL_NAME": model.model,
        "GRAMPUS_MODEL_VERSION": str(model.version),
    }
    if manifest.entry and manifest.format not in (ModelFormat.CALLABLE, ModelFormat.HUGGINGFACE):
        variables["GRAMPUS_MODEL_FILE"] = str(folder / FILES / manifest.entry)
    return variables


def _hash(path: Path) -> str:
    with path.open("rb") as data:
        return hashlib.file_digest(data, "sha256").hexdigest()


def _read(path: Path, hash: str) -> Manifest:
    """Returns the manifest in a file. Raises BadModel if it does not have this hash, or names files
    outside of its folder."""
    content = path.read_bytes()
    if hashlib.sha256(content).hexdigest() != hash:
        raise BadModel("the manifest of the model does not have its hash")
    try:
        manifest = read_manifest(content)
    except msgspec.DecodeError as error:
        raise BadModel(f"this worker cannot read the model's manifest: {error}") from None
    if len(manifest.files) > MAX_FILES or manifest.size > MAX_MODEL_BYTES:
        raise BadModel("the model has too many files, or too many bytes")
    seen: set[str] = set()
    folders: set[str] = set()
    for file in manifest.files:
        name = PurePosixPath(file.path)
        is_normal = str(name) == file.path != "." and not name.is_absolute()
        is_normal = is_normal and ".." not in name.parts
        is_normal = is_normal and all(len(os.fsencode(p)) <= MAX_NAME_BYTES for p in name.parts)
        if not is_normal or "\0" in file.path or not 0 < len(file.path) <= MAX_PATH_LENGTH:
            raise BadModel(f"the model has a path that is not allowed: {file.path[:80]!r}")
        seen_before = file.path in seen or file.path in folders
        seen.add(file.path)
        folders |= {str(parent) for parent in name.parents}
        if seen_before or folders & seen:
            raise BadModel(f"the model has {file.path!r} twice")
    return manifest


def _check(folder: Path, hash: str) -> Manifest:
    """Returns the manifest of a folder, and deletes what Python has compiled there. Raises BadModel
    if a file was changed or added, OSError."""
    manifest = _read(folder / MANIFEST, hash)
    try:
        hashes = msgspec.json.decode((folder / _HASHES).read_bytes(), type=dict[str, str])
    except msgspec.DecodeError:
        hashes = {}
    for file in manifest.files:
        if _hash(folder / FILES / file.path) != hashes.get(file.path):
            raise BadModel(_CHANGED.format(file.path))
    for path in list((folder / FILES).rglob("*")):
        name = str(path.relative_to(folder / FILES))
        if name in hashes or (path.is_dir() and not path.is_symlink()):
            continue
        if path.parent.name != COMPILED:
            raise BadModel(f"the file {name} was added to the model")
        path.unlink(missing_ok=True)
    return manifest
