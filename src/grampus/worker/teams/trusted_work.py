"""Lists what `hide_data` hides from the work without a team. Only `grampus up` has that setting."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from msgspec.structs import replace

from grampus.config import Config
from grampus.system import kept_release
from grampus.system.user_folders import home_folder
from grampus.worker.process.isolation.walls import HiddenPaths
from grampus.worker.warden.worker_connection import SOCKET


class TrustedWork:
    def __init__(self, config: Config, local_backups: Path, in_bucket: str) -> None:
        """`in_bucket` is the folder of the node's backups within a bucket."""
        self._config, self._local_backups, self._in_bucket = config, local_backups, in_bucket
        self._paths: HiddenPaths | None = None

    def hidden_paths(self, default: bool, bucket: str) -> HiddenPaths | None:
        """The arguments are from an `Invocation` of a node with users. Raises OSError."""
        config = self._config
        if not (default if config.hide_data is None else config.hide_data):
            return None
        self._paths = self._paths or _list_paths(config, self._local_backups)
        backups = [os.path.abspath(config.backup_dir)] if config.backup_dir else []
        if bucket:
            backups.append(f"{bucket}/{self._in_bucket}")
        return replace(self._paths, created=tuple(backups))


def _list_paths(config: Config, local_backups: Path) -> HiddenPaths:
    data, home = config.data.resolve(), home_folder(os.environ)
    # The warden's socket gives out the secrets of running attempts.
    hidden = [data, config.state, config.log_dir, config.tls_key, data / "worker" / SOCKET]
    # These may be links to other disks.
    hidden += [data / name for name in ("token", "ledger", "log", "logs", "mlflow", "snapshots")]
    hidden += [config.bucket_file, local_backups]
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
