"""Sends the events of a watch that the short path has left to FastAPI."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import aclosing, closing

from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from grampus.api.dependencies import AppState
from grampus.api.http.plain_connection import connection_of
from grampus.api.rights.rights import Rights
from grampus.api.routes.keys.open_watch import PIECE_BYTES, OpenWatch
from grampus.api.routes.keys.watch_events import encode_page, last_words, progress
from grampus.api.routes.keys.watch_rights import WatchRights
from grampus.consensus.interfaces import Stopped
from grampus.errors import Compacted, NoQuorum
from grampus.ledger.keys.queries import HistoryPage


class WatchResponse(Response):
    """A stream of events that counts as a watch while it is being sent."""

    def __init__(
        self,
        shared: AppState,
        rights: Rights,
        prefix: bytes,
        pages: AsyncGenerator[HistoryPage, None],
        after: int,
        headers: Mapping[str, str],
    ) -> None:
        """`pages` follow the revision `after`. Raises Overloaded if there are too many watches."""
        shared.watches.check_room(rights.caller.account)
        super().__init__()
        self._shared, self._rights, self._prefix = shared, rights, prefix
        self._pages, self._after, self._given_headers = pages, after, headers

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        shared, authenticator = self._shared, scope["app"].state.authenticator
        current = WatchRights(authenticator, shared.notifier, scope, self._rights, self._prefix)
        with closing(OpenWatch(shared.watches, current, connection_of(scope))) as watch:
            async with aclosing(self._pages):
                pieces = _in_pieces(watch, self._chunks(current))
                response = StreamingResponse(pieces, 200, self._given_headers, "text/event-stream")
                await response(scope, receive, send)

    async def _chunks(self, current: WatchRights) -> AsyncIterator[bytes]:
        yield progress(self._after)
        try:
            async for page in self._pages:
                if not await current.keeps_rights():
                    return
                yield encode_page(page, current.rights)
        except (Compacted, NoQuorum, Stopped) as error:
            yield last_words(error)


async def _in_pieces(watch: OpenWatch, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    async for chunk in chunks:
        for start in range(0, len(chunk), PIECE_BYTES):
            yield chunk[start : start + PIECE_BYTES]
            if not await watch.drain(chunk):
                return
