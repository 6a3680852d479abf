"""Opens every connection between nodes.

`Dialer.prepare` looks up the name, outside the connection's timeout. The `Call` that it returns
tries each *way*: all addresses of the name, and then the HTTP proxy. A way gets a head start before
the next begins, and the first that connects is used. One that has failed goes last for a while.
"""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeVar

from grampus.domain.scalars.loopback import is_local_host
from grampus.errors import ServerUnreachable
from grampus.rpc.address import CannotResolve, address, require_loopback
from grampus.rpc.names import FIRST_S, NAMES, Names
from grampus.rpc.wire.send_buffer import LINGER_S

P = TypeVar("P", bound=asyncio.BaseProtocol)

HEAD_START_S = 0.25
#: For how long a way that has failed goes last.
DEMOTED_S = 60.0
#: How long a first look-up is awaited if a proxy may know the name instead.
LOOK_UP_BEFORE_PROXY_S = 1.0
_PROXY = "proxy"


class Dialer:
    """`environ` has the proxy variables. Servers use none between each other. If it
    `is_patient`, a proxy doesn't shorten the wait for a look-up."""

    def __init__(
        self,
        environ: Mapping[str, str] | None = None,
        names: Names = NAMES,
        is_patient: bool = False,
    ) -> None:
        self._is_patient = is_patient
        self._environ, self.names = environ, names
        #: By host and port: when each way has last failed, in seconds of the event loop.
        self._failures: dict[tuple[str, int], dict[str, float]] = {}

    async def prepare(self, host: str, port: int, *, encrypted: bool = True) -> Call:
        """Raises ServerUnreachable, and UsageError if another machine would be reached without
        encryption."""
        call = Call(host, port, self._failures.setdefault((host, port), {}))
        if encrypted and self._environ and not is_local_host(host):
            await call.add_proxy(self._environ, self.names)
        try:
            patience_s = LOOK_UP_BEFORE_PROXY_S if call.proxy and not self._is_patient else FIRST_S
            call.numbers = await self.names.addresses(host, patience_s)
        except CannotResolve as error:
            call.problems.insert(0, str(error))
            if not call.proxy:
                raise CannotResolve("; ".join(call.problems)) from error
        if not encrypted:
            require_loopback(host, call.numbers)
        return call

    async def open_socket(self, host: str, port: int, timeout_s: float) -> socket.socket:
        """Returns a non-blocking socket, on which the caller must use TLS. Raises
        ServerUnreachable."""
        call = await self.prepare(host, port)
        try:
            async with asyncio.timeout(timeout_s):
                return await call.open_socket()
        except OSError as error:
            is_late = isinstance(error, TimeoutError)
            why = call.late(timeout_s) if is_late else describe(error)
            raise ServerUnreachable(call.fail(why)) from error


