"""Only an admin decides about what a restore holds."""

from __future__ import annotations

from grampus.api.backend import Backend
from grampus.domain.access.caller import Caller
from grampus.errors import Forbidden
from grampus.ledger.restores.queries import list_held


async def require_not_held(backend: Backend, caller: Caller, id: str) -> None:
    """Call it before resuming a run or a backfill. Raises Forbidden."""
    if not caller.is_admin and any(each.id == id for each in await backend.reads.query(list_held)):
        raise Forbidden(
            f"{id} is held after a restore, because its work may have been done already. Ask an"
            f" admin to run: grampus cluster held release {id}"
        )
