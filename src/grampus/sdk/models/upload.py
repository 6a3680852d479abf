"""Uploads the files of a model in parts. The server stores equal parts only once.

All files are hashed first. The server then says which parts it lacks, so that a model that has
hardly changed, or that a task adds again, takes a moment.
"""

from __future__ import annotations

from collections.abc import Iterator
from io import BufferedReader

from msgspec import Struct

from grampus.domain.definition.canonical_forms import for_manifest
from grampus.domain.model import PART_BYTES, Manifest, ModelFile
from grampus.errors import InvalidInput, Problem
from grampus.http_client.transfers import upload
from grampus.http_client.transport import Transport
from grampus.ids import content_hash
from grampus.sdk.http.documents import API
from grampus.sdk.models.formats.model_packages import with_working_pyarrow
from grampus.sdk.models.model_files import SourceFile, display
from grampus.sdk.models.prepared import PreparedModel
from grampus.sdk.models.transfer import FILES, OnProgress, TransferProgress


class Part(Struct, frozen=True):
    """Position of the bytes of a blob in a file."""

    file: SourceFile
    offset: int
    size: int


def hash_files(model: PreparedModel, on_progress: OnProgress) -> tuple[Manifest, dict[str, Part]]:
    """Returns the manifest, and the part with each hash. Raises InvalidInput."""
    total = sum(file.size for file in model.files)
    done = 0
    files: list[ModelFile] = []
    parts: dict[str, Part] = {}
    for file in model.files:
        hashes = []
        for offset, data in _parts(file):
            hash = content_hash(data)
            hashes.append(hash)
            parts.setdefault(hash, Part(file, offset, len(data)))
            done += len(data)
            on_progress(TransferProgress("reading", done, total))
        files.append(ModelFile(file.path, file.size, tuple(hashes)))
    requires = for_manifest(with_working_pyarrow(model.requires))
    manifest = Manifest(
        model.format, tuple(files), model.entry, model.signature, requires,
        example=model.example, holdout=model.holdout, replaceable=model.replaceable,
        learned=model.learned,
    )  # fmt: skip
    return manifest, parts


def upload_parts(
    transport: Transport, parts: dict[str, Part], hashes: frozenset[str], on_progress: OnProgress
) -> None:
    """Stores those of `parts` that are in `hashes`. Raises InvalidInput if a file has changed since
    it was hashed, and the errors of requests."""
    total = sum(parts[hash].size for hash in hashes)
    done = 0

    def on_sent(sent: int) -> None:
        on_progress(TransferProgress("uploading", done + sent, total))

    on_sent(0)
    for hash in sorted(hashes, key=lambda hash: (parts[hash].file.path, parts[hash].offset)):
        part = parts[hash]
        data = _read(part)
        if content_hash(data) != hash:
            raise _changed(part.file)
        upload(transport, f"{API}{FILES}/{hash}", data, on_sent)
        done += part.size
        on_sent(0)


def _parts(file: SourceFile) -> Iterator[tuple[int, bytes | memoryview]]:
    """Yields offset and bytes of each part. The next part overwrites them, because new memory
    takes longer to fill than to hash."""
    if isinstance(file.source, bytes):
        yield 0, file.source
        return
    offset, buffer = 0, memoryview(bytearray(min(file.size + 1, PART_BYTES)))
    with _open(file) as source:
        while size := source.readinto(buffer):
            yield offset, buffer[:size]
            offset += size
    if offset != file.size:
        raise _changed(file)


def _read(part: Part) -> bytes:
    if isinstance(part.file.source, bytes):
        return part.file.source
    with _open(part.file) as source:
        source.seek(part.offset)
        return source.read(part.size)


def _open(file: SourceFile) -> BufferedReader:
    assert not isinstance(file.source, bytes)
    try:
        return file.source.open("rb")
    except OSError as error:
        place = display(file.source)
        raise InvalidInput([Problem(f"cannot be read: {error.strerror}", place)]) from error


def _changed(file: SourceFile) -> InvalidInput:
    place = file.path if isinstance(file.source, bytes) else display(file.source)
    text = "has changed while it was read: add the model when its files are complete"
    return InvalidInput([Problem(text, place)])