class Call:
    """One try to reach a server. The caller sets the deadline."""

    def __init__(self, host: str, port: int, failures: dict[str, float]) -> None:
        self._host, self.port, self._failures = host, port, failures
        #: The server, as errors name it.
        self.target = address(host, port)
        self.numbers: Sequence[str] = ()
        #: The description of the proxy that may be used, or "".
        self.proxy = ""
        self._tunnel: Callable[[], Awaitable[socket.socket]] | None = None
        #: Bytes that are sent first, before TLS.
        self.preamble = b""
        #: The server that passes the connection on, or "".
        self.passed_on_by = ""
        self.on_failed: Callable[[], None] = lambda: None
        #: Why ways have failed.
        self.problems: list[str] = []
        #: The way that has connected, or "".
        self._way = ""

    @property
    def route(self) -> str:
        """What the connection goes through; "" if it is direct."""
        proxy = self.proxy if self._way == _PROXY else ""
        return " and ".join(filter(None, (proxy, self.passed_on_by)))

    @property
    def is_connected(self) -> bool:
        return bool(self._way)

    async def add_proxy(self, environ: Mapping[str, str], names: Names) -> None:
        """Adds the proxy that the variables name. A wrong one doesn't stop the other ways."""
        from grampus.system.http_proxy import MAX_ANSWER_BYTES, HttpProxy, ProxyError, proxy_url

        if not (url := proxy_url("https", self._host, self.port, environ)):
            return
        try:
            proxy = HttpProxy(url)
            to_proxy = Call(proxy.host, proxy.port, {})
            to_proxy.numbers = await names.addresses(proxy.host, LOOK_UP_BEFORE_PROXY_S)
        except (ProxyError, CannotResolve) as error:
            self.problems.append(f"the proxy can't be used: {error}")
            return

        async def tunnel() -> socket.socket:
            loop, answer = asyncio.get_running_loop(), bytearray()
            try:
                sock = await to_proxy.open_socket()
            except OSError as error:
                raise ProxyError(f"{proxy} can't be reached: {describe(error)}") from error
            try:
                await loop.sock_sendall(sock, proxy.request(self._host, self.port))
                while not proxy.is_open(answer, await loop.sock_recv(sock, MAX_ANSWER_BYTES)):
                    pass
            except BaseException:
                sock.close()
                raise
            return sock

        self.proxy, self._tunnel = str(proxy), tunnel

    async def open(self, factory: Callable[[], P], tls: ssl.SSLContext | None = None) -> P:
        """Connects a protocol. Raises OSError."""
        loop = asyncio.get_running_loop()
        if tls is not None:
            _, protocol = await loop.create_connection(
                factory, sock=await self.open_socket(), ssl=tls, server_hostname="",
                ssl_shutdown_timeout=LINGER_S,
            )  # fmt: skip
        elif len(self.numbers) == 1 and not (self.proxy or self.preamble):
            _, protocol = await loop.create_connection(factory, self.numbers[0], self.port)
            self._way = self.numbers[0]
        else:
            _, protocol = await loop.create_connection(factory, sock=await self.open_socket())
        return protocol

    async def open_socket(self) -> socket.socket:
        """Raises OSError."""
        loop = asyncio.get_running_loop()
        ways, long_ago = [*self.numbers, *([_PROXY] if self.proxy else [])], loop.time() - DEMOTED_S
        ways.sort(key=lambda way: max(self._failures.get(way, long_ago), long_ago))
        if len(ways) == 1:
            self._way, sock = ways[0], await self._connect(ways[0])
        else:
            self._way, sock = await self._race(ways)
        self.problems.clear()
        self._failures.update(dict.fromkeys(ways[: ways.index(self._way)], loop.time()))
        try:
            if self.preamble:
                await loop.sock_sendall(sock, self.preamble)
        except BaseException:
            sock.close()
            raise
        return sock

    async def _race(self, ways: list[str]) -> tuple[str, socket.socket]:
        opened: list[tuple[str, socket.socket]] = []
        wait = partial(asyncio.wait, return_when=asyncio.FIRST_COMPLETED)

        async def attempt(way: str) -> None:
            try:
                opened.append((way, await self._connect(way)))
            except (OSError, UnicodeError) as error:
                why = describe(error)
                self.problems.append(why if way == _PROXY else f"{why} at {way}")

        try:
            async with asyncio.TaskGroup() as group:
                waiting, running = list(ways), set[asyncio.Task[None]]()
                while (waiting or running) and not opened:
                    if waiting:
                        running.add(group.create_task(attempt(waiting.pop(0))))
                    # All of them have to begin within the shortest timeout.
                    head_start = min(HEAD_START_S, 1 / len(ways)) if waiting else None
                    _, running = await wait(running, timeout=head_start)
                for task in running:
                    task.cancel()
            if not opened:
                raise OSError(self.problems.pop())
            return opened.pop(0)
        finally:
            for _, sock in opened:
                sock.close()

    async def _connect(self, way: str) -> socket.socket:
        if way == _PROXY and self._tunnel is not None:
            return await self._tunnel()
        sock = socket.socket(socket.AF_INET6 if ":" in way else socket.AF_INET)
        try:
            sock.setblocking(False)
            with suppress(OSError):
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await asyncio.get_running_loop().sock_connect(sock, (way, self.port))
        except BaseException:
            sock.close()
            raise
        return sock

    def late(self, timeout_s: float, step: str = "") -> str:
        """Says what has timed out. `step` is what the caller did once it was connected."""
        if not self._way:
            step = "while connecting"
            if list(self.numbers) != [self._host] or self.proxy:
                step += f" to {' or '.join(filter(None, (*self.numbers, self.proxy)))}"
        return f"no response within {timeout_s:g} s {step}".rstrip()

    def fail(self, why: str) -> str:
        """Records that the server wasn't reached, and returns the text for the error."""
        if self._way:
            self._failures[self._way] = asyncio.get_running_loop().time()
        self.on_failed()
        through = f" through {self.route}" if self.route else ""
        return f"no server responds at {self.target}{through}: {'; '.join([*self.problems, why])}"


def describe(error: Exception) -> str:
    return os.strerror(error.errno) if isinstance(error, OSError) and error.errno else str(error)


#: The dialer without proxies.
DIRECT = Dialer()
#: The dialer of a node that joins, which may have only one try.
OUTBOUND = Dialer(os.environ, is_patient=True)
