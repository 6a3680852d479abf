"""Tells the owner of a node whose data is damaged how to restore it."""

from __future__ import annotations

import shlex
from contextlib import suppress
from datetime import UTC, datetime

from grampus.config import Config
from grampus.domain.health.upkeep import Backup
from grampus.errors import GrampusError, Refused
from grampus.server.backups.folder import BackupFolder
from grampus.server.backups.shelf import FOLDER, Shelf
from grampus.storage.data_folder import read_identity


def restore_advice(config: Config) -> str:
    """Returns what to run. It needs no ledger, and never raises."""
    options = f"--data {shlex.quote(f'{config.data}-restored')}"
    if (backup := _newest_good(config)) is None:
        return (
            f"restore a backup from {config.backup_dir or config.data / FOLDER} if there is one, or"
            f" a snapshot: grampus cluster restore FILE {options}"
        )
    if config.bucket_file.exists():
        options += f" --bucket-credentials {shlex.quote(str(config.bucket_file))}"
    taken = datetime.fromtimestamp(backup.taken // 1000, UTC)
    return (
        f"restore the newest good backup, from {taken:%Y-%m-%d %H:%M} UTC (add --key FILE if you"
        f" have saved a key): grampus cluster restore {shlex.quote(backup.location)} {options}"
    )


def _newest_good(config: Config) -> Backup | None:
    try:
        identity = read_identity(config.data)
    except (GrampusError, OSError):
        return None
    shelf = Shelf.of(config, identity.cluster, identity.bucket_folder(identity.node))
    for backup in reversed(shelf.backups()):
        with suppress(Refused):
            if "://" not in backup.location:
                BackupFolder(backup.location).verify()
            return backup
    return None
