"""Makes one health check: connects to the port of an endpoint, and sends a GET request if the
endpoint declares a path for it.

The request has the secret of the attempt, so it is sent only to a process of that attempt.
"""

from __future__ import annotations

import asyncio
import errno
import re
import socket
from contextlib import suppress

from grampus.domain.service import describe_status
from grampus.worker.core.journal_state import EndpointRecord
from grampus.worker.endpoints.listeners import Listener

LOOPBACK = "127.0.0.1"
#: How long one check may take.
CHECK_TIMEOUT_S = 5.0
#: How much of the answer is read after its first line, and for how long. It is not needed, but many
#: servers log an error when they cannot write it.
_MAX_REST_BYTES, _REST_TIMEOUT_S = 1 << 18, 0.25
_MAX_LINE_BYTES = 4096
#: How much is shown of the reason that a program gives, in characters.
_MAX_REASON = 200
_WARNING = re.compile(rb"\r\ngrampus-warning:([^\r]*)", re.IGNORECASE)
#: How many other ports of a program are named.
_MAX_PORTS = 3
#: Errors that are not those of the endpoint: no descriptor, memory or local port is left.
_OWN_ERRORS = (errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS, errno.EADDRNOTAVAIL)


class ForeignListener(Exception):
    """A process that does not belong to the endpoint listens on its port."""


class CannotCheck(Exception):
    """This process lacks a resource for the check, so the health of the endpoint stays unknown."""


async def probe(endpoint: EndpointRecord, listener: Listener, *, explain: bool = True) -> str:
    """Returns why the endpoint does not answer, or "". With `explain` it also finds out whether the
    program listens on other ports, which takes some ms. Raises ForeignListener and CannotCheck."""
    if not endpoint.listens:
        return ""
    try:
        with socket.socket() as sock:
            sock.setblocking(False)
            return await _ask(sock, endpoint, listener, explain)
    except (OSError, RuntimeError) as error:  # RuntimeError: no thread can be started.
        if isinstance(error, RuntimeError) or error.errno in _OWN_ERRORS:
            raise CannotCheck(str(error)) from error
        return f"its port {endpoint.port} does not respond: {error.strerror or error}"


async def _ask(
    sock: socket.socket, endpoint: EndpointRecord, listener: Listener, explain: bool
) -> str:
    port = endpoint.port
    try:
        async with asyncio.timeout(CHECK_TIMEOUT_S):
            await asyncio.get_running_loop().sock_connect(sock, (LOOPBACK, port))
            if not listener.is_known and not await asyncio.to_thread(listener.search, port):
                text = f"a process that does not belong to it listens on its port {port}"
                raise ForeignListener(text)
            return "" if endpoint.http is None else await _get(sock, endpoint, listener)
    except ConnectionRefusedError:
        await asyncio.to_thread(listener.search, port)  # It may listen at another address.
        others = await asyncio.to_thread(listener.find_ports) if explain else []
        if port in others:
            return f"its port is on another address, such as ::1. Make it listen on {LOOPBACK}"
        text = f"nothing listens at {LOOPBACK}:{port}, the port in PORT"
        return f"{text}; the program listens on {_listed(others)}" if others else text
    except TimeoutError:
        what = f"at its port {port}" if endpoint.http is None else f"to GET {endpoint.http}"
        return f"no response {what} within {CHECK_TIMEOUT_S:g} s"


def _listed(ports: list[int]) -> str:
    shown = ", ".join(map(str, ports[:_MAX_PORTS]))
    return f"port{'s' if len(ports) > 1 else ''} {shown}{', …' if ports[_MAX_PORTS:] else ''}"


async def _get(sock: socket.socket, endpoint: EndpointRecord, listener: Listener) -> str:
    """Sends the request, and returns why the answer is not healthy, or ""."""
    loop = asyncio.get_running_loop()
    head = (
        f"GET {endpoint.http} HTTP/1.1\r\nHost: {LOOPBACK}:{endpoint.port}\r\n"
        f"User-Agent: grampus\r\nAccept: */*\r\nGrampus-Secret: {endpoint.secret}\r\n"
        "Connection: close\r\n\r\n"
    )
    await loop.sock_sendall(sock, head.encode())
    answer = b""
    while b"\n" not in answer and len(answer) < _MAX_LINE_BYTES:
        data = await loop.sock_recv(sock, _MAX_LINE_BYTES)
        if not data:
            break
        answer += data
    rest = bytearray()
    with suppress(TimeoutError, OSError):
        async with asyncio.timeout(_REST_TIMEOUT_S):
            await _read_rest(sock, rest)
    version, _, status = answer.partition(b"\n")[0].partition(b" ")
    code = status[:3]
    if not version.startswith(b"HTTP/") or not code.isdigit():
        return f"its response to GET {endpoint.http} is not HTTP"
    if int(code) < 400:
        listener.warning = _warning(answer + rest)
        return ""
    text = describe_status(f"GET {endpoint.http}", int(code))
    return f"{text}: {reason}" if (reason := _reason(answer + rest)) else text


async def _read_rest(sock: socket.socket, first: bytearray) -> None:
    """Reads up to a limit. The beginning is added to `first`."""
    size = 0
    while size < _MAX_REST_BYTES:
        data = await asyncio.get_running_loop().sock_recv(sock, 1 << 14)
        if not data:
            return
        if len(first) < _MAX_LINE_BYTES:
            first += data
        size += len(data)


def _warning(answer: bytes) -> str:
    """Returns the value of the header `Grampus-Warning`, or ""."""
    found = _WARNING.search(answer.partition(b"\r\n\r\n")[0])
    text = found[1].decode(errors="replace") if found else ""
    return "".join(filter(str.isprintable, text)).strip()


def _reason(answer: bytes) -> str:
    """Returns the first line of an answer in plain text, or ""."""
    head, _, body = answer.partition(b"\r\n\r\n")
    headers = head.lower()
    if b"\r\ncontent-type: text/plain" not in headers or b"\r\ntransfer-encoding:" in headers:
        return ""
    line = body.lstrip().partition(b"\n")[0].decode(errors="replace")
    return "".join(filter(str.isprintable, line[:_MAX_REASON])).strip()
