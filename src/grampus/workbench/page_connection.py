"""Connects an interpreter to its pages by WebSockets, without losing output.

Each page is one client of the kernel, and keeps its `session_id` when it connects again. It has its
own channels to the kernel, which stay open while the page is disconnected. `delivery` decides which
messages are sent again.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cached_property, partial
from typing import Any, ClassVar

from jupyter_server.services.kernels.connection.channels import ZMQChannelsWebsocketConnection
from tornado.iostream import StreamClosedError
from tornado.websocket import WebSocketClosedError

from grampus.workbench.kernels.cell_gate import CellGate, read_fields, read_request
from grampus.workbench.kernels.delivery import WAITING_LIMIT, Delivery
from grampus.workbench.kernels.heartbeat import BEAT, BEAT_INTERVAL_S, RequestCounter
from grampus.workbench.kernels.kernel_messages import KERNEL_PROTOCOL, PING, frame_head, page_frame
from grampus.workbench.kernels.kernel_socket import KernelSocket
from grampus.workbench.kernels.masked_messages import MaskedMessages
from grampus.workbench.outputs.followers import FOLLOW, SAVED, Followers

#: Number of disconnected pages for which an interpreter keeps messages. If there are more, it drops
#: the one that was disconnected first.
MAX_AWAY = 4
#: Seconds for which the messages that announce a cell wait for its output. So small cells need
#: fewer packets, and each packet wakes up a gateway and a page.
ANNOUNCED_WITHIN_S = 0.002
#: Seconds between a message and the ping that asks the page to confirm it. One ping is enough for
#: all messages of a small cell.
ASK_AFTER_S = 0.05
#: Seconds for which a page waits until the kernel has published a message after its start. Then the
#: page is connected without it.
SUBSCRIBED_WITHIN_S = 30.0
#: Seconds between two requests to a kernel that has published no message yet.
ASK_AGAIN_S = 0.3
#: Number of requests of pages that wait for a kernel that restarts. Further ones are passed on
#: immediately.
MAX_HELD = 1000
#: Seconds after which a page that confirms nothing counts as gone, although it is connected.
SILENT_AFTER_S = 10.0
#: Seconds after which a silent editor has to answer a ping before it gets more messages. It would
#: show all unconfirmed output twice after a reconnect.
EDITOR_SILENT_AFTER_S = 0.1
#: WebSocket status code with which a browser closes the connections of a page that the user leaves.
GOING_AWAY = 1001

#: Name of the channel, and the parts of a message as the kernel has sent them.
Message = tuple[str, list[bytes]]


class Page:
    """One page of an interpreter. It sends the messages of the kernel over its present connection,
    or keeps them while it has none."""

    def __init__(self, connection: PageConnection) -> None:
        self.connection: PageConnection | None = None
        self.delivery: Delivery[Message] = Delivery(self._left_out)
        self._session = connection.session
        self._loop = asyncio.get_running_loop()
        #: When the page last gave a sign of life, by the event loop's clock.
        self._heard = 0.0
        self._newest_output: list[bytes] = []
        #: Timer of the next ping for a confirmation. It stays set until the page has answered.
        self._question: asyncio.TimerHandle | None = None
        #: Timer that is set while messages wait to be sent together with the next ones.
        self._announcement: asyncio.TimerHandle | None = None
        #: Sockets to the kernel by the name of their channel. Messages of the channel `iopub`
        #: arrive through `PageConnection.publish` instead.
        self.channels = {
            name: KernelSocket(
                connect(identity=self._session.bsession), partial(self._on_reply, name)
            )
            for name, connect in connection.kernel_channels()
        }

    @property
    def is_present(self) -> bool:
        return self.connection is not None and not self._is_silent(SILENT_AFTER_S)

    def _is_silent(self, seconds: float) -> bool:
        return self._question is not None and self._loop.time() - self._question.when() > seconds

    def on_heard(self) -> None:
        self._heard = self._loop.time()

    def _on_reply(self, channel: str, messages: list[list[bytes]]) -> None:
        if PageConnection.masks is not None:
            messages = PageConnection.masks.mask(messages, is_published=False)
        self.add(channel, messages)

    def attach(self, connection: PageConnection) -> None:
        """Makes `connection` the only one of this page. Unconfirmed messages will be sent again."""
        old, self.connection = self.connection, connection
        if old is not None:
            # The old connection is broken, but that was not detected yet.
            old.websocket_handler.close()
        self._end_question()
        self.on_heard()
        self.delivery.begin_connection()

    def close(self) -> None:
        PageConnection.followers.forget(self)
        self._end_question()
        for channel in self.channels.values():
            channel.close()

    def on_pong(self, data: bytes) -> None:
        # Pings that only keep the connection alive contain no number.
        if data.isdigit():
            self.on_heard()
            self.delivery.confirm(int(data))
            self._end_question()
            self.send()

    def notify(self, kind: str, content: dict[str, object]) -> None:
        """Sends a message that does not come from the kernel, after all earlier ones."""
        parts = self._message(kind, content, [])
        self.delivery.add(("iopub", parts), sum(map(len, parts)))
        self.send()

    def add(self, channel: str, messages: list[list[bytes]], *, may_wait: bool = False) -> None:
        """Sends messages of the kernel, or keeps them until the page can receive them. With
        `may_wait`, they wait up to `ANNOUNCED_WITHIN_S` for the next ones, to be sent together."""
        if channel == "iopub":
            self._newest_output = messages[-1]
        for parts in messages:
            self.delivery.add((channel, parts), sum(map(len, parts)))
        if not may_wait:
            self.send()
        elif self._announcement is None:
            loop = asyncio.get_running_loop()
            self._announcement = loop.call_later(ANNOUNCED_WITHIN_S, self.send)

    def send(self) -> None:
        """Sends the waiting messages, within the limit of unconfirmed ones, and schedules a ping
        for their confirmation."""
        if self._announcement is not None:
            self._announcement.cancel()
            self._announcement = None
        if (connection := self.connection) is None:
            return
        is_paused = connection.is_editor and self._loop.time() - self._heard > EDITOR_SILENT_AFTER_S
        if not is_paused and (messages := list(iter(self.delivery.next, None))):
            connection.send(messages, self.delivery.last_sent if connection.is_editor else None)
        if self._question is None and len(self.delivery):
            delay = 0 if is_paused else ASK_AFTER_S
            self._question = asyncio.get_running_loop().call_later(delay, self._ask)

    def _ask(self) -> None:
        """Sends a ping with the number of the last message. A browser has only one unanswered ping
        at a time, whereas an editor gets one right behind each burst."""
        if self.connection is not None:
            self.connection.ping(self.delivery.last_sent or 0)

    def _end_question(self) -> None:
        if self._question is not None:
            self._question.cancel()
            self._question = None

    def _left_out(self, count: int) -> Message:
        text = (
            f"\n[{count} messages were left out here: the page was away or too slow, and more than"
            f" {WAITING_LIMIT >> 20} MiB waited for it]\n"
        )
        content: dict[str, object] = {"name": "stderr", "text": text}
        return "iopub", self._message("stream", content, self._newest_output)

    def _message(self, kind: str, content: dict[str, object], near: list[bytes]) -> list[bytes]:
        """Returns the parts of a new message. If `near` is an output of the kernel, the message
        appears in the same cell."""
        parent: dict[str, Any] = {}
        if near:
            _, fields = self._session.feed_identities(near)
            parent = {"header": self._session.unpack(fields[2])}
        message = self._session.msg(kind, content, parent)
        if kind == "comm_msg":
            # JupyterLab takes another session for a restart, and drops the messages in its queue.
            message["header"]["session"] = PageConnection.followers.executions.session
        parts: list[bytes] = self._session.serialize(message)
        return parts


class PageConnection(ZMQChannelsWebsocketConnection):
    """One WebSocket of a page. Jupyter's server creates it, and calls its methods."""

    #: Pages by kernel and `session_id`. Disconnected pages are in the order in which they were
    #: disconnected.
    pages: ClassVar[dict[str, Page]] = {}
    #: Type and content of a message that each newly opened page gets, or None.
    greeting: ClassVar[tuple[str, dict[str, object]] | None] = None
    #: None until the kernel has started.
    masks: ClassVar[MaskedMessages | None] = None
    #: Set when the first published message of the present kernel process has arrived.
    has_published: ClassVar[asyncio.Event] = asyncio.Event()
    #: Requests that wait until `has_published` is set, each with the connection on which it
    #: arrived.
    held: ClassVar[list[tuple[PageConnection, str]]] = []
    #: Cells that wait for their files, and the requests behind them.
    gate: ClassVar[CellGate] = CellGate()
    followers: ClassVar[Followers] = Followers()
    #: The number of requests that each page has sent.
    received: ClassVar[dict[str, int]] = {}
    #: None for a client that doesn't number its requests, and gets no heartbeats.
    _counter: RequestCounter | None = None
    is_editor = False

    @cached_property
    def subprotocol(self) -> str | None:
        """Jupyter forgets it when the socket closes, but requests may still be waiting then."""
        return super().subprotocol

    async def _register_session(self) -> None:
        self.session_key = f"{self.kernel_id}:{self.session.session}"

    def kernel_channels(self) -> Iterator[tuple[str, Callable[..., Any]]]:
        """Yields the names of the channels that each page has for itself, with the methods that
        open them."""
        kernel = self.kernel_manager
        yield from (
            ("shell", kernel.connect_shell),
            ("control", kernel.connect_control),
            ("stdin", kernel.connect_stdin),
        )

    @classmethod
    def publish(cls, messages: list[list[bytes]], *, may_wait: bool) -> None:
        """Passes published messages of the kernel to all pages."""
        if not cls.has_published.is_set():
            cls.pass_held()
        if cls.masks is not None and not (messages := cls.masks.mask(messages, is_published=True)):
            return
        for page in list(cls.pages.values()):
            page.add("iopub", messages, may_wait=may_wait)
        cls.followers.on_published(messages)

    @classmethod
    def pass_held(cls) -> None:
        """Sends the waiting requests of pages to the kernel. Later ones are sent immediately."""
        cls.has_published.set()
        held = cls.held.copy()
        cls.held.clear()
        for connection, request in held:
            connection._pass_on(request)

    def handle_incoming_message(self, incoming_msg: str) -> None:
        if self._counter is not None and not self._counter.count():
            return
        channel, kind = read_request(incoming_msg, self.subprotocol == KERNEL_PROTOCOL)
        page = self.pages.get(self.session_key)
        if page is not None and kind in ("execute_request", "comm_msg", FOLLOW, SAVED):
            page.on_heard()
            self.followers.on_request(page, kind, read_fields(incoming_msg))
        if kind not in (FOLLOW, SAVED):
            self.gate.add(channel, kind, partial(self._pass_on, incoming_msg))

    def _pass_on(self, incoming_msg: str) -> None:
        """Passes a request of the page on to the kernel. While the kernel restarts, the request
        waits, because the output of a cell is lost if the cell runs before this process has
        subscribed again."""
        if self.session_key not in self.pages:
            return
        if self.has_published.is_set() or len(self.held) >= MAX_HELD:
            super().handle_incoming_message(incoming_msg)
            return
        self.held.append((self, incoming_msg))
        if len(self.held) == 1:
            page = self.pages[self.session_key]
            self._subscribing = asyncio.get_running_loop().create_task(self._until_subscribed(page))

    def send(self, messages: list[Message], ping: int | None = None) -> None:
        """Sends messages, if possible in one write. If the connection breaks meanwhile, they are
        sent again on the next one. A ping with the number `ping` follows them."""
        end = [] if ping is None else _ping_frame(ping)
        if self.subprotocol == KERNEL_PROTOCOL:
            self._write([piece for each in messages for piece in page_frame(*each)] + end)
            return
        for channel, parts in messages:
            text = self._reserialize_reply(parts, channel)
            with suppress(WebSocketClosedError):
                sent = self.websocket_handler.write_message(text, isinstance(text, bytes))
                sent.add_done_callback(lambda done: done.exception())
        self._write(end)

    def ping(self, number: int) -> None:
        self._write(_ping_frame(number))

    def _write(self, pieces: list[bytes]) -> None:
        """Writes frames to the connection directly, because tornado's own method creates a task for
        each frame."""
        websocket = self.websocket_handler.ws_connection
        if pieces and websocket is not None and not websocket.is_closing():
            with suppress(StreamClosedError):
                websocket.stream.write(b"".join(pieces))

    async def connect(self) -> None:
        handler = self.websocket_handler
        self.multi_kernel_manager.notify_connect(self.kernel_id)
        # Without this, Nagle's algorithm delays each small output by 40 ms.
        handler.set_nodelay(True)
        self.is_editor = "Grampus-Editor" in handler.request.headers
        page = self.pages.get(self.session_key)
        if page is None:
            page = self.pages[self.session_key] = Page(self)
            if self.greeting is not None:
                page.notify(*self.greeting)
        self.channels = page.channels
        on_keep_alive = handler.on_pong

        def on_pong(data: bytes) -> None:
            on_keep_alive(data)
            if page.connection is self:
                page.on_pong(data)

        handler.on_pong = on_pong
        page.attach(self)
        if re.fullmatch(r"\d{1,15}", first := handler.get_argument("first_request", "")):
            self._counter = RequestCounter(self.received, self.session_key, int(first))
            self._send_beat(self._counter)
        page.send()
        if self._counter is not None:
            # The second heartbeat tells the page that no large output is blocking the connection.
            self._keep_beating(page, self._counter)
        if not self.has_published.is_set():
            await self._until_subscribed(page)

    def _send_beat(self, counter: RequestCounter) -> None:
        content = {"received": counter.received, "state": self.kernel_manager.execution_state}
        self.send([("iopub", self.session.serialize(self.session.msg(BEAT, content)))])

    def _keep_beating(self, page: Page, counter: RequestCounter) -> None:
        if page.connection is self:
            self._send_beat(counter)
            loop = asyncio.get_running_loop()
            loop.call_later(BEAT_INTERVAL_S, self._keep_beating, page, counter)

    async def _until_subscribed(self, page: Page) -> None:
        """Waits until a published message of the kernel arrives, which shows that the subscription
        works. Messages that were published before it are lost, so Jupyter passes on requests of the
        page only after this method."""
        kernel = self.kernel_manager
        if kernel.execution_state == "busy":
            # A busy kernel would answer only after the cell. It has published that it is busy, so
            # it is running.
            return
        asking = [kernel.connect_shell(), kernel.connect_control()]
        try:
            async with asyncio.timeout(SUBSCRIBED_WITHIN_S):
                while page.connection is self and not self.has_published.is_set():
                    for channel in asking:
                        self.session.send(channel, "kernel_info_request")
                    try:
                        async with asyncio.timeout(ASK_AGAIN_S):
                            await self.has_published.wait()
                    except TimeoutError:
                        continue
        except TimeoutError:
            self.log.warning("the kernel has published nothing for %s s", SUBSCRIBED_WITHIN_S)
            self.pass_held()
        finally:
            for channel in asking:
                channel.close()

    def disconnect(self) -> None:
        """Keeps the messages of the page for its next connection, or drops the page if the user has
        left it. Jupyter's server calls this when the socket has closed. If the page has connected
        again before, the page is not changed."""
        self.multi_kernel_manager.notify_disconnect(self.kernel_id)
        page = self.pages.get(self.session_key)
        if page is None or page.connection is not self:
            return
        page.connection = None
        del self.pages[self.session_key]
        # Cells that wait still need the channels of their page.
        if self.websocket_handler.close_code == GOING_AWAY and self.gate.is_empty and not self.held:
            page.close()
            return
        self.pages[self.session_key] = page
        away = [key for key, each in self.pages.items() if each.connection is None]
        if len(away) > MAX_AWAY:
            self.pages.pop(away[0]).close()


def _ping_frame(number: int) -> list[bytes]:
    data = str(number).encode()
    return [frame_head(PING, len(data)), data]
