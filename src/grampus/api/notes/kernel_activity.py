"""Asks interpreters whether a cell is running. That changes too often for the ledger."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import msgspec

from grampus.api.dependencies import AppState
from grampus.api.service_calls import ServiceCall
from grampus.auth.endpoints import service_token
from grampus.domain.service import WORKBENCH, service_path
from grampus.errors import ServerUnreachable
from grampus.ledger.services.queries.services import read_service

MAX_ASKED = 100
_TIMEOUT_S = 2.0


class _Kernel(msgspec.Struct):
    """The part of Jupyter's description that matters here."""

    execution_state: str


async def ask_who_is_busy(state: AppState, ids: Sequence[str]) -> dict[str, bool]:
    """Leaves out the interpreters that don't answer in time."""
    workbench = await state.backend.reads.query(read_service, WORKBENCH) if ids else None
    if workbench is None:
        return {}
    token = service_token(state.endpoint_key, WORKBENCH, workbench.token_number)
    credentials, found = {"Authorization": f"Bearer {token}"}, {}

    async def ask(id: str) -> None:
        path = f"{service_path(WORKBENCH)}/api/kernels/{id}"
        try:
            reply = await state.backend.ask_service(
                ServiceCall(path, credentials, None, _TIMEOUT_S)
            )
            found[id] = msgspec.json.decode(reply.body, type=_Kernel).execution_state == "busy"
        except (ServerUnreachable, msgspec.DecodeError):
            return

    await asyncio.gather(*map(ask, ids[:MAX_ASKED]))
    return found
