"""Connects a task to the models of the cluster that runs it.

The worker gives each attempt the addresses of the servers and a credential, which gives access only
to models, and only while the attempt runs.
"""

from __future__ import annotations

import os
from collections.abc import Mapping

from grampus.http_client.attempt_client import AttemptClient, attempt_addresses
from grampus.http_client.transport import Transport


def task_transport(environ: Mapping[str, str] = os.environ) -> Transport | None:
    """Returns the connection, or None if this process is not a task that has one. The caller closes
    it."""
    return AttemptClient(environ) if attempt_addresses(environ) else None
