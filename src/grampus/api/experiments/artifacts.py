"""MLflow's artifacts, as blobs. They are cut like the files of models, so both share their parts.

A path begins with the ID of its experiment. `registry/NAME/VERSION` shows the files of a model.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import TypeVar

import msgspec

from grampus.api.backend import Backend
from grampus.api.experiments.journal import Journal, read_blob
from grampus.api.lineage_recording import note_version_read
from grampus.api.notes.note_room import require_spare
from grampus.api.offloading.offload import offload_query
from grampus.api.problems import unwrap_answer
from grampus.api.rights.rights import Rights
from grampus.domain.access.caller import Caller, CallerKind
from grampus.domain.access.roles import Role
from grampus.domain.model import PART_BYTES, ModelFile, read_manifest
from grampus.domain.validation.model import MAX_NAME_BYTES, MAX_PATH_BYTES
from grampus.errors import NotFound, Refused, UsageError
from grampus.experiments.messages import REGISTRY_FOLDER, Call, writer_role
from grampus.ledger.experiments.commands import DeleteArtifacts, PutArtifact
from grampus.ledger.experiments.queries import read_artifacts
from grampus.ledger.models.queries import read_version
from grampus.ledger.runs.queries.queries import RunQueries

MAX_LISTED = 100_000
Files = dict[str, ModelFile]
T = TypeVar("T")


class Artifact:
    """A file or folder, as a caller may use it."""

    def __init__(self, journal: Journal, caller: Caller, path: str) -> None:
        self._journal, self._backend, self._caller = journal, journal.backend, caller
        self._names = [name for name in path.split("/") if name not in ("", ".")]
        self.path = "/".join(self._names)
        #: The name of its experiment, once the caller's role has been checked.
        self.experiment = ""
        if not self._names or ".." in self._names or "\0" in path:
            raise UsageError(f"{path[:100]!r} is not the path of an artifact")
        longest = max(len(name.encode()) for name in self._names)
        if len(self.path.encode()) > MAX_PATH_BYTES or longest > MAX_NAME_BYTES:
            raise UsageError(
                f"a path has at most {MAX_PATH_BYTES} bytes, and {MAX_NAME_BYTES} in each name"
            )

    async def _require(self, role: Role) -> None:
        id = self._names[0]
        if id.isascii() and id.isdecimal():
            call = Call(
                self._caller, "GET", "/api/2.0/mlflow/experiments/get", f"experiment_id={id}"
            )
            async with self._journal.turn():
                reply = await self._journal.ask(call)
            if reply.status == 200:
                name = msgspec.json.decode(reply.body)["experiment"]["name"]
                Rights(self._caller, role).require(name)
                self.experiment = name
                return
        raise NotFound(f"{self.path} is in no experiment that {self._caller.name} may see")

    async def files(self) -> dict[str, ModelFile]:
        """Returns all files by their relative paths. The artifact's own path is ""."""
        return await self.describe(dict)

    async def describe(self, function: Callable[[Files], T]) -> T:
        """Calls a module's function with `files`, in a work process if there are many."""
        if self._names[0] == REGISTRY_FOLDER and len(self._names) > 2:
            return function(_below("/".join(self._names[3:]), await self._model_files()))
        await self._require(Role.VIEWER)
        return await offload_query(self._backend, _describe, self.path, function)

    async def _model_files(self) -> list[ModelFile]:
        name, which = self._names[1:3]
        is_task = self._caller.kind is CallerKind.TASK
        # The same roles as for the registry's own files.
        Rights(self._caller, Role.VIEWER if is_task else Role.AUTHOR).require_visible("model", name)
        await self._backend.barrier()
        number = int(which) if which.isdecimal() and len(which) < 16 else 0
        version = await self._backend.reads.query(read_version, name, number)
        if version is None:
            raise NotFound(f"model {name} has no version {which}")
        await note_version_read(self._backend, self._caller, name, number)
        return list(read_manifest(await read_blob(self._backend, version.manifest)).own_files)

    async def write(self, pieces: AsyncIterator[bytes]) -> None:
        await self._require(writer_role(self._caller))
        size, parts = await store_parts(self._backend, pieces)
        command = PutArtifact(self._backend.clock.now(), self.path, size, parts)
        unwrap_answer(await self._backend.propose(command))

    async def delete(self) -> None:
        await self._require(writer_role(self._caller))
        command = DeleteArtifacts(self._backend.clock.now(), self.path)
        unwrap_answer(await self._backend.propose(command))


def _describe(queries: RunQueries, path: str, function: Callable[[Files], T]) -> T:
    found = read_artifacts(queries, path, MAX_LISTED + 1)
    if len(found) > MAX_LISTED:
        raise Refused(f"{path} has more than {MAX_LISTED:,} files: name a folder in it")
    return function(_below(path, found))


def _below(top: str, found: list[ModelFile]) -> Files:
    prefix = f"{top}/" if top else ""
    return {each.path[len(prefix) :]: each for each in found if f"{each.path}/".startswith(prefix)}


def encode_entries(files: Files) -> bytes:
    """Returns what is directly in a folder, as MLflow lists it."""
    found: dict[str, dict[str, object]] = {}
    for path, file in files.items():
        name, slash, _ = path.partition("/")
        size = {} if slash else {"file_size": file.size}
        found[name] = {"path": name, "is_dir": bool(slash), **size}
    return msgspec.json.encode({"files": [found[name] for name in sorted(found) if name]})


async def read_file(backend: Backend, file: ModelFile) -> AsyncIterator[bytes]:
    for hash in file.parts:
        async for piece in backend.blobs.open(hash):
            yield piece


async def store_parts(
    backend: Backend, pieces: AsyncIterator[bytes]
) -> tuple[int, tuple[str, ...]]:
    """Stores a file, and returns its size and the hashes of its parts."""
    parts, size = [], 0
    async for part in _in_parts(pieces):
        await require_spare(backend, sum(map(len, part)))
        hash, length = await backend.blobs.add(_one_by_one(part))
        parts.append(hash)
        size += length
    return size, tuple(parts)


async def _one_by_one(pieces: list[bytes]) -> AsyncIterator[bytes]:
    for piece in pieces:
        yield piece


async def _in_parts(pieces: AsyncIterator[bytes]) -> AsyncIterator[list[bytes]]:
    """Joining the pieces of a part would block the event loop."""
    held, room = list[bytes](), PART_BYTES
    async for piece in pieces:
        rest = piece
        while len(rest) >= room:
            yield [*held, rest[:room]]
            held, rest, room = [], rest[room:], PART_BYTES
        if rest:
            held.append(rest)
            room -= len(rest)
    if held:
        yield held
