"""Explains the errors of servers that are too old for a request.

Such a server only says that it does not know a field or a value, which reads like a typo.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from msgspec import Struct

from grampus.domain.definition.version import OLDEST_DEFINITIONS
from grampus.errors import InvalidInput, VersionMismatch
from grampus.sdk.http.documents import Documents

UPGRADE = "which the cluster does not support: install the newest Grampus on every server"


class _Cluster(Struct):
    apply_version: int


def cluster_version(api: Documents) -> int:
    """Returns the apply version of the cluster."""
    return api.get("/cluster", _Cluster).apply_version


@contextmanager
def needing(api: Documents, version: int, what: Callable[[int], str]) -> Iterator[None]:
    """Raises VersionMismatch in place of InvalidInput if the cluster is below an apply version.
    `what` gets the version of the cluster, and returns the beginning of the message."""
    try:
        yield
    except InvalidInput as error:
        if version <= OLDEST_DEFINITIONS or (known := cluster_version(api)) >= version:
            raise
        raise VersionMismatch(f"{what(known)}, {UPGRADE}") from error
