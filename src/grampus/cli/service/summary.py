"""Counts the services and interpreters of a cluster, for `grampus cluster status`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from grampus.domain.service import INTERPRETER_KEYS
from grampus.errors import GrampusError

if TYPE_CHECKING:
    from grampus.sdk.client import Client


def describe_endpoints(client: Client) -> str:
    """Returns, for example, `2 with 5 of 6 replicas ready; 3 interpreters`, or "" if there is
    neither."""
    try:
        services = client.services()
        interpreters = sum(1 for _ in client.kv.range(INTERPRETER_KEYS.decode()))
    except GrampusError:
        return ""  # There is no majority, which the status shows anyway.
    if not services and not interpreters:
        return ""
    ready = sum(each.ready for each in services)
    wanted = sum(each.replicas for each in services if not each.stopped)
    text = f"{len(services)} with {ready} of {wanted} replicas ready" if services else "none"
    names = "kernel" if interpreters == 1 else "kernels"
    return text + (f"; {interpreters} {names}" if interpreters else "")
