"""Downloads the files of a model. The hash of each part is checked."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

from grampus.domain.model import Manifest
from grampus.domain.validation.model import check_manifest
from grampus.errors import ProtocolError, Refused
from grampus.http_client.transfers import download
from grampus.http_client.transport import Transport
from grampus.ids import content_hash
from grampus.sdk.answers.models import ModelVersion
from grampus.sdk.http.documents import API
from grampus.sdk.models.transfer import FILES, OnProgress, TransferProgress


def read_parts(transport: Transport, hashes: Iterable[str]) -> Iterator[bytes | bytearray]:
    """Yields the parts of a file. Raises Refused if one has arrived damaged."""
    for part in hashes:
        data = download(transport, f"{API}{FILES}/{part}")
        if content_hash(data) != part:
            raise Refused("part of the file was corrupted in transit: try again")
        yield data


def write_files(
    transport: Transport, version: ModelVersion, folder: Path, on_progress: OnProgress
) -> Manifest:
    """Writes the files of a version into a new or empty folder, and returns its manifest. Raises
    Refused if that is not possible."""
    manifest = msgspec.convert(version.manifest, Manifest)
    if problems := check_manifest(manifest):
        raise ProtocolError(f"the manifest of {version} is invalid: {problems[0]}")
    try:
        folder.mkdir(parents=True, exist_ok=True)
        if any(folder.iterdir()):
            raise Refused(f"{folder} is not empty: name a new folder")
        done = 0
        for file in manifest.own_files:
            path = folder / file.path
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("xb") as out:
                for data in read_parts(transport, file.parts):
                    out.write(data)
                    done += len(data)
                    on_progress(TransferProgress("downloading", done, manifest.size))
    except OSError as error:
        raise Refused(
            f"{error.filename or folder} cannot be written: {error.strerror or error}"
        ) from error
    return manifest
