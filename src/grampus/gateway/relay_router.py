"""Routes the requests of gateways to the attempts of one worker, by the secret of the attempt.

If another process uses the port after the end of an attempt, it gets no requests, because the
worker removes the secret when the attempt ends.

Rule: a relay repeats no request, because only the gateway knows the other replicas. It answers with
the header `Grampus-Moved` if nothing has reached the attempt, and closes the connection if an
answer was lost. It also enforces the attempt's limit for all gateways (`core/concurrency.py`).
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

from msgspec.structs import replace

from grampus.gateway.connections.endpoint_connection import EndpointConnection
from grampus.gateway.connections.interfaces import Client
from grampus.gateway.core.answer_head import MOVED
from grampus.gateway.core.answers import Answer, unavailable
from grampus.gateway.core.concurrency import BUSY, read_limit
from grampus.gateway.core.plan import Plan
from grampus.gateway.core.replica_selection import Group, Replica
from grampus.gateway.core.request import Request
from grampus.ledger.services.queries.views import EndpointView

SECRET = b"grampus-secret"
_GONE = unavailable(
    "The service has moved", "It does not run on this worker any more. Try again in a moment."
)
_MOVED_ANSWER = replace(_GONE, headers=(*_GONE.headers, (MOVED.decode(), "yes")))
_FULL = unavailable("The service is busy", "Try again in a moment.")
_BUSY_ANSWER = replace(_FULL, headers=(*_FULL.headers, (BUSY.decode(), "yes")))


class RelayRouter:
    def __init__(self) -> None:
        #: Attempts by the hash of their secret, so that the duration of a lookup reveals nothing
        #: about the secrets.
        self._attempts: dict[bytes, Replica[EndpointConnection]] = {}

    def replace(self, ports: Mapping[str, int]) -> None:
        """Replaces the table. `ports` has the port of each live attempt by its secret."""
        old, self._attempts = self._attempts, {}
        for secret, port in ports.items():
            key = _hash(secret.encode())
            found = old.get(key)
            if found is not None and found.view.port == port:
                self._attempts[key] = old.pop(key)
            else:
                self._attempts[key] = Replica(_at_port(port))
        for gone in old.values():
            gone.is_gone = True
            for connection in gone.idle:
                connection.transport.close()
            gone.queue.wake()

    def plan(self, request: Request, client: Client) -> Plan[EndpointConnection] | Answer:
        secrets = [value for name, value in request.headers.pairs if name.lower() == SECRET]
        attempt = self._attempts.get(_hash(secrets[0].strip())) if len(secrets) == 1 else None
        if attempt is None:
            return _MOVED_ANSWER
        headers = request.headers
        plan = Plan(
            Group([attempt]), "", lambda _: headers.for_relay + headers.framing,
            moved=_MOVED_ANSWER,
        )  # fmt: skip
        if limit := read_limit(headers.pairs):
            plan.busy = replace(_BUSY_ANSWER, queue=attempt.queue, patience=limit.patience)
            attempt.limit = limit.concurrency
        return plan


def _at_port(port: int) -> EndpointView:
    return EndpointView(
        run="", workflow="", version=0, name="", worker="", session=0, n=0, port=port, relay="",
        token=0,
    )  # fmt: skip


def _hash(secret: bytes) -> bytes:
    return hashlib.sha256(secret).digest()
