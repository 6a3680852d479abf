"""Reads an automatic backup. It is a folder with the members of a snapshot's archive, so that its
blobs can be hard links, and with a list of those blobs."""

from __future__ import annotations

import hashlib
import shutil
from collections.abc import Iterator
from pathlib import Path

import msgspec

from grampus.errors import InvalidInput, Refused
from grampus.ledger.backup import LEDGER, Contents
from grampus.storage import secret_file
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.pace import Rest, hash_file, read_from_disk

#: The blobs' folder, their list, and the hashes of ledger and list in the format of `sha256sum`.
BLOBS, CONTENTS, SUMS = "blobs", "contents.json", "SHA256SUMS"


class BackupFolder:
    """Implements `ledger.backup.BlobSource`. Its methods block."""

    def __init__(self, path: Path | str, rest: Rest = bool) -> None:
        self.path, self._rest = Path(path), rest
        self.ledger = self.path / LEDGER

    def blob(self, hash: str) -> Path:
        return self.path / BLOBS / hash

    def size(self, hash: str) -> int:
        return self.blob(hash).stat().st_size

    def pieces(self, hash: str) -> Iterator[bytes]:
        return read_from_disk(self.blob(hash), self._rest)

    def seal(self, ledger_hash: str, contents: Contents) -> None:
        listed = msgspec.json.encode(contents)
        secret_file.write(self.path / CONTENTS, listed)
        secret_file.write(self.path / SUMS, _sums(ledger_hash, listed))

    def verify(self, ledger: Path | None = None) -> bytes:
        """Checks the ledger, or that copy of it, and returns the list of blobs. Raises Refused."""
        try:
            listed, expected = (self.path / CONTENTS).read_bytes(), (self.path / SUMS).read_bytes()
            found = _sums(hash_file(ledger or self.ledger, self._rest), listed)
        except OSError as error:
            raise Refused(f"the backup {self.path} can't be read: {error}") from error
        if found != expected:
            raise Refused(f"the backup {self.path} is damaged: use an earlier one")
        return listed

    def unpack(self, ledger: Path, store: LocalBlobStore) -> Contents:
        """Like `ledger.backup.unpack`. A damaged blob counts as missing, because the other backups
        share it, and refusing them all would lose everything else too."""
        try:
            shutil.copyfile(self.ledger, ledger)
            contents = msgspec.json.decode(self.verify(ledger), type=Contents)
            lost = {hash for hash in contents.blobs if not self.copy_blob(hash, store)}
        except OSError as error:
            raise Refused(f"{self.path} can't be restored: {error}") from error
        blobs = {hash: size for hash, size in contents.blobs.items() if hash not in lost}
        return Contents(blobs, (*contents.missing, *sorted(lost)))

    def copy_blob(self, hash: str, store: LocalBlobStore) -> bool:
        """Returns False if the backup has no intact copy."""
        try:
            store.put_pieces(hash, self.pieces(hash))
        except (FileNotFoundError, InvalidInput):
            return False
        return True


def require_backup(path: Path) -> None:
    """Raises Refused unless the folder is one backup. If it holds several, names the newest."""
    if (path / SUMS).exists():
        return
    inner = [*path.glob(f"auto-*/{SUMS}"), *path.glob(f"*/auto-*/{SUMS}")]
    if whole := [each.parent for each in inner if not each.parent.suffix]:
        newest = max(whole, key=lambda each: each.name)
        raise Refused(f"name one of the backups in {path}. The newest is {newest}")
    raise Refused(f"{path} is neither a snapshot nor an automatic backup: it has no {SUMS}")


def _sums(ledger_hash: str, listed: bytes) -> bytes:
    return f"{ledger_hash}  {LEDGER}\n{hashlib.sha256(listed).hexdigest()}  {CONTENTS}\n".encode()
