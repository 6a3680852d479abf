"""Writes the changes of keys straight to the connection of a watch.

A watch that is up to date has no task: the hub wakes it, and it writes. It gets one while it has to
wait: for its client to read, for the ledger's history, for a majority, or for a check of its
rights. Meanwhile it keeps its position and one chunk, so a slow client misses nothing, or is told
`compacted`. A watch that is behind gets one page each time the hub wakes it, so that many of them
don't hold up the event loop.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from urllib.parse import parse_qsl

from grampus.api.http.plain_connection import PlainConnection
from grampus.api.http.plain_requests import Head, encode_chunk
from grampus.api.routes.keys.open_watch import PIECE_BYTES, OpenWatch
from grampus.api.routes.keys.watch_events import last_words, progress
from grampus.api.short_path.sender import Sender
from grampus.api.short_path.shared import ShortPath
from grampus.consensus.interfaces import Stopped
from grampus.errors import Compacted, NoQuorum
from grampus.ledger.keys.limits import end_of_prefix
from grampus.ledger.keys.queries import HistoryPage

_REVISION = re.compile(r"[0-9]{1,18}")


def read_watch(head: Head) -> tuple[bytes, int | None] | None:
    """Returns the prefix and the first revision, or None unless this is a plain watch."""
    pairs = parse_qsl(head.target.partition(b"?")[2].decode(), keep_blank_values=True)
    query = dict(pairs)
    if len(query) < len(pairs) or query.pop("watch", "") not in ("true", "1"):
        return None
    prefix, first = query.pop("prefix", ""), query.pop("from", None)
    last = head.headers.by_name.get(b"last-event-id", b"").decode() or None
    if query or not all(each is None or _REVISION.fullmatch(each) for each in (first, last)):
        return None
    if last is not None:
        return prefix.encode(), int(last) + 1
    return prefix.encode(), None if first is None else int(first)


class WatchStream:
    def __init__(
        self,
        path: ShortPath,
        connection: PlainConnection,
        sender: Sender,
        prefix: bytes,
        after: int,
        on_end: Callable[[], None],
    ) -> None:
        """Call `begin` next. Raises Overloaded."""
        self._path = path
        self._connection = connection
        self._on_end = on_end
        self._hub = path.state.backend.keys.watch_hub
        self._watcher = self._hub.add((prefix, end_of_prefix(prefix)), after, self._on_wake)
        self._current = sender.follow(path.state.notifier, prefix)
        self._open = OpenWatch(path.state.watches, self._current, connection)
        self._task: asyncio.Task[None] | None = None
        self._has_ended = False
        #: The chunk that is being written, and how many of its bytes have been.
        self._chunk, self._written = b"", 0

    def begin(self, head: bytes, until: int, heartbeat_s: float) -> None:
        self._heartbeat_s = heartbeat_s
        self._connection.transport.write(head)
        self._write(encode_chunk(progress(until)))
        self._timer = self._connection.loop.call_later(heartbeat_s, self._on_timer)
        self._hub.wake_in_turn(self._watcher)

    def end(self) -> None:
        if self._has_ended:
            return
        self._has_ended = True
        self._timer.cancel()
        self._hub.remove(self._watcher)
        if self._chunk:
            self._open.cut_off()
        self._open.close()
        if self._task is not None:
            self._task.cancel()
        self._on_end()

    def _on_wake(self) -> None:
        if self._has_ended:
            return
        if self._hub.is_closed:
            self.end()
            return
        if self._task is not None:
            return
        must_wait = self._is_blocked or not self._current.is_current()
        page = None if must_wait else self._hub.next_in_memory(self._watcher)
        if page is None:
            self._task = self._connection.spawn(self._catch_up(is_idle=False))
            return
        if page.facts:
            self._send(page)
        self._go_on()

    @property
    def _is_blocked(self) -> bool:
        return bool(self._chunk) or self._open.is_blocked

    def _go_on(self) -> None:
        if self._watcher.may_have_changes or self._is_blocked:
            self._hub.wake_in_turn(self._watcher)

    def _on_timer(self) -> None:
        loop = self._connection.loop
        left = self._written_at + self._heartbeat_s - loop.time()
        self._timer = loop.call_later(left if left > 0 else self._heartbeat_s, self._on_timer)
        if left <= 0 and self._task is None:
            self._task = self._connection.spawn(self._catch_up(is_idle=True))

    async def _catch_up(self, is_idle: bool) -> None:
        may_go_on = False
        try:
            may_go_on = await self._send_next_page(is_idle)
        except (Compacted, NoQuorum, Stopped) as error:
            self._write(encode_chunk(last_words(error)))
        self._task = None
        if may_go_on:
            self._go_on()
        else:
            self.end()

    async def _send_next_page(self, is_idle: bool) -> bool:
        """Returns False if the stream has to end. Its client connects again, and is told why."""
        while self._is_blocked:
            if not await self._open.drain(self._chunk):
                return False
            self._write_pieces()
        page = await self._hub.next_page(self._watcher)
        if is_idle and not page.facts:
            await self._path.state.backend.keys.check_majority()
        if not await self._current.keeps_rights():
            return False
        if page.facts:
            self._send(page)
        elif is_idle:
            self._write(encode_chunk(progress(self._watcher.revision)))
        return True

    def _send(self, page: HistoryPage) -> None:
        self._write(self._path.chunk_of(page, self._current.rights))

    def _write(self, chunk: bytes) -> None:
        self._written_at = self._connection.loop.time()
        self._chunk, self._written = chunk, 0
        self._write_pieces()

    def _write_pieces(self) -> None:
        transport, flow = self._connection.transport, self._connection.flow
        while self._written < len(self._chunk) and not transport.is_closing():
            if flow.write_paused:
                return
            transport.write(self._chunk[self._written : self._written + PIECE_BYTES])
            self._written += PIECE_BYTES
        self._chunk = b""
