"""Finds out who has sent a request, and to which address, also behind trusted proxies.

Any client can send `X-Forwarded-For` and its relatives, so they count only on a connection from a
trusted proxy. This module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import NamedTuple

from grampus.auth.kernel_pages import RELAY_HEADER

_HOST = re.compile(r"(?:\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+)(?::[0-9]{1,5})?\Z")
_WITH_PORT = re.compile(r"\[(.*)\](?::\w+)?\Z|([0-9.]+):\w+\Z")
_DEFAULT_PORT = re.compile(r":(80|443)\Z")
_PARTS = ("for", "proto", "host")
_SCHEMES = {"http": "http", "ws": "http", "https": "https", "wss": "https"}


class Sender(NamedTuple):
    """The client of a request, and the scheme and host that it has asked for."""

    address: str
    scheme: str
    host: str
    #: If the CLI's relay carries the connection: its local port for kernels' pages. Otherwise 0.
    pages_port: int = 0

    def with_relay(self, headers: Sequence[tuple[bytes, bytes]]) -> Sender:
        """Adds what the CLI's relay has said, which is always in the first header."""
        name, value = headers[0] if headers else (b"", b"")
        if name == RELAY_HEADER and value.isdigit() and len(value) <= 5:
            return self._replace(pages_port=int(value))
        return self

    @property
    def relayed_pages_host(self) -> str:
        """The host at which the CLI's relay offers pages, or "". Behind a proxy, strangers share
        connections, so the relay's header counts only for requests to a loopback name."""
        name = self.host.partition(":")[0]
        is_relayed = self.pages_port and name in ("127.0.0.1", "localhost")
        return f"{name}:{self.pages_port}" if is_relayed else ""

    @property
    def is_at_relayed_pages(self) -> bool:
        return bool(self.pages_port) and self.host == self.relayed_pages_host

    @property
    def lines(self) -> bytes:
        """The header lines that tell a service of it."""
        return (
            f"X-Forwarded-For: {self.address}\r\nX-Forwarded-Proto: {self.scheme}\r\n"
            f"X-Forwarded-Host: {self.host}\r\n"
        ).encode("latin-1")


class TrustedProxies:
    def __init__(self, networks: Iterable[str] = ()) -> None:
        """`networks` are IP addresses, or networks such as 10.0.0.0/24."""
        self._networks = [ip_network(each) for each in networks]

    def find_sender(self, peer: Sender, headers: Sequence[tuple[bytes, bytes]]) -> Sender:
        """Returns the sender of a request with these headers. `peer` is the other end of its
        connection. A value that cannot be read is not used."""
        if peer.is_at_relayed_pages:
            # The browser sees no TLS. And even if the relay has a trusted address, any
            # `X-Forwarded-Host` comes from a script that wants to leave this origin.
            return peer._replace(scheme="http")
        if not self._networks or not self._trusts(_read_address(peer.address)):
            return peer
        told = _read_headers(headers)
        client = peer.address
        # Each proxy appends its own peer. What comes before the first untrusted one may be forged.
        for address in map(_read_address, reversed(told["for"])):
            client = client if address is None else str(address)
            if not self._trusts(address):
                break
        scheme = _SCHEMES.get(next(iter(told["proto"]), "").lower(), peer.scheme)
        host = next(iter(told["host"]), "")
        return Sender(client, scheme, host if _HOST.match(host) else peer.host, peer.pages_port)

    def _trusts(self, address: IPv4Address | IPv6Address | None) -> bool:
        return address is not None and any(address in each for each in self._networks)


def bare_host(host: str) -> str:
    """Returns host and port in the form for comparisons: in lower case, without a default port."""
    return _DEFAULT_PORT.sub("", host.lower())


def _read_headers(headers: Sequence[tuple[bytes, bytes]]) -> dict[str, list[str]]:
    """Returns the values of `X-Forwarded-For`, `-Proto` and `-Host`, or those of `Forwarded` (RFC
    7239) if there is none of the three."""
    usual: dict[str, list[str]] = {part: [] for part in _PARTS}
    standard: dict[str, list[str]] = {part: [] for part in _PARTS}
    for name, value in headers:
        lower, text = name.decode("latin-1").lower(), value.decode("latin-1")
        if lower == "forwarded":
            for pair in re.split("[,;]", text):
                part, _, given = pair.strip().partition("=")
                if part.lower() in standard:
                    standard[part.lower()].append(given.strip('"'))
        elif lower.startswith("x-forwarded-") and (part := lower.split("-", 2)[2]) in usual:
            usual[part] += [each.strip() for each in text.split(",")]
    return usual if any(usual.values()) else standard


def _read_address(text: str) -> IPv4Address | IPv6Address | None:
    """Returns the IP address in a text that may also have a port or a zone, or None."""
    if found := _WITH_PORT.match(text):
        text = found[1] or found[2] or ""
    try:
        address = ip_address(text.partition("%")[0])
    except ValueError:
        return None
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address
