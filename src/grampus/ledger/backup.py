"""Reads and writes the file of `grampus cluster snapshot`: a tar archive with a ledger and the
blobs that it references.

Both directions stream, so that no file is held in memory as a whole. A blob is named by its hash,
which is checked when it is unpacked. The last member, `missing`, lists blobs that no server had.
The hash of the ledger follows the ledger; snapshots of older releases lack it.
"""

from __future__ import annotations

import hashlib
import shutil
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Protocol

from msgspec import Struct

from grampus.errors import NotFound, Refused
from grampus.storage.blob_store import LocalBlobStore

#: Names of the members in the archive.
LEDGER, BLOB, MISSING = "ledger.db", "blobs/", "missing"
_LEDGER_HASH, _HASH_LENGTH = "ledger.sha256", 64
_BLOCK, _PIECE = 512, 1024 * 1024
_END = bytes(2 * _BLOCK)


class Contents(Struct, frozen=True):
    """The blobs of a backup."""

    #: Size of each blob in bytes, by hash.
    blobs: dict[str, int]
    missing: tuple[str, ...]

    @property
    def size(self) -> int:
        return sum(self.blobs.values())


class BlobSource(Protocol):
    def size(self, hash: str) -> int: ...

    def pieces(self, hash: str) -> Iterator[bytes]: ...


def packed_size(ledger: int, contents: Contents) -> int:
    """Returns the size of the archive, given the size of the ledger file. Both are in bytes."""
    sizes = [ledger, _HASH_LENGTH, *contents.blobs.values()]
    if contents.missing:
        sizes.append(len(_encode_missing(contents.missing)))
    return sum(_BLOCK + _padded_size(size) for size in sizes) + len(_END)


def pack(ledger: IO[bytes], size: int, blobs: BlobSource, contents: Contents) -> Iterator[bytes]:
    """Yields the archive in pieces. Raises NotFound when a blob was deleted meanwhile."""
    yield _header(LEDGER, size)
    digest = hashlib.sha256()
    while piece := ledger.read(_PIECE):
        digest.update(piece)
        yield piece
    yield _padding(size)
    yield _header(_LEDGER_HASH, _HASH_LENGTH) + digest.hexdigest().encode() + _padding(_HASH_LENGTH)
    for hash, length in contents.blobs.items():
        if blobs.size(hash) != length:
            raise NotFound(f"blob {hash} was deleted while the snapshot was created: try again")
        yield _header(BLOB + hash, length)
        yield from blobs.pieces(hash)
        yield _padding(length)
    if contents.missing:
        listed = _encode_missing(contents.missing)
        yield _header(MISSING, len(listed)) + listed + _padding(len(listed))
    yield _END


def read_contents(file: Path) -> Contents:
    """Returns the contents of an archive, read from the headers of its members. Raises Refused when
    `file` is not a backup."""
    return _read(file, None, None)


def unpack(file: Path, ledger: Path, blobs: LocalBlobStore) -> Contents:
    """Writes the ledger to the path `ledger`, and adds the blobs to `blobs`.

    Raises Refused when `file` is not a backup or is damaged, and InvalidInput when a blob does not
    match its hash."""
    found = _read(file, ledger, blobs)
    if not ledger.exists():
        raise Refused(f"{file} is not a snapshot of a cluster: it contains no {LEDGER}")
    return found


def _read(file: Path, ledger: Path | None, blobs: LocalBlobStore | None) -> Contents:
    """Reads an archive, and returns its contents. Writes the ledger and the blobs unless they are
    None."""
    blob_sizes: dict[str, int] = {}
    missing: tuple[str, ...] = ()
    ledger_hash = ""
    try:
        with file.open("rb") as raw, tarfile.open(fileobj=raw, mode="r:") as archive:
            for member in archive:
                data = archive.extractfile(member)
                if data is None:
                    continue
                if member.name == LEDGER and ledger is not None:
                    with ledger.open("wb") as out:
                        shutil.copyfileobj(data, out, _PIECE)
                elif member.name.startswith(BLOB):
                    hash = member.name.removeprefix(BLOB)
                    blob_sizes[hash] = member.size
                    if blobs is not None and blobs.size(hash) < 0:
                        blobs.put_pieces(hash, _pieces(data))
                elif member.name == MISSING:
                    missing = tuple(data.read().decode("ascii").split())
                elif member.name == _LEDGER_HASH:
                    ledger_hash = data.read(_HASH_LENGTH).decode("ascii")
            # To tarfile, a damaged or missing header looks like the end of the archive.
            raw.seek(archive.offset)
            if raw.read(len(_END)) != _END:
                raise tarfile.ReadError(f"it can't be read beyond byte {archive.offset:,}")
        if ledger_hash and ledger is not None and _hash_of(ledger) != ledger_hash:
            raise Refused(f"{file} is damaged: its ledger doesn't match its hash. Use another copy")
    except (tarfile.TarError, EOFError, UnicodeDecodeError) as error:
        raise Refused(f"{file} is not a snapshot of a cluster, or is damaged: {error}") from error
    except OSError as error:
        raise Refused(f"{file} cannot be read: {error.strerror or error}") from error
    return Contents(blob_sizes, missing)


def _hash_of(path: Path) -> str:
    with path.open("rb") as data:
        return hashlib.file_digest(data, "sha256").hexdigest()


def _pieces(data: IO[bytes]) -> Iterator[bytes]:
    while piece := data.read(_PIECE):
        yield piece


def _header(name: str, size: int) -> bytes:
    header = tarfile.TarInfo(name)
    header.size, header.mode = size, 0o600
    return header.tobuf(tarfile.GNU_FORMAT)


def _padded_size(size: int) -> int:
    return -(-size // _BLOCK) * _BLOCK


def _padding(size: int) -> bytes:
    return bytes(_padded_size(size) - size)


def _encode_missing(missing: tuple[str, ...]) -> bytes:
    return "".join(f"{hash}\n" for hash in missing).encode()
