"""Leads a client in a task or a notebook cell to the servers of its attempt.

Rule: a token that was given always counts. Otherwise the client uses the attempt's credential. Only
while the cluster has no users does it prefer the token of a node on this machine, which opens more.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from urllib.parse import urlsplit

from msgspec.structs import replace

from grampus.config import Config
from grampus.domain.scalars.loopback import is_local_host
from grampus.http_client.address import Address
from grampus.http_client.attempt_client import attempt_addresses
from grampus.sdk.http.discovery import canonical, running_nodes

#: The beginning of a credential that opens the whole API, within the scope of its task.
SCOPED = "task."


def task_addresses(
    config: Config, token: str | None, environ: Mapping[str, str] = os.environ
) -> list[Address]:
    """Returns the servers with the task's credential. There are none outside of a task, and if a
    token or the servers of another cluster were chosen."""
    if token or config.token_file or environ.get("GRAMPUS_TOKEN"):
        return []
    own = attempt_addresses(environ)
    chosen = set(map(canonical, config.server))
    return [] if chosen and chosen.isdisjoint(canonical(each.url) for each in own) else own


def is_scoped(own: Sequence[Address]) -> bool:
    """Returns True if these are the `task_addresses` of a cluster with users."""
    return any((each.token or "").startswith(SCOPED) for each in own)


def add_task_servers(found: Sequence[Address], config: Config) -> Sequence[Address]:
    """Returns the servers of the attempt for a client that has a token, but only the default
    address, where any program could listen. Leaves out those that would get it in the clear."""
    own = attempt_addresses()
    if not own or config.server or config.cluster_servers or running_nodes(config.state):
        return found
    added = [
        replace(each, token=found[0].token)
        for each in own
        if each.url.startswith("https:") or is_local_host(urlsplit(each.url).hostname or "")
    ]
    return added or found
