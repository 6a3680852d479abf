"""Makes a client in a task or a notebook cell use the credential of its attempt."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from grampus.config import Config
from grampus.http_client.address import Address
from grampus.http_client.attempt_client import attempt_addresses
from grampus.sdk.http.discovery import canonical
from grampus.tasks.cell_secrets import is_in_cell

#: The beginning of a credential that opens the whole API, within the scope of its task.
SCOPED = "task."


def task_addresses(
    config: Config,
    token: str | None,
    environ: Mapping[str, str] = os.environ,
    *,
    prefix: str = SCOPED,
) -> list[Address]:
    """Returns the servers with the task's credential. There are none outside of a task, without
    users, and if a token or the servers of another cluster were chosen. With an empty `prefix`, the
    limited credential of a cluster without users counts too."""
    if not environ.get("GRAMPUS_API_CREDENTIAL", "").startswith(prefix):
        return []
    if token or config.token_file or environ.get("GRAMPUS_TOKEN"):
        return []
    own = attempt_addresses(environ)
    chosen = set(map(canonical, config.server))
    return [] if chosen and chosen.isdisjoint(canonical(each.url) for each in own) else own


def cell_addresses(found: Sequence[Address], *, is_chosen: bool) -> list[Address]:
    """Returns the addresses that a client in a cell uses in place of those that it has `found`.
    There are none if it has a token, or if other servers were chosen."""
    if not is_in_cell() or any(each.token for each in found):
        return []
    own = attempt_addresses()
    if is_chosen and {each.url for each in found}.isdisjoint(each.url for each in own):
        return []
    return own
