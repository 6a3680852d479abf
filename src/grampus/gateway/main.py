"""Runs the process of a gateway or a relay. It gets two sockets from its parent: one that listens
for clients, and one for messages. It ends when the parent sends `Stop`, when it is unused, or a
minute after the death of its parent, unless another takes it over (`supervision/succession.py`).

    python -m grampus.gateway --control FD

This program is the fork server (`supervision/fork_server.py`). The sockets arrive over `--control`,
and a fork of the process uses them.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import gc
import logging
import os
import socket
from pathlib import Path
from typing import cast

import msgspec
from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.gateway.access_log import AccessLog
from grampus.gateway.certificates import RelayTls, ServerCertificates
from grampus.gateway.messages import (
    MAX_FRAME_BYTES,
    Audience,
    Callers,
    CheckToken,
    CodeUsed,
    Endpoints,
    FromGateway,
    GetRecent,
    Listening,
    OpenPage,
    PageRefused,
    Ports,
    Recent,
    Renewed,
    Start,
    Stop,
    ToGateway,
    TokenChecked,
    Unused,
    UseCode,
    encode,
)
from grampus.gateway.proxy import MAX_CLIENTS, Proxy
from grampus.gateway.recorder import Recorder
from grampus.gateway.relay_router import RelayRouter
from grampus.gateway.reporter import Reporter
from grampus.gateway.router import GatewayRouter
from grampus.gateway.supervision.fork_server import run_fork_server
from grampus.gateway.supervision.succession import next_parent
from grampus.rpc.file_limits import limit_connections, raise_file_limit
from grampus.rpc.wire.frames import FrameReader, frame
from grampus.system.event_loop import find_runner
from grampus.system.process_log import start_child_logging
from grampus.system.socket_handover import RELAY_CALLBACKS, listen_at

log = logging.getLogger("grampus.gateway")

#: How long the server may take to use up the code of a login, in s.
CODE_TIMEOUT_S = 10.0


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="grampus.gateway")
    parser.add_argument("--control", required=True, type=int, help="socket of the parent")
    options = parser.parse_args(argv)
    start_child_logging()
    raise_file_limit()
    # The event loop is imported before the forks, so that they share its memory.
    run = find_runner()
    with contextlib.suppress(KeyboardInterrupt):
        run_fork_server(
            socket.socket(fileno=options.control),
            lambda *given: run(_serve(*given)),
        )
    return 0


async def _serve(listener: int, parent: int, meeting: int, address: int) -> None:
    """Runs the gateway until it has to stop, with one parent after the other. The arguments are the
    descriptors that `ForkServer.start` sends."""
    loop = asyncio.get_running_loop()
    clients, meeting_point = socket.socket(fileno=listener), socket.socket(fileno=meeting)
    messages: socket.socket | None = socket.socket(fileno=parent)
    async with asyncio.TaskGroup() as tasks:
        process = GatewayProcess(clients, tasks)
        while messages is not None:
            process.is_alone.clear()
            await loop.create_unix_connection(lambda: process, sock=messages)
            await process.is_alone.wait()
            if process.has_to_stop:
                break
            messages = await next_parent(meeting_point, address, clients)
        await process.stop()


class GatewayProcess(asyncio.Protocol):
    """The gateway process, which handles the messages of its present parent."""

    def __init__(self, clients: socket.socket, tasks: asyncio.TaskGroup) -> None:
        #: Set when the connection to the parent has ended.
        self.is_alone = asyncio.Event()
        self.has_to_stop = False
        self._clients = clients
        self._tasks = tasks
        self._decode = msgspec.msgpack.Decoder(ToGateway).decode
        #: The first message of the first parent.
        self._began: Start | None = None
        self._router: GatewayRouter | RelayRouter | None = None
        self._certificates: ServerCertificates | None = None
        self._proxy: Proxy | None = None
        self._running: list[asyncio.Task[None]] = []
        self._counts_anew = False
        self._reporter = Reporter(self._send)
        #: Set when the first table of endpoints or ports has arrived.
        self._has_table = asyncio.Event()
        self._is_table_empty = False
        #: Results of `UseCode` that have not arrived yet, by the id of the message.
        self._codes: dict[int, asyncio.Future[str]] = {}
        self._last_code = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._frames = FrameReader(MAX_FRAME_BYTES)

    def connection_lost(self, error: Exception | None) -> None:
        self.is_alone.set()

    def data_received(self, data: bytes) -> None:
        try:
            self._handle(data)
        except Exception:
            # Otherwise the process would wait for another parent, and keep a port that it doesn't
            # serve.
            self._end()
            raise

    def _handle(self, data: bytes) -> None:
        for payload in self._frames.feed(data):
            message = self._decode(payload)
            if isinstance(message, Endpoints | Ports):
                self._is_table_empty = message.is_empty
            match message:
                case Stop():
                    self._end()
                case Start() as start if self._began is not None:
                    self._start_again(start, self._began)
                case Start() as start:
                    self._began = start
                    self._start(start)
                case Audience(site) if isinstance(self._router, GatewayRouter):
                    self._router.replace_site(site)
                    if self._proxy is not None:
                        self._proxy.end_forbidden()
                case Endpoints(views, wanted, retiring) if isinstance(self._router, GatewayRouter):
                    if self._counts_anew:
                        self._counts_anew = False
                        self._router.endpoints.count_anew()
                    self._router.replace(views, wanted)
                    self._reporter.on_table(retiring)
                    self._has_table.set()
                case Callers(workers) if self._proxy is not None and self._began is not None:
                    self._proxy.set_callers(workers, Path(self._began.folder))
                case Ports(ports) if isinstance(self._router, RelayRouter):
                    self._router.replace(ports)
                    self._has_table.set()
                case Renewed(certificates) if self._certificates is not None:
                    self._certificates.replace(certificates)
                case TokenChecked(token, holder) if isinstance(self._router, GatewayRouter):
                    self._router.tokens.on_answer(token, holder)
                case PageRefused(name, reason) if isinstance(self._router, GatewayRouter):
                    self._router.pages.on_refusal(name, reason)
                case GetRecent(id, service) if isinstance(self._router, GatewayRouter):
                    self._send(Recent(id, encode(self._router.endpoints.recent_requests(service))))
                case CodeUsed(id, refusal) if id in self._codes:
                    self._codes.pop(id).set_result(refusal)

    def _end(self) -> None:
        self.has_to_stop = True
        self.is_alone.set()

    def _start_again(self, start: Start, began: Start) -> None:
        """Continues with another parent, or ends if its settings are not those of the first one."""
        if replace(start, certificates=()) != replace(began, certificates=()) or (
            bool(start.certificates) != (self._certificates is not None)
        ):
            self._end()
            return
        if self._certificates is not None:
            self._certificates.replace(start.certificates)
        # The new parent does not know the earlier counts, so counting begins at 0.
        self._counts_anew = True
        self._send(Listening(os.getpid()))

    def _start(self, start: Start) -> None:
        if start.keys is None:
            self._router = RelayRouter()
        else:
            self._router = GatewayRouter(
                start.keys, SystemClock(), os.urandom, self._use_code,
                start.version.partition(" ")[0], start.trusted_proxies, self._ask_token,
                lambda name: self._send(OpenPage(name)),
            )  # fmt: skip
            self._running.append(self._tasks.create_task(self._reporter.run(self._router)))
        if start.certificates:
            self._certificates = ServerCertificates(start.certificates)
        relay_tls = RelayTls(start.authority) if start.authority else None
        file = start.access_log
        access_log = AccessLog(Path(file), SystemClock()) if file else None
        self._proxy = Proxy(
            self._router, self._tasks, max_clients=limit_connections(MAX_CLIENTS),
            relay_tls=relay_tls, access_log=access_log, is_relay=start.keys is None,
        )  # fmt: skip
        if start.records:
            self._proxy.recorder = Recorder(Path(start.records), SystemClock())
            self._running.append(self._tasks.create_task(self._proxy.recorder.run()))
        self._running.append(self._tasks.create_task(self._listen(self._proxy, start)))

    async def _listen(self, proxy: Proxy, start: Start) -> None:
        # The table follows `Start`, but maybe not in the same read. Without it, the clients in the
        # queue of the socket would be told that their service has no replica.
        await self._has_table.wait()
        tls = None if self._certificates is None else self._certificates.context
        server = await proxy.listen(self._clients, tls)
        if start.keys is None and start.folder and tls is not None:
            callbacks = listen_at(Path(start.folder), RELAY_CALLBACKS)
            self._running.append(self._tasks.create_task(proxy.adopt_all(callbacks, tls)))
        self._send(Listening(os.getpid()))
        # The objects that exist now live as long as the process. The objects of a request form
        # reference cycles only while it is answered, so there is little garbage to collect.
        gc.collect()
        gc.freeze()
        gc.set_threshold(20_000)
        self._running.append(self._tasks.create_task(proxy.run(gc.collect)))
        limit = start.unused_ms / 1000
        try:
            while True:
                await asyncio.sleep(min(limit, 1))
                if proxy.unused_for() >= limit and (start.is_extra or self._is_needless()):
                    break
        finally:
            # Nothing is awaited between the last check and this, so no client has come in. The
            # next one waits in the queue of the socket, which the parent keeps open.
            server.close()
        self._send(Unused())
        self._end()

    def _is_needless(self) -> bool:
        """The next version of a service that sleeps needs its recent requests too."""
        router = self._router
        if isinstance(router, GatewayRouter):
            if any(map(router.endpoints.recent_requests, router.meters)):
                return False
        return self._is_table_empty

    async def stop(self) -> None:
        for task in self._running:
            task.cancel()
        if self._proxy is not None:
            await self._proxy.drain()
            self._proxy.close()
            if self._proxy.recorder is not None:
                await self._proxy.recorder.flush()

    async def _use_code(self, code: str) -> str:
        if self.is_alone.is_set():
            return "the server is not running now: try again in a few seconds"
        self._last_code += 1
        id = self._last_code
        self._codes[id] = asyncio.get_running_loop().create_future()
        self._send(UseCode(id, code))
        try:
            async with asyncio.timeout(CODE_TIMEOUT_S):
                return await self._codes[id]
        except TimeoutError:
            return "the server has not responded: try again"
        finally:
            self._codes.pop(id, None)

    def _ask_token(self, token: str) -> bool:
        self._send(CheckToken(token))
        return not self.is_alone.is_set()

    def _send(self, message: FromGateway) -> None:
        if not self._transport.is_closing():
            self._transport.write(frame(encode(message)))
