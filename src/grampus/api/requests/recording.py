"""Writes to the audit log what a request does without a command."""

from __future__ import annotations

import logging

from grampus.api.backend import Backend
from grampus.api.problems import unwrap_answer
from grampus.api.stale_header import MAX_SILENCE_MS
from grampus.domain.access.caller import CallerKind
from grampus.errors import NoQuorum, NotLeader, Overloaded, ServerUnreachable
from grampus.ledger.access.acting import ACTING
from grampus.ledger.access.queries import has_users
from grampus.ledger.actor import NO_STAMP, As

log = logging.getLogger("grampus.api")


async def record(backend: Backend, target: str) -> None:
    """Returns when the row of this request is committed, and its caller still has their rights.
    Call it before the request reveals or does something.

    Without users it does nothing. The node's token gets through when nothing can be written, so
    that a snapshot can still be taken then. For others, it raises what a write raises."""
    acting = ACTING.get()
    if acting is None or not await backend.reads.query(has_users):
        return
    is_node = acting.caller.kind is CallerKind.NODE
    # `on_behalf` fills in the caller and the operation.
    row = As(backend.clock.now(), "system", "", "", NO_STAMP, "", "", target, b"")
    try:
        if is_node and backend.unheard() >= MAX_SILENCE_MS:
            raise NoQuorum("there is no leader")
        unwrap_answer(await backend.propose(row))
    except (ServerUnreachable, Overloaded, NotLeader) as error:
        if not is_node:
            raise
        log.warning("the node's token was used for %s without an audit row: %s", target, error)
