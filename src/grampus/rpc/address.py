"""Formats, parses and resolves network addresses, and checks which of them may be used.

Without TLS nothing is encrypted, not even credentials. Therefore only loopback addresses may be
used without TLS; with TLS every address may.
"""

from __future__ import annotations

import asyncio
import ipaddress
import re
import socket
from collections.abc import Sequence
from typing import Any

import psutil

from grampus.domain.scalars.loopback import is_loopback
from grampus.errors import ServerUnreachable, UsageError

#: Host names that a certificate may contain.
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9-]{0,62}(\.[A-Za-z0-9][A-Za-z0-9-]{0,62})*\Z")
#: Maximum number of names and addresses that `names_of` returns.
_MAX_NAMES = 24


class CannotResolve(ServerUnreachable):
    """The name of a host has no address."""


def address(host: str, port: int) -> str:
    """Returns `host:port`, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def host_and_port(text: str) -> tuple[str, int]:
    """Splits an address as `address` returns it. Raises UsageError."""
    host, _, port = text.rpartition(":")
    digits = port.isascii() and port.isdigit() and len(port) < 6
    if not host or not digits or not 0 < int(port) < 65536:
        raise UsageError(f"{text!r:.100} is not an address: use HOST:PORT, such as 127.0.0.1:8470")
    return host.strip("[]"), int(port)


async def resolve(host: str, *, encrypted: bool) -> list[str]:
    """Returns the IP addresses of `host`, IPv4 first.

    Raises UsageError when one is not a loopback address and the connection is not `encrypted`, and
    CannotResolve.
    """
    # A look-up waits for a thread, and a slow disk may keep all of them busy. Servers with numeric
    # addresses reach each other even then.
    numbers = [host] if is_number(host) else await _look_up(host)
    if not encrypted:
        require_loopback(host, numbers)
    return numbers


def require_loopback(host: str, numbers: Sequence[str]) -> None:
    """Raises UsageError if other machines can reach one of the addresses of `host`."""
    for number in numbers:
        if not is_loopback(number):
            raise UsageError(
                f"{host!r} is {number}, which other machines can reach, and without TLS the"
                " traffic between nodes is not encrypted: use 127.0.0.1, or found the cluster with"
                " TLS. A `grampus up` node takes workers only on its own machine. For others, stop"
                " it, and run there: grampus server start --init --data DATA --listen ADDRESS:8470."
                " Then join with a token from: grampus cluster token --role worker"
            )


def is_number(host: str) -> bool:
    try:
        return str(ipaddress.ip_address(host)) == host and "%" not in host
    except ValueError:
        return False


async def _look_up(host: str) -> list[str]:
    loop = asyncio.get_running_loop()
    try:
        found = await loop.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        raise CannotResolve(f"the host {host!r} has no address: {error}") from error
    return addresses_in(found)


def addresses_in(found: Sequence[tuple[Any, ...]]) -> list[str]:
    """Returns the IP addresses in a result of `getaddrinfo`, IPv4 first."""
    return list(dict.fromkeys(str(info[4][0]) for info in sorted(found, key=lambda i: i[0])))


def is_everywhere(host: str) -> bool:
    """Returns True if `host` is the unspecified address, at which a server listens on all
    interfaces.
    """
    try:
        return ipaddress.ip_address(host.strip("[]")).is_unspecified
    except ValueError:
        return False


def names_of(host: str, more: Sequence[str] = ()) -> list[str]:
    """Returns the names and addresses of a server that listens at `host`, for its certificate.
    `more` are those that the user has added."""
    if not is_everywhere(host):
        return [host, *more]
    numbers = [
        info.address.partition("%")[0]
        for infos in psutil.net_if_addrs().values()
        for info in infos
        if info.family in (socket.AF_INET, socket.AF_INET6)
    ]
    names = [name for name in (socket.gethostname(),) if _NAME.match(name)]
    return list(dict.fromkeys([*more, *names, *numbers]))[:_MAX_NAMES]
