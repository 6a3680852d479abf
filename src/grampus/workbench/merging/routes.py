"""The routes with which a page merges cells and finds conflicts. They only compute."""

from __future__ import annotations

import asyncio
from typing import Any

import msgspec
from tornado.web import HTTPError

from grampus.tasks.notebook.conflicts import find_conflicts
from grampus.workbench.gateway_handlers import JsonHandler
from grampus.workbench.merging.sources import Versions, merge_sources

_MAX_BYTES = 16 * 1024 * 1024


def merge_routes(base: str) -> list[tuple[str, type[JsonHandler]]]:
    return [(f"{base}api/merge/sources", _Sources), (f"{base}api/merge/conflicts", _Conflicts)]


class _Sources(JsonHandler):
    async def post(self) -> None:
        self.answer(await asyncio.to_thread(merge_sources, _decode(self.request.body, Versions)))


class _Conflicts(JsonHandler):
    def post(self) -> None:
        self.answer(list(find_conflicts(_decode(self.request.body, list[dict[str, Any]]))))


def _decode(body: bytes, kind: Any) -> Any:
    if len(body) > _MAX_BYTES:
        raise HTTPError(413, "the cells are too large")
    try:
        return msgspec.json.decode(body, type=kind)
    except msgspec.DecodeError as error:
        raise HTTPError(400, str(error)) from None
