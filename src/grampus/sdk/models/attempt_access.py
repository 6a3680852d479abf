"""Connects a task to the models of the cluster that runs it.

The worker gives each attempt the addresses of the servers and a credential, which gives access only
to models, and only while the attempt runs.
"""

from __future__ import annotations

import os
from collections.abc import Mapping

from grampus.http_client.transport import Transport
from grampus.sdk.http.attempt_addresses import attempt_addresses

#: Timeout in seconds of a request, over all servers. Within it a new leader can be elected.
TIMEOUT_S = 30.0


def task_transport(environ: Mapping[str, str] = os.environ) -> Transport | None:
    """Returns the connection, or None if this process is not a task that has one. The caller closes
    it."""
    addresses = attempt_addresses(environ)
    return Transport(addresses, TIMEOUT_S) if addresses else None
