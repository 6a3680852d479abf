"""Moves a verified backup to the bucket, as the archive that `snapshot --to-bucket` writes."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator
from pathlib import Path

from msgspec.structs import replace

from grampus.domain.health.upkeep import Backup
from grampus.errors import Refused
from grampus.ledger.backup import Contents, pack, packed_size
from grampus.server.backups.folder import BackupFolder
from grampus.server.backups.shelf import Shelf, backup_name
from grampus.server.upkeep.jobs import BucketTarget
from grampus.storage.bucket import Bucket
from grampus.storage.bucket_access import read_options


async def upload(
    target: BucketTarget, shelf: Shelf, backup: Backup, folder: BackupFolder, contents: Contents
) -> None:
    """Reads the object back, and only then deletes this server's oldest ones."""
    bucket = Bucket(target.url, read_options(target.url, Path(target.credentials)))
    await bucket.require_marker()
    if target.url.startswith("file://"):  # Workers can read the rest of a shared folder.
        shared = Path(target.url.removeprefix("file://"), target.prefix)
        await asyncio.to_thread(shared.mkdir, mode=0o700, parents=True, exist_ok=True)
    name = f"{target.prefix}/{backup_name(backup.number, backup.taken, target.owner)}.tar"
    size, sent, received = folder.ledger.stat().st_size, hashlib.sha256(), hashlib.sha256()

    async def pieces() -> AsyncIterator[bytes]:
        with folder.ledger.open("rb") as ledger:
            for piece in pack(ledger, size, folder, contents):
                sent.update(piece)
                yield piece

    await bucket.put(name, pieces())
    for piece in bucket.pieces(name, packed_size(size, contents)):
        received.update(piece)
    if received.digest() != sent.digest():
        await bucket.delete(name)
        raise Refused(f"the bucket {target.url} returned other bytes than it was given")

    kept = [*shelf.in_bucket(), replace(backup, location=f"{target.url}/{name}")][-shelf.keep :]
    shelf.note_in_bucket(kept)
    locations = {each.location for each in kept}
    for other in await bucket.sizes(target.prefix):
        is_own = "/auto-" in other and other.endswith(f"-{target.owner}.tar")
        if is_own and f"{target.url}/{other}" not in locations:
            await bucket.delete(other)
