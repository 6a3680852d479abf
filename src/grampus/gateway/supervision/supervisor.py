"""Starts the process of a gateway or relay, and starts it again when it ends.

It also takes over the process that a killed node has left behind.

The supervisor runs in the parent process. It owns the listening socket and passes it on. So while a
new process starts after the end of the last one, clients wait in the queue of the socket and are
not refused. After an unused process has ended, the next one starts with a client or an endpoint.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, cast

import msgspec

from grampus.gateway.messages import (
    MAX_FRAME_BYTES,
    Audience,
    Callers,
    CheckToken,
    CodeUsed,
    Counted,
    Endpoints,
    FromGateway,
    Listening,
    OpenPage,
    Ports,
    Recent,
    Renewed,
    Stop,
    ToGateway,
    Unused,
    UseCode,
    encode,
)
from grampus.gateway.supervision.fork_server import ForkServer
from grampus.gateway.supervision.succession import hold_address, new_meeting_point, take_over
from grampus.rpc.wire.frames import FrameReader, frame
from grampus.system.dead_peers import CLIENT_SILENCE_S, probe_when_idle

log = logging.getLogger("grampus.gateway")

#: After several processes in a row that served for less than `SHORT_LIFE_S`, the next one starts
#: after a delay. The delay doubles each time. All three are in s.
SHORT_LIFE_S = 1.0
FIRST_DELAY_S, MAX_DELAY_S = 1.0, 30.0
#: Interval in s at which a port that cannot be used is tried again.
PORT_RETRY_S = 10.0
#: A process that doesn't serve clients after this many seconds is reported as a problem.
START_TIMEOUT_S = 30.0
BACKLOG = 512
#: How long the process may take to end after `Stop`, in s. Then it is killed.
STOP_TIMEOUT_S = 4.0


class ProcessSupervisor:
    def __init__(
        self,
        kind: str,
        folder: Path,
        host: str,
        ports: Sequence[int],
        greet: Callable[[], Sequence[ToGateway]],
        *,
        advice: str = "",
        is_extra: bool = False,
        on_code: Callable[[str], str] = lambda code: "",
        on_counts: Callable[[Counted], None] = lambda counts: None,
        on_listening: Callable[[], None] = lambda: None,
        on_token: Callable[[str], None] = lambda token: None,
        on_page: Callable[[str], None] = lambda name: None,
        on_recent: Callable[[Recent], None] = lambda recent: None,
    ) -> None:
        """`kind` names the process, and `folder` is the data folder of the node. It listens at
        the first of `ports` that is free; 0 is any. `greet` returns the first messages to each new
        process. `advice` says what to do about a port that is in use. `on_code` uses up the code of
        a login, and returns "" or the reason why it gives none. `on_counts` gets the counts of each
        `messages.Counted`, and `on_listening` is called when `port` or `served_port` changes.
        `on_token` gets the token of each `messages.CheckToken`, and `on_page` the name in each
        `messages.OpenPage`. For `is_extra`, see `messages.Start`."""
        self._is_extra = is_extra
        self._on_recent = on_recent
        self._on_page = on_page
        self._on_token = on_token
        self._kind = kind
        self._folder = folder
        self._host = host
        self._ports = ports
        self._greet = greet
        self._advice = f"; {advice}" if advice else ""
        self._on_code = on_code
        self._on_counts = on_counts
        self._on_listening = on_listening
        #: True if the process continues without this one when `run` is cancelled.
        self.is_left_behind = False
        #: The port in use; 0 if there is none.
        self.port = 0
        #: The port at which a process has last accepted clients; 0 before the first one does.
        self.served_port = 0
        self._port_problem = ""
        self._process_problem = ""
        self._short_lives = 0
        #: Reports a slow start, or ends a series of crashes.
        self._timer: asyncio.TimerHandle | None = None
        #: Id of the process that serves clients; 0 if there is none.
        self.pid = 0
        self._fork_server: ForkServer | None = None
        self._link: _Link | None = None
        #: True while no process runs because none is needed.
        self._is_asleep = False
        self._is_table_empty = True
        self._wake = asyncio.Event()

    @property
    def is_starting(self) -> bool:
        return not (self.pid or self._is_asleep)

    @property
    def problem(self) -> str:
        """Why clients cannot be served now, or ""."""
        return self._port_problem or self._process_problem

    def send(self, message: ToGateway) -> None:
        """Sends a message to the process. Does nothing if no process is running, because the next
        one gets the complete state by `greet`."""
        if isinstance(message, Endpoints | Ports) and not self._is_extra:
            self._is_table_empty = message.is_empty
            if not message.is_empty:
                self._wake.set()
        if self._link is not None:
            self._link.send(message)

    async def run(self) -> None:
        """Starts the process, and starts it again when it has ended. Runs until it is cancelled,
        then ends it, unless `is_left_behind`."""
        listener: socket.socket | None = None
        messages: socket.socket | None = None
        try:
            if (left_behind := await self._take_over()) is not None:
                messages, listener = left_behind
            while True:
                if listener is None:
                    listener = await self._bind()
                self._short_lives += 1  # Until the process has served for a while.
                was_unused = await self._run_once(listener, messages)
                messages = None
                if was_unused:
                    await self._sleep(listener)
                    continue
                delay = _delay_after(self._short_lives)
                when = f" in {delay:.0f} s" if delay else ""
                log.warning("the %s has ended and starts again%s", self._kind, when)
                if delay > FIRST_DELAY_S:
                    # The socket is closed, so that clients do not wait in its queue during the
                    # delay.
                    listener.close()
                    listener = None
                    self._process_problem = f"the {self._kind} keeps crashing: see the server's log"
                await asyncio.sleep(delay)
        finally:
            self.port = self.served_port = 0
            if listener is not None:
                listener.close()
            if self._fork_server is not None:
                await asyncio.to_thread(self._fork_server.end, waits=not self.is_left_behind)

    async def _sleep(self, listener: socket.socket) -> None:
        """Ends the fork server, and waits for a client or for a table that isn't empty."""
        self._on_stable()
        self._is_asleep = True
        self._wake.clear()
        loop = asyncio.get_running_loop()
        try:
            if self._fork_server is not None:
                await asyncio.to_thread(self._fork_server.end)
                self._fork_server = None
            # A new table may have crossed the message of the process.
            if self._is_table_empty:
                loop.add_reader(listener.fileno(), self._wake.set)
                await self._wake.wait()
        finally:
            loop.remove_reader(listener.fileno())
            self._is_asleep = False

    async def _take_over(self) -> tuple[socket.socket, socket.socket] | None:
        """Returns the sockets for messages and for clients of a process that a killed node has left
        behind, or None. A process that listens at another address is told to end."""
        found = await asyncio.to_thread(take_over, self._folder, self._kind)
        if found is None:
            return None
        messages, listener = found
        host, port = listener.getsockname()[:2]
        if host == (await _resolve(self._host, port))[1][0] and {0, port} & set(self._ports):
            self._use_port(port)
            log.info("the %s of the last process goes on", self._kind)
            with suppress(OSError):
                self._fork_server = ForkServer()
            return found
        messages.sendall(frame(encode(Stop())))
        messages.close()
        listener.close()
        return None

    def _use_port(self, port: int) -> None:
        self.port, self._port_problem = port, ""
        self._on_listening()

    async def _bind(self) -> socket.socket:
        """Returns a listening socket. If no port can be used, tries again every `PORT_RETRY_S`."""
        is_reported = False
        while True:
            # The previous port is tried first, so that addresses stay valid.
            for port in dict.fromkeys([self.port, *self._ports] if self.port else self._ports):
                try:
                    listener = await _listen(self._host, port)
                except OSError as error:
                    where = f"{self._host}:{port}"
                    self._port_problem = (
                        f"{where} cannot be used: {error.strerror or error}{self._advice}"
                    )
                    continue
                self._use_port(listener.getsockname()[1])
                return listener
            if not is_reported:
                is_reported = True
                log.warning(
                    "the %s is not reachable: %s. It is tried again every %.0f s",
                    self._kind, self.problem, PORT_RETRY_S,
                )  # fmt: skip
            await asyncio.sleep(PORT_RETRY_S)

    async def _run_once(self, listener: socket.socket, messages: socket.socket | None) -> bool:
        """Runs one process until it ends. `messages` is the connection to a process that already
        runs, or None to start one. Returns True if it has ended for lack of use."""
        if messages is None:
            try:
                messages = self._start(listener)
            except OSError as error:
                log.error("the %s cannot be started: %s", self._kind, error)
                return False
        link = _Link(
            self._on_code,
            self._on_counts,
            self._on_pid,
            self._on_token,
            self._on_page,
            self._on_recent,
        )
        self._set_timer(START_TIMEOUT_S, self._on_slow_start)
        try:
            await asyncio.get_running_loop().create_connection(lambda: link, sock=messages)
            for message in self._greet():
                link.send(message)
            self._link = link
            await link.over.wait()
            return link.was_unused
        except asyncio.CancelledError:
            if not self.is_left_behind:
                link.send(Stop())
                await self._await_end(link)
            raise
        finally:
            self._link, self.pid = None, 0
            self._cancel_timer()
            link.close()

    def _start(self, listener: socket.socket) -> socket.socket:
        """Starts a process, and returns the socket for its messages. Raises OSError."""
        ours, theirs = socket.socketpair()
        with (
            theirs,
            new_meeting_point(self._folder, self._kind) as meeting_point,
            hold_address(self._folder, self._kind) as address,
        ):
            given = listener, theirs, meeting_point, address
            if self._fork_server is None or not self._fork_server.start(*given):
                self._fork_server = ForkServer()
                self._fork_server.start(*given)
        return ours

    async def _await_end(self, link: _Link) -> None:
        """Waits for the end of a process that has got `Stop`, and kills it after
        `STOP_TIMEOUT_S`."""
        try:
            async with asyncio.timeout(STOP_TIMEOUT_S):
                await link.over.wait()
        except TimeoutError:
            if self.pid:
                with suppress(ProcessLookupError):
                    os.kill(self.pid, signal.SIGKILL)

    def _on_pid(self, pid: int) -> None:
        self.pid = pid
        self._set_timer(SHORT_LIFE_S, self._on_stable)
        if self.served_port != self.port:
            self.served_port = self.port
            self._on_listening()

    def _on_slow_start(self) -> None:
        self._process_problem = f"the {self._kind} has not started within {START_TIMEOUT_S:g} s"

    def _on_stable(self) -> None:
        self._short_lives, self._process_problem = 0, ""

    def _set_timer(self, seconds: float, callback: Callable[[], None]) -> None:
        self._cancel_timer()
        self._timer = asyncio.get_running_loop().call_later(seconds, callback)

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()


