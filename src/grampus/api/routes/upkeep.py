"""Routes for automatic backups and scrubs. Each server does its own, and any server answers."""

from __future__ import annotations

from grampus.api.backend import Backend
from grampus.api.dependencies import IgnoredStale, TheBackend, new_router
from grampus.api.problems import WRITES, responses
from grampus.api.requests.recording import record
from grampus.api.schemas.backups import (
    BackupLine,
    BackupsAnswer,
    ScrubAnswer,
    ServerUpkeepAnswer,
    UpkeepAnswer,
)
from grampus.domain.health.upkeep import BACKUP, SCRUB, UpkeepReport
from grampus.ledger.vault.queries import list_keys

router = new_router("/api/v1", tags=["cluster"])


@router.get(
    "/cluster/upkeep",
    operation_id="getUpkeep",
    summary="Show each server's automatic backups and its scrub",
)
async def get_upkeep(backend: TheBackend, stale: IgnoredStale = False) -> UpkeepAnswer:
    return await _ask(backend, "")


@router.post(
    "/cluster/upkeep/backup",
    operation_id="beginBackup",
    summary="Take the automatic backups now",
    description="It returns right away. Follow the backups with `getUpkeep`.",
    responses=responses(*WRITES),
)
async def begin_backup(backend: TheBackend) -> UpkeepAnswer:
    await record(backend, "cluster")
    return await _ask(backend, BACKUP)


@router.post(
    "/cluster/upkeep/scrub",
    operation_id="beginScrub",
    summary="Check every file on the servers now",
    description="It returns right away, and a running scrub continues. Follow it with `getUpkeep`.",
    responses=responses(*WRITES),
)
async def begin_scrub(backend: TheBackend) -> UpkeepAnswer:
    await record(backend, "cluster")
    return await _ask(backend, SCRUB)


async def _ask(backend: Backend, start: str) -> UpkeepAnswer:
    reports = sorted((await backend.ask_upkeep(start)).items())
    keys = [x for x in await backend.reads.query(list_keys) if x.id in backend.vault.key_ids()]
    return UpkeepAnswer(
        servers=[_server(name, report) for name, report in reports if report],
        silent=[name for name, report in reports if not report],
        is_key_saved=all(key.is_backed_up for key in keys) if keys else None,
    )


def _server(name: str, report: UpkeepReport) -> ServerUpkeepAnswer:
    backups = BackupsAnswer.of(report.backups, kept=list(map(BackupLine.of, report.backups.kept)))
    return ServerUpkeepAnswer(name=name, backups=backups, scrub=ScrubAnswer.of(report.scrub))
