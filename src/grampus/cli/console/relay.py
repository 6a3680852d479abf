"""Makes servers with their own certificate authority reachable for a browser of this machine.

A browser does not know the authority of a cluster. So this process listens on loopback, checks the
certificate of a server itself, and passes all bytes on. It adds no credentials: the browser needs a
login as it does at a server.

Rule: each connection goes to the first server that answers, beginning with the last one that did.
A lost machine closes no connections, so this process closes them, and the browser connects again.
"""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from urllib.parse import urlsplit

from grampus.auth.kernel_pages import RELAY_HEADER
from grampus.http_client import proxied
from grampus.http_client.address import Address
from grampus.http_client.connections import find_proxy
from grampus.system.dead_peers import CLIENT_SILENCE_S, watch_stream

HOST = "127.0.0.1"
#: The port is the same each time if it is free, so that open pages and bookmarks keep working.
PORT = 8480
#: The same for the pages that kernels serve, which need an origin of their own.
PAGES_PORT = 8483
#: Maximum number of open connections. A browser opens six per origin, and one per WebSocket.
MAX_CONNECTIONS = 128
#: Timeout for connecting to one server, and for the head of the first request.
CONNECT_TIMEOUT_S = 3.0
HEAD_TIMEOUT_S = 10.0
#: After so many seconds without data, a connection checks that its server is still there.
QUIET_S = 3.0
BLOCK_BYTES = 1 << 16
#: Only requests to these names are passed on. Otherwise a web page could reach the servers through
#: a host name of its own that leads to 127.0.0.1. Browsers use a connection for one name only.
_LOCAL = re.compile(rb"\r\nhost:[ \t]*(127\.0\.0\.1|localhost)(:\d+)?[ \t]*\r\n", re.IGNORECASE)


class Relay:
    def __init__(self, addresses: Sequence[Address]) -> None:
        self._addresses = list(addresses)
        self._contexts = {
            each: ssl.create_default_context(cafile=each.ca)
            for each in addresses
            if each.url.startswith("https:")
        }
        self._open = 0
        #: The header line that tells gateways where the browser reaches pages.
        self._pages_line = b""
        #: When each server last sent something, by the event loop's clock.
        self._heard: dict[Address, float] = {}
        #: The latest check of each server, which its connections share.
        self._checks: dict[Address, asyncio.Task[bool]] = {}

    async def start(self, port: int = PORT) -> asyncio.Server:
        """Listens at `port`, or at any free port if that one is in use."""
        try:
            return await asyncio.start_server(self._serve, HOST, port, limit=BLOCK_BYTES)
        except OSError:
            return await asyncio.start_server(self._serve, HOST, 0, limit=BLOCK_BYTES)

    async def start_pages(self) -> asyncio.Server:
        """Listens at a port at which gateways serve nothing but the pages of kernels."""
        listener = await self.start(PAGES_PORT)
        self._pages_line = b"%b: %d\r\n" % (RELAY_HEADER, port_of(listener))
        return listener

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._open += 1
        try:
            if self._open <= MAX_CONNECTIONS:
                await self._pass_on(reader, writer)
        except (OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
            pass  # The connection has ended, or its first request is not HTTP.
        except asyncio.CancelledError:
            pass  # The command ends. Python 3.11 would print a traceback for each connection.
        finally:
            self._open -= 1
            writer.close()

    async def _pass_on(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async with asyncio.timeout(HEAD_TIMEOUT_S):
            head = await reader.readuntil(b"\r\n\r\n")
        if not _LOCAL.search(head):
            await _answer(writer, "421 Misdirected Request", f"use the address http://{HOST}")
            return
        found = await self._connect()
        if isinstance(found, str):
            # After any other status, Jupyter's clients take their kernel for dead.
            await _answer(writer, "503 Service Unavailable", f"no server responds: {found}")
            return
        address, from_server, to_server = found
        try:
            watch_stream(to_server, CLIENT_SILENCE_S)
            to_server.write(head.replace(b"\r\n", b"\r\n" + self._pages_line, 1))
            async with asyncio.TaskGroup() as group:
                tasks = {
                    group.create_task(_copy(reader, to_server)),
                    group.create_task(_copy(from_server, writer, partial(self._hear, address))),
                }
                if len(self._addresses) > 1:
                    tasks.add(group.create_task(self._until_lost(address)))
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                for task in tasks:
                    task.cancel()
        finally:
            to_server.close()

    def _hear(self, address: Address) -> None:
        self._heard[address] = asyncio.get_running_loop().time()

    async def _until_lost(self, address: Address) -> None:
        loop = asyncio.get_running_loop()
        while True:
            if (left := self._heard[address] + QUIET_S - loop.time()) > 0:
                await asyncio.sleep(left)
                continue
            if address not in self._checks or self._checks[address].done():
                self._checks[address] = loop.create_task(self._is_there(address))
            if not await asyncio.shield(self._checks[address]):
                return

    async def _is_there(self, address: Address) -> bool:
        """A machine accepts or refuses a TCP connection however busy its server is."""
        before = self._heard[address]
        try:
            (await self._dial(address, None))[1].close()
        except OSError as error:
            if not isinstance(error, ConnectionError) and self._heard[address] == before:
                self._addresses.remove(address)
                self._addresses.append(address)
                return False
        self._hear(address)
        return True

    async def _dial(
        self, address: Address, context: ssl.SSLContext | None
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        parts = urlsplit(address.url)
        port = parts.port or (443 if address in self._contexts else 80)
        host = parts.hostname or ""
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            if address not in self._contexts or not (proxy := find_proxy(host, port)):
                return await asyncio.open_connection(host, port, ssl=context)
            sock = await asyncio.to_thread(
                proxied.connect, (host, port), proxy, None, CONNECT_TIMEOUT_S
            )
            name = None if context is None else host
            return await asyncio.open_connection(sock=sock, ssl=context, server_hostname=name)

    async def _connect(self) -> tuple[Address, asyncio.StreamReader, asyncio.StreamWriter] | str:
        """Returns a connection to the first server that answers, or why none does."""
        failures = []
        for address in list(self._addresses):
            try:
                connection = await self._dial(address, self._contexts.get(address))
            except OSError as error:
                why = "no response in time" if isinstance(error, TimeoutError) else str(error)
                why = ", and ".join([why, *getattr(error, "__notes__", ())])
                failures.append(f"{address.url} ({why})")
                continue
            self._addresses.remove(address)
            self._addresses.insert(0, address)
            self._hear(address)
            return address, *connection
        return "; ".join(failures)


def port_of(listener: asyncio.Server) -> int:
    return int(listener.sockets[0].getsockname()[1])


async def _copy(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    on_data: Callable[[], None] = lambda: None,
) -> None:
    """Copies bytes until one side closes its connection."""
    with suppress(OSError):
        while data := await reader.read(BLOCK_BYTES):
            on_data()
            writer.write(data)
            await writer.drain()


async def _answer(writer: asyncio.StreamWriter, status: str, text: str) -> None:
    body = text.encode()
    head = (
        f"HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\n"
        f"Content-Length: {len(body)}\r\nCache-Control: no-store\r\nConnection: close\r\n\r\n"
    )
    writer.write(head.encode() + body)
    await writer.drain()
