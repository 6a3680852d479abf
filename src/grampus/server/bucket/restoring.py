"""The part of `cluster restore` that concerns the bucket. It only reads from it."""

from __future__ import annotations

import asyncio
from pathlib import Path

from grampus.domain.health.upkeep import Backup
from grampus.errors import NotFound, Refused, UsageError
from grampus.ledger.backup import Contents
from grampus.ledger.bucket.commands import UnsetBucket
from grampus.ledger.bucket.queries import find_objects, read_setting
from grampus.ledger.commands import encode_command
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.server.api_backend.snapshot_source import existing_objects
from grampus.server.api_backend.snapshots import named_blobs
from grampus.server.backups.shelf import parse_location
from grampus.storage.bucket import Bucket
from grampus.storage.bucket_access import check_url, read_options


def download_snapshot(url: str, credentials: Path, file: Path) -> None:
    """Raises UsageError, Refused, NotFound and BucketUnavailable."""
    root, *parts = check_url(url).rsplit("/", 3)
    if "://" not in root or parts[1] not in ("snapshots", "backups"):
        if credentials.exists() and (newest := _newest_backups(check_url(url), credentials)):
            raise UsageError(
                f"name one of the backups in {url}. The newest of each cluster: {' '.join(newest)}"
            )
        raise UsageError(f"{url} isn't a URL that `grampus cluster snapshot --to-bucket` printed")
    bucket, name = _connect(root, credentials), "/".join(parts)
    if (size := asyncio.run(bucket.size(name))) < 0:
        raise NotFound(f"there is no snapshot {url}")
    try:
        with file.open("wb") as out:
            out.writelines(bucket.pieces(name, size))
    except OSError as error:
        raise Refused(
            f"{file} can't be written: {error.strerror}. Set TMPDIR to another disk"
        ) from None


def _newest_backups(url: str, credentials: Path) -> list[str]:
    """Returns the last automatic backup of each history below the URL, newest first."""

    async def find() -> list[Backup]:
        return [
            parsed.backup
            async for page in _connect(url, credentials).pages("", 1000)
            for each in page
            if (parsed := parse_location(f"{url}/{each.name}"))
        ]

    by_folder: dict[str, str] = {}
    for backup in sorted(asyncio.run(find()), key=lambda each: -each.taken):
        by_folder.setdefault(backup.location.rpartition("/")[0], backup.location)
    return list(by_folder.values())[:10]


def settle_bucket(
    ledger_file: Path, contents: Contents, credentials: Path, now: int, *, keep: bool
) -> list[str]:
    """Decides whether a restored ledger still uses its bucket, and returns notes for the user.

    Without `keep`, a complete snapshot leaves the bucket, which may no longer exist."""
    ledger = Ledger(ledger_file)
    try:
        queries = RunQueries(ledger.database, GraphCache())
        if (setting := read_setting(queries)) is None:
            return []
        absent = set(named_blobs(queries)) - contents.blobs.keys() - set(contents.missing)
        objects = find_objects(queries, list(absent))
        if not (objects or keep):
            command = encode_command(UnsetBucket(now, abandon=True))
            ledger.apply(ledger.applied_index + 1, ledger.applied_term, [command])
            advice = (
                "The copy keeps all data on its own disk. To use the bucket again, run: grampus"
                f" cluster storage set {setting.url}"
            )
            return [advice] if setting.active else []
    finally:
        ledger.close()
    found = asyncio.run(existing_objects(_connect(setting.url, credentials), objects))
    notes = [
        f"After its start, the cluster copies its objects to a new prefix in {setting.url}. Keep"
        " the old ones until `grampus cluster storage show` has nothing left to move."
    ]
    if lost := len(objects) - len(found):
        notes.append(
            f"The bucket no longer has {lost} of the snapshot's {len(objects)} objects. Tasks that"
            " need them will fail."
        )
    return notes


def _connect(url: str, credentials: Path) -> Bucket:
    if not credentials.exists():
        raise UsageError(
            f"to read {url}, pass a server's bucket.toml with --bucket-credentials FILE"
        )
    return Bucket(url, read_options(url, credentials))
