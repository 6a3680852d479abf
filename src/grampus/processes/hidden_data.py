"""Decides whether `grampus up` hides its data from tasks, and which paths that covers."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from grampus.config import Config
from grampus.consensus.interfaces import Replica
from grampus.ledger.access.events import AccessChanged
from grampus.ledger.access.queries import has_users, hides_data_by_default
from grampus.ledger.bucket.queries import read_setting
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.server.backups.shelf import FOLDER as BACKUPS
from grampus.storage import secret_file
from grampus.storage.sqlite import Database
from grampus.system import kept_release
from grampus.system.side_work import contained
from grampus.system.user_folders import home_folder
from grampus.worker.process.hidden_data import PATHS_FILE, HiddenPaths
from grampus.worker.warden.worker_connection import SOCKET


def keep_data_hidden(
    config: Config, reader: Database, replica: Replica, history: str
) -> Callable[[], Awaitable[None]]:
    """Tells the warden what to hide: now, and when the first user is added. Without users nothing
    is hidden, because tasks then need the node's token. Raises FolderError.

    Call the result before each backup, whose folder may be new. `history` is the node's folder in
    the bucket."""
    queries, file = RunQueries(reader, GraphCache()), config.data / PATHS_FILE

    def is_wanted() -> bool:
        if config.hide_data is None:
            return hides_data_by_default(queries)
        return config.hide_data and has_users(queries)

    def backup_folders() -> list[Path]:
        folders = [config.backup_dir] if config.backup_dir else []
        if (bucket := read_setting(queries)) and bucket.url.startswith("file://"):
            folders.append(Path(bucket.url.removeprefix("file://"), history, BACKUPS))
        return folders

    def update() -> None:
        if is_wanted():
            write(backup_folders())
        else:
            file.unlink(missing_ok=True)

    async def before_backup() -> None:
        if is_wanted():  # A network disk may hang.
            await asyncio.to_thread(write, backup_folders())

    def write(backups: list[Path]) -> None:
        content = msgspec.json.encode(_list_paths(config, _create(backups)))
        if not file.exists() or file.read_bytes() != content:
            secret_file.write(file, content)

    def on_commit(index: int, events: Sequence[object]) -> None:
        if AccessChanged in map(type, events):
            with contained("hiding the node's data from tasks"):
                update()

    update()
    if not has_users(queries):
        replica.subscribe(on_commit)
    return before_backup


def _create(folders: list[Path]) -> list[Path]:
    """Returns those that exist now. No others can be covered."""
    for folder in folders:
        with suppress(OSError):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    return list(filter(os.path.isdir, folders))


def _list_paths(config: Config, backups: Sequence[Path]) -> HiddenPaths:
    data, home = config.data.resolve(), home_folder(os.environ)
    # The warden's socket gives out the secrets of running attempts.
    hidden = [data, config.state, config.log_dir, config.tls_key, data / "worker" / SOCKET]
    # These may be links to other disks.
    hidden += [data / name for name in ("token", "ledger", "log", "logs", "mlflow", "snapshots")]
    hidden += [config.bucket_file, data / BACKUPS, *backups]
    kept = [data / "worker", data / "blobs", data / "tls" / "ca.pem"]
    needed = (sys.prefix, sys.base_prefix, config.checkpoint_dir, os.environ.get("TMPDIR"), home)
    releases = os.path.dirname(kept_release.folder())  # A warden may use an earlier one.
    kept += [Path(each).resolve() for each in (*needed, releases) if each]
    if home is not None and home.resolve() == data:
        # A service account's tools keep their settings and caches here.
        for name in (".cache", ".config", ".local"):
            (data / name).mkdir(mode=0o700, exist_ok=True)
        kept += sorted(each for each in data.glob(".*") if each.is_dir())
    return HiddenPaths(
        tuple(str(each.resolve()) for each in hidden if each is not None), tuple(map(str, kept))
    )
