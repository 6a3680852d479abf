"""Makes a client in a task act as that task, once the cluster has users."""

from __future__ import annotations

import os
from collections.abc import Mapping

from grampus.config import Config
from grampus.http_client.address import Address
from grampus.sdk.http.attempt_addresses import attempt_addresses
from grampus.sdk.http.discovery import canonical

#: The beginning of a credential that opens the whole API, within the scope of its task.
SCOPED = "task."


def task_addresses(
    config: Config, token: str | None, environ: Mapping[str, str] = os.environ
) -> list[Address]:
    """Returns the servers with the task's credential. There are none outside of a task, without
    users, and if a token or the servers of another cluster were chosen."""
    if not environ.get("GRAMPUS_API_CREDENTIAL", "").startswith(SCOPED):
        return []
    if token or config.token_file or environ.get("GRAMPUS_TOKEN"):
        return []
    own = attempt_addresses(environ)
    chosen = set(map(canonical, config.server))
    return [] if chosen and chosen.isdisjoint(canonical(each.url) for each in own) else own
