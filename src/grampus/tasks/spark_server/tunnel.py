"""Carries connections to a Spark service from other workers.

Gateways don't speak gRPC, but they copy any bytes after an upgrade to `websocket`. So a client asks
for that upgrade with its attempt's credential, and gets Spark's token in the response. The
service's port also takes gRPC itself, from its own machine. Spark checks the token in both cases.
"""

from __future__ import annotations

import asyncio
import hmac
import ssl
from contextlib import closing, suppress
from email.message import Message
from email.parser import BytesHeaderParser
from urllib.parse import urlsplit

from grampus.domain.access.roles import Role
from grampus.errors import Refused
from grampus.http_client.address import Address
from grampus.system.dead_peers import NODE_SILENCE_S, watch_stream
from grampus.tasks.spark_server.launch import LOOPBACK

Stream = tuple[asyncio.StreamReader, asyncio.StreamWriter]

_TIMEOUT_S = 10
_CHUNK = 1 << 18
_END_OF_HEAD = b"\r\n\r\n"
_UPGRADE = "Connection: Upgrade\r\nUpgrade: websocket\r\n"
_BROKEN = (OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError)


async def open_entrance(port: int, spark_port: int, secret: str, token: str) -> asyncio.Server:
    """Listens on the service's port. `secret` is what the gateway adds to its requests."""

    async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(*_BROKEN):
            head = await asyncio.wait_for(reader.readuntil(_END_OF_HEAD), _TIMEOUT_S)
            is_grpc = head.startswith(b"PRI * HTTP/2")
            if not is_grpc and (why := _refusal(_headers(head), secret)):
                fields = f"Connection: close\r\nContent-Length: {len(why)}\r\n"
                writer.write(f"HTTP/1.1 403 Forbidden\r\n{fields}\r\n{why}".encode())
                return
            spark = await asyncio.open_connection(LOOPBACK, spark_port)
            if is_grpc:
                spark[1].write(head)
            else:
                fields = f"{_UPGRADE}Spark-Token: {token}\r\n"
                writer.write(f"HTTP/1.1 101 Switching Protocols\r\n{fields}\r\n".encode())
            await join((reader, writer), spark)

    return await asyncio.start_server(accept, LOOPBACK, port)


def _refusal(headers: Message, secret: str) -> str:
    given = str(headers.get("Grampus-Secret", "")).encode(errors="replace")
    if not secret or not hmac.compare_digest(given, secret.encode()):
        return "This port is only for Spark's clients and the gateway."
    # Spark runs any code. The gateway names no role while the cluster has no users.
    if headers.get("Grampus-Role", Role.AUTHOR) not in (Role.AUTHOR, Role.ADMIN):
        return "You need the author role on this service."
    return "" if "Upgrade" in headers else "Spark has no page. Use it from a notebook or a task."


async def dial(service: Address) -> tuple[Stream, str]:
    """Returns a connection to Spark, and Spark's token. Raises Refused if the caller may not use
    it, and OSError if it may be reachable later."""
    url = urlsplit(service.url)
    tls = ssl.create_default_context(cafile=service.ca) if url.scheme == "https" else None
    opening = asyncio.open_connection(url.hostname, url.port or (443 if tls else 80), ssl=tls)
    reader, writer = await asyncio.wait_for(opening, _TIMEOUT_S)
    fields = f"Host: {url.netloc}\r\nAuthorization: Bearer {service.token}\r\n{_UPGRADE}"
    writer.write(f"GET {url.path} HTTP/1.1\r\n{fields}\r\n".encode())
    head = b""
    with suppress(*_BROKEN):
        head = await asyncio.wait_for(reader.readuntil(_END_OF_HEAD), _TIMEOUT_S)
    status = head.partition(b" ")[2][:3].decode("latin-1")
    if status == "101":
        watch_stream(writer, NODE_SILENCE_S)
        return (reader, writer), _headers(head).get("Spark-Token", "")
    writer.close()
    if status == "403":
        raise Refused(
            "you need the author role to use the Spark service. An admin can grant it: grampus"
            " user grant NAME --role author --for spark. In a workflow, add `spark: spark` to the"
            " task instead"
        )
    if status == "502":
        raise OSError(
            "the service doesn't accept other workers. If an earlier release started it, upgrade"
            " its worker and run `grampus service restart spark`"
        )
    raise OSError(f"its gateway returned {status or 'nothing'}. See `grampus service show spark`")


async def join(one: Stream, other: Stream) -> None:
    """Copies bytes in both directions until either connection ends."""

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError):
            while data := await reader.read(_CHUNK):
                writer.write(data)
                await writer.drain()

    await asyncio.gather(copy(one[0], other[1]), copy(other[0], one[1]))


def _headers(head: bytes) -> Message:
    return BytesHeaderParser().parsebytes(head.partition(b"\r\n")[2])
