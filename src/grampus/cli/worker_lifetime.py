"""Reads the options of `grampus worker start` that say how long a worker and its folder last."""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Iterator

from grampus.config import read_duration
from grampus.errors import UsageError
from grampus.worker.departure import Departure
from grampus.worker.ephemeral_folder import ephemeral_folder

_MAX_NAME_LENGTH = 63


def read_departure(
    data: str | None, ephemeral: bool, drain: str | None, idle_exit: str | None, detach: bool
) -> Departure:
    """Raises UsageError if the options contradict each other."""
    if data is None and not ephemeral:
        raise UsageError("a worker needs a data folder: pass --data DIR, or --ephemeral")
    if data is not None and ephemeral:
        raise UsageError(
            "--ephemeral uses a temporary folder: drop --data, and set TMPDIR to choose its place"
        )
    if detach and (ephemeral or drain is not None):
        other = "--ephemeral" if ephemeral else "--drain"
        raise UsageError(f"--detach leaves tasks to the next start, and {other} doesn't: drop one")
    return Departure(
        ephemeral=ephemeral,
        drain_ms=_read_time("--drain", drain),
        idle_ms=_read_time("--idle-exit", idle_exit),
    )


def _read_time(option: str, text: str | None) -> int:
    if text is None:
        return 0
    try:
        milliseconds = read_duration(text)
    except ValueError as error:
        raise UsageError(f"{option} {text}: expected {error}") from None
    if milliseconds < 1_000:
        raise UsageError(f"{option} {text}: use at least 1s, or drop the option")
    return milliseconds


def with_suffix(name: str) -> str:
    suffix = f"-{secrets.token_hex(4)}"
    return name[: _MAX_NAME_LENGTH - len(suffix)] + suffix


@contextlib.contextmanager
def data_folder(given: str | None) -> Iterator[str]:
    """Yields the given folder, or else a temporary one that it removes afterwards."""
    if given is not None:
        yield given
        return
    with ephemeral_folder() as folder:
        yield folder