def _delay_after(short_lives: int) -> float:
    """Returns the delay before the next start in s. `short_lives` is the number of processes in a
    row that served for less than `SHORT_LIFE_S`."""
    if short_lives < 2:
        return 0.0
    return float(min(FIRST_DELAY_S * 2 ** min(short_lives - 2, 10), MAX_DELAY_S))


class _Link(asyncio.Protocol):
    """The connection for messages to and from one process."""

    def __init__(
        self,
        on_code: Callable[[str], str],
        on_counts: Callable[[Counted], None],
        on_pid: Callable[[int], None],
        on_token: Callable[[str], None],
        on_page: Callable[[str], None],
        on_recent: Callable[[Recent], None] = lambda recent: None,
    ) -> None:
        self._on_recent = on_recent
        self._on_page = on_page
        self._on_token = on_token
        self.over = asyncio.Event()
        self.was_unused = False
        self._on_counts = on_counts
        self._on_code = on_code
        self._on_pid = on_pid
        self._frames = FrameReader(MAX_FRAME_BYTES)
        self._decode = msgspec.msgpack.Decoder(FromGateway).decode
        self._transport: asyncio.Transport | None = None
        #: While the process does not read: the newest table or certificate of each type. Tables are
        #: sent up to 50 times a second, and can have a megabyte.
        self._waiting: dict[type[ToGateway], ToGateway] = {}
        self._is_full = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def connection_lost(self, error: Exception | None) -> None:
        self.over.set()

    def data_received(self, data: bytes) -> None:
        for payload in self._frames.feed(data):
            match self._decode(payload):
                case UseCode(id, code):
                    self.send(CodeUsed(id, self._on_code(code)))
                case CheckToken(token):
                    self._on_token(token)
                case OpenPage(name):
                    self._on_page(name)
                case Recent() as recent:
                    self._on_recent(recent)
                case Counted() as counts:
                    self._on_counts(counts)
                case Listening(pid):
                    self._on_pid(pid)
                case Unused():
                    self.was_unused = True

    def pause_writing(self) -> None:
        self._is_full = True

    def resume_writing(self) -> None:
        self._is_full = False
        waiting, self._waiting = self._waiting, {}
        for message in waiting.values():
            self.send(message)

    def send(self, message: ToGateway) -> None:
        if self._is_full and isinstance(message, Audience | Callers | Endpoints | Ports | Renewed):
            self._waiting[type(message)] = message
        elif self._transport is not None and not self._transport.is_closing():
            self._transport.write(frame(encode(message)))

    def close(self) -> None:
        if self._transport is not None:
            self._transport.abort()


async def _resolve(host: str, port: int) -> tuple[socket.AddressFamily, Any]:
    """Returns the family and the address for a socket that listens at `host` and `port`. Raises
    OSError."""
    loop = asyncio.get_running_loop()
    found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    return found[0][0], found[0][4]


async def _listen(host: str, port: int) -> socket.socket:
    """Returns a socket that listens at `host` and `port`. Raises OSError."""
    family, address = await _resolve(host, port)
    listener = socket.socket(family, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        probe_when_idle(listener, CLIENT_SILENCE_S)
        listener.setblocking(False)
        listener.bind(address)
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener
