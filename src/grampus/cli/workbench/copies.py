"""Says which workers have files that are not saved as notes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from grampus.cli.output import escape
from grampus.errors import GrampusError

if TYPE_CHECKING:
    from grampus.sdk.client import Client


def files_left(client: Client, worker: str | None = None) -> list[str]:
    """Returns a line for each working copy with such files, on one worker or on all."""
    try:
        copies = client.interpreters.copies()
    except GrampusError:
        return []
    return [
        escape(
            f"{each.only_here:,} {'file' if each.only_here == 1 else 'files'} only on"
            f" {each.worker}, in the working copy of {each.person}. To list them, run this there:"
            " grampus kernel clean --dry-run"
        )
        for each in copies
        if each.only_here and worker in (None, each.worker)
    ]
