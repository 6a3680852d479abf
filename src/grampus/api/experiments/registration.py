"""Turns what MLflow's registry has accepted into commands for the cluster's registry."""

from __future__ import annotations

import asyncio
import re
import shutil
import tempfile
from asyncio.subprocess import PIPE
from collections.abc import Awaitable, Callable
from pathlib import Path

from msgspec import msgpack
from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.api.experiments.artifacts import Artifact, read_file
from grampus.api.experiments.journal import Journal, write_blob
from grampus.api.experiments.process import end_program, start_program
from grampus.api.notes.note_room import require_spare
from grampus.domain.access.caller import Caller
from grampus.domain.model import Manifest, ModelFile, ModelOrigin, read_manifest
from grampus.domain.validation.model import check_manifest
from grampus.errors import InvalidInput, NotFound, Refused, UsageError
from grampus.experiments.messages import ARTIFACTS, REGISTRY_FOLDER, RegistryChange
from grampus.ledger.models import commands
from grampus.ledger.models.queries import ModelVersionView, read_version

#: MLflow writes this file into a version that it downloads. Here it also makes each version
#: differ from all others, since the registry would merge equal ones and MLflow doesn't.
_META = "registered_model_meta"
_DESCRIBE_TIMEOUT_S = 900.0
_REGISTERED = re.compile(rf"{ARTIFACTS}{REGISTRY_FOLDER}/([^/]+)/([0-9]{{1,15}})")
#: Writes the code and the packages of the task that has made a model into a folder.
WriteTask = Callable[[Path], Awaitable[None]]


async def describe_model(
    journal: Journal, caller: Caller, source: str, write_task: WriteTask | None
) -> Manifest:
    """Returns the manifest of the model at an address, with all its parts stored."""
    backend = journal.backend
    if not source.startswith(ARTIFACTS):
        raise UsageError(
            f"Grampus doesn't support registering {source[:200]}, which is outside of the cluster:"
            " log the model to a run first, or use `grampus model add`"
        )
    artifact = Artifact(journal, caller, source.removeprefix(ARTIFACTS))
    files = await artifact.files()
    if not files:
        raise NotFound(f"there are no files at {source}: log the model before you register it")
    if original := await _find_original(backend, source):
        content = b"".join([piece async for piece in backend.blobs.open(original.manifest)])
        return read_manifest(content)
    return await describe_files(backend, files, journal.process.scratch, write_task)


async def describe_files(
    backend: Backend,
    files: dict[str, ModelFile],
    scratch: Path | None,
    write_task: WriteTask | None,
) -> Manifest:
    """Returns the manifest for stored files, by their paths in the model. A single file's is ""."""
    await require_spare(backend, sum(file.size for file in files.values()))
    folder = Path(tempfile.mkdtemp(dir=scratch))
    try:
        for name, file in files.items():
            path = folder / "model" / (name or Path(file.path).name)
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("wb") as copy:
                async for piece in read_file(backend, file):
                    await asyncio.to_thread(copy.write, piece)
        if write_task is not None:
            await write_task(folder)
        manifest, made = await _describe(folder)
    finally:
        await asyncio.to_thread(shutil.rmtree, folder)
    if set(manifest.blobs) - {hash for file in files.values() for hash in file.parts} - set(made):
        raise UsageError("the model needs files that aren't in its folder: use `grampus model add`")
    for data in made.values():
        await write_blob(backend, data)
    return manifest


async def _describe(folder: Path) -> tuple[Manifest, dict[str, bytes]]:
    process = await start_program("model_folder", folder, stderr=PIPE)
    try:
        output, errors = await asyncio.wait_for(process.communicate(), _DESCRIBE_TIMEOUT_S)
    except TimeoutError:
        raise Refused("reading the model took too long: use `grampus model add`") from None
    finally:
        await end_program(process)
    if process.returncode:
        why = errors.decode(errors="replace")[-2_000:].strip()
        raise UsageError(f"Grampus can't register this model: {why}")
    return msgpack.decode(output, type=tuple[Manifest, dict[str, bytes]])


async def _find_original(backend: Backend, source: str) -> ModelVersionView | None:
    """Returns the version at an address, if that is one in the registry."""
    if (match := _REGISTERED.fullmatch(source)) is None:
        return None
    return await backend.reads.query(read_version, match[1], int(match[2]))


async def with_original(backend: Backend, asked: RegistryChange) -> RegistryChange:
    """A copy of a version has the metrics and the origin of that version."""
    original = await _find_original(backend, asked.source)
    if original is None:
        return asked
    return replace(asked, metrics=original.metrics, origin=original.origin)


async def registry_command(
    backend: Backend,
    asked: RegistryChange,
    manifest: Manifest | None,
    origin: ModelOrigin | None,
    by: str,
) -> commands.ModelCommand:
    """`manifest` describes the files of a new version."""
    at, model = backend.clock.now(), asked.model
    match asked.request:
        case "SetRegisteredModelAlias":
            return commands.SetModelAlias(at, model, asked.alias, asked.version, None, by)
        case "DeleteRegisteredModelAlias":
            return commands.DeleteModelAlias(at, model, asked.alias, None, by)
        case "DeleteModelVersion":
            return commands.DeleteModelVersion(at, model, asked.version, by)
        case "DeleteRegisteredModel":
            return commands.DeleteModel(at, model, by)
    assert manifest is not None
    text = f"model_name: '{model}'\nmodel_version: '{asked.version}'\n".encode()
    meta = ModelFile(_META, len(text), (await write_blob(backend, text),))
    others = [file for file in manifest.files if file.path != _META]
    manifest = replace(manifest, files=(*others, meta))
    if problems := check_manifest(manifest):
        raise InvalidInput(problems)
    return commands.AddModelVersion(
        at=at, model=model, manifest=await write_blob(backend, manifest.content()),
        format=manifest.format, files=len(manifest.own_files), size=manifest.size,
        blobs=bytes.fromhex("".join(manifest.blobs)), base=None, learned=False,
        metrics=asked.metrics, origin=origin, alias="", if_version=None, by=by,
    )  # fmt: skip
