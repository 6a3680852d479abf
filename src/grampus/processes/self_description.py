"""Describes this node for `grampus cluster diagnostics`: its machine, settings and recent log."""

from __future__ import annotations

import asyncio
import os
import platform
import shutil
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec

from grampus.clock import SystemClock
from grampus.config import Config, explain
from grampus.protocol import Diagnostics
from grampus.system.recent_log import RECENT_LOG, last_lines
from grampus.worker.warden_client import LOG as WARDEN_LOG

#: After this many seconds, the node answers without what it would read from its disk.
DISK_TIMEOUT_S = 3.0
_STARTED = SystemClock().now()


async def describe_node(config: Config, limit: int) -> Diagnostics:
    """Implements `protocol.diagnostics.Describe`. It never includes the environment."""
    status: dict[str, Any] = {
        "name": config.name,
        "host": platform.node(),
        "pid": os.getpid(),
        "started": _time_text(_STARTED),
        "time": _time_text(SystemClock().now()),
        "python": platform.python_version(),
        "system": f"{platform.system()} {platform.release()} {platform.machine()}",
        "cpus": os.cpu_count(),
        "load_average": os.getloadavg(),
    }
    warden_log = ""
    try:
        async with asyncio.timeout(DISK_TIMEOUT_S):
            status["version"] = await asyncio.to_thread(_read_version)
            usage = await asyncio.to_thread(shutil.disk_usage, config.data)
            status |= {"disk_bytes": usage.total, "disk_free_bytes": usage.free}
            path = config.data / "worker" / WARDEN_LOG
            warden_log = await asyncio.to_thread(_read_end, path, limit // 4)
    except TimeoutError:
        status["disk_problem"] = f"the disk did not respond within {DISK_TIMEOUT_S:g} s"
    except OSError as error:
        status["disk_problem"] = str(error)
    log = RECENT_LOG.read(limit - len(warden_log.encode()))
    return Diagnostics(status, msgspec.to_builtins(explain(config)), log, warden_log)


def _time_text(ms: int) -> str:
    return datetime.fromtimestamp(ms / 1000, UTC).isoformat(timespec="milliseconds")


def _read_version() -> str | None:
    # Imported here, because it would slow down every start.
    from importlib.metadata import PackageNotFoundError, version

    with suppress(PackageNotFoundError):
        return version("grampus")
    return None


def _read_end(path: Path, limit: int) -> str:
    with suppress(FileNotFoundError), path.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - limit - 1))
        return last_lines(file.read(limit + 1), limit)
    return ""
