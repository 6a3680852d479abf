"""Moves a verified backup to the bucket, as the archive that `snapshot --to-bucket` writes."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator
from pathlib import Path

from grampus.domain.health.upkeep import Backup
from grampus.errors import Refused
from grampus.ledger.backup import Contents, pack, packed_size
from grampus.server.backups.folder import BackupFolder
from grampus.server.backups.shelf import backup_name, parse_location
from grampus.server.upkeep.backups.rotation import is_orphaned
from grampus.server.upkeep.jobs import BucketTarget, TakeBackup
from grampus.storage.bucket import Bucket
from grampus.storage.bucket_access import read_options

#: The end of the name of a backup that lacks blobs.
INCOMPLETE = ".incomplete.tar"


async def upload(
    target: BucketTarget, job: TakeBackup, number: int, folder: BackupFolder, contents: Contents
) -> None:
    """Reads the object back, and only then deletes this server's oldest ones."""
    bucket = Bucket(target.url, read_options(target.url, Path(target.credentials)))
    await bucket.require_marker()
    if target.url.startswith("file://"):  # Workers can read the rest of a shared folder.
        shared = Path(target.url.removeprefix("file://"), target.prefix)
        await asyncio.to_thread(shared.mkdir, mode=0o700, parents=True, exist_ok=True)
    by_owner = await _list_backups(bucket, target)
    own = by_owner.pop(target.owner, [])
    number = max([number, *(each.number + 1 for each in own)])  # The local list may be lost.
    ending = target.owner + (INCOMPLETE if contents.missing else ".tar")
    name = f"{target.prefix}/{backup_name(number, job.now, ending)}"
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

    own.append(Backup(number, job.now, f"{target.url}/{name}"))
    kept = _choose_kept(own, job.shelf.keep)
    job.shelf.note_in_bucket(kept)
    unwanted = [each for each in own if each not in kept]
    if not contents.missing:
        for owner, backups in by_owner.items():
            unwanted += [each for each in backups if is_orphaned(job, owner, each)]
    for each in unwanted:
        await bucket.delete(each.location.removeprefix(f"{target.url}/"))


async def _list_backups(bucket: Bucket, target: BucketTarget) -> dict[str, list[Backup]]:
    """Returns them by owner."""
    found: dict[str, list[Backup]] = {}
    for name in await bucket.sizes(target.prefix):
        is_archive = name.endswith(".tar") and name.rpartition("/")[0] == target.prefix
        if is_archive and (parsed := parse_location(f"{target.url}/{name}")):
            owner = parsed.ending.removesuffix(INCOMPLETE).removesuffix(".tar")
            found.setdefault(owner, []).append(parsed.backup)
    return found


def _choose_kept(backups: list[Backup], keep: int) -> list[Backup]:
    """The last complete one stays, because it may have the only copy of what the others lack."""
    backups = sorted(backups, key=lambda each: each.number)
    kept, complete = backups[-keep:], [x for x in backups if not x.location.endswith(INCOMPLETE)]
    if complete and complete[-1] not in kept:
        return [complete[-1], *(kept[1:] or kept)]
    return kept
