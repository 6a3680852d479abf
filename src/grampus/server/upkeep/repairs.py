"""Acts on the damage that a scrub or a backup has found, and follows up on damaged blobs."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

from grampus.domain.health.damage import Damage
from grampus.errors import GrampusError
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.server.backups.folder import BackupFolder
from grampus.server.backups.shelf import DAMAGED, Shelf
from grampus.server.bucket.transfers import Transfers
from grampus.server.upkeep import jobs
from grampus.server.upkeep.jobs import Found, Notice, Wanted
from grampus.storage.damage_notes import read_damage, record_damage, record_repair
from grampus.storage.sqlite import damage_reports
from grampus.storage.sqlite.errors import Damaged
from grampus.storage.wal.record import LogCorrupt

log = logging.getLogger("grampus.scrub")


class Repairs:
    def __init__(
        self,
        shelf: Shelf,
        transfers: Transfers,
        fetch: Callable[[str], Awaitable[bool]],
        drop_damaged_logs: Callable[[], Awaitable[None]],
        request_backup: Callable[[], None],
    ) -> None:
        """`fetch` gets a blob from another server."""
        self._shelf, self._transfers, self._fetch = shelf, transfers, fetch
        self._drop_damaged_logs, self._request_backup = drop_damaged_logs, request_backup
        self._data, self._blobs = Path(shelf.data), transfers.local
        self.notes = read_damage(self._data)
        #: The notes of the blobs that were searched for. `BlobRepair` keeps asking other servers.
        self._searched = set[Damage]()
        self._following_up = asyncio.Lock()

    async def on_notice(self, notice: Notice) -> None:
        if isinstance(notice, Wanted):
            for hash in notice.hashes:
                await self._replace_blob(hash)
        elif isinstance(notice, Found):
            log.error("%s", notice.reason)
            await self._repair(notice)
        await self.follow_up()

    async def _repair(self, found: Found) -> None:
        match found.kind:
            case jobs.LEDGER:
                damage_reports.report(Damaged(found.reason, found.path))
            case jobs.LOG:
                damage_reports.report(LogCorrupt(found.reason, found.path))
            case jobs.LOG_COPY:
                await self._drop_damaged_logs()
            case jobs.BLOB:
                await self._replace_blob(Path(found.path).name)
            case _:
                await asyncio.to_thread(self._repair_backup, found)
                self._request_backup()

    async def follow_up(self) -> None:
        """Reads the notes again, and marks the blobs that are safe by now."""
        async with self._following_up:
            notes = await asyncio.to_thread(read_damage, self._data)
            blobs = self._data / "blobs"
            unrepaired = [
                x for x in notes if not x.is_repaired and Path(x.path).parent.parent == blobs
            ]
            for note in unrepaired:
                hash = Path(note.path).name
                if note not in self._searched:
                    await self._replace_blob(hash)
                if await self._is_safe(hash):
                    await asyncio.to_thread(self._share_again, hash)
                    await asyncio.to_thread(record_repair, self._data, note.path)
            self._searched = set(unrepaired)
            self.notes = await asyncio.to_thread(read_damage, self._data) if unrepaired else notes

    async def _is_safe(self, hash: str) -> bool:
        if await asyncio.to_thread(self._blobs.size, hash) >= 0 or await self._transfers.find(hash):
            return True
        return not await self._transfers.query(RunQueries.referenced_blobs, [hash])

    async def _replace_blob(self, hash: str) -> None:
        """Sets a damaged copy aside, and looks for a good one on other servers and in backups."""
        self._blobs.distrust(hash)
        if await asyncio.to_thread(self._blobs.verify, hash) >= 0:
            return
        with suppress(GrampusError, OSError):
            if not await self._fetch(hash):
                await asyncio.to_thread(self._copy_from_backup, hash)

    def _copy_from_backup(self, hash: str) -> None:
        for folder in self._backups_with(hash):
            self._blobs.require_room(folder.size(hash))
            if folder.copy_blob(hash, self._blobs):
                return

    def _backups_with(self, hash: str) -> list[BackupFolder]:
        folders = (BackupFolder(each.location) for each in self._shelf.in_folders())
        return [each for each in folders if os.path.exists(each.blob(hash))]

    def _share_again(self, hash: str) -> None:
        """Gives the good copy to the backups that shared the damaged one."""
        for folder in self._backups_with(hash):
            link = folder.blob(f"{hash}.new")
            with suppress(OSError):  # It is on another disk, or there is no good copy.
                os.link(self._blobs.path(hash), link)
                link.rename(folder.blob(hash))
                link.unlink(missing_ok=True)

    def _repair_backup(self, found: Found) -> None:
        """Makes sure that the damaged file isn't used again. A new backup makes up for it."""
        path = Path(found.path)
        with suppress(FileNotFoundError):
            if found.kind == jobs.BACKUP:
                path.rename(found.path + DAMAGED)
            else:
                names = [folder.blob(path.name) for folder in self._backups_with(path.name)]
                for name in [each for each in names if each.samefile(path)]:
                    name.unlink()
        record_damage(path, is_repaired=True, data=self._data)
