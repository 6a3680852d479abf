"""Determines whether the process that listens on a port belongs to an attempt.

Another process may have taken the port before the attempt has opened it, or after it has closed it.
It would get the requests of others, and its answers would make the endpoint look healthy.

`listening_sockets` finds the socket, and `/proc/PID/fd` shows which process has it open. That takes
a ms or more, so the path in `/proc` is remembered: as long as the same process has the same socket
open, no other process can listen there.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from ipaddress import IPv6Address, ip_address

from grampus.worker.endpoints.listening_sockets import listening_sockets
from grampus.worker.process.process_tree import descendants

#: Listeners at these addresses receive connections to 127.0.0.1. Those of IPv6 count only if there
#: is none of IPv4.
_IPV4 = {socket.inet_aton(text) for text in ("127.0.0.1", "0.0.0.0")}
_IPV6 = {socket.inet_pton(socket.AF_INET6, text) for text in ("::ffff:127.0.0.1", "::")}


class Listener:
    """The socket at which one endpoint was found to listen."""

    def __init__(self, shim: int) -> None:
        """`shim` is the process above all processes of the attempt; 0 if unknown."""
        self._shim = shim
        #: Path in `/proc` of the link to the socket, and the target of this link.
        self._found: tuple[str, str] | None = None
        #: What the program has warned of in its last healthy response, or "".
        self.warning = ""
        #: Whether its port is open at an address other than loopback, as `search` has found.
        self.is_exposed = False

    @property
    def is_known(self) -> bool:
        """Whether the attempt still has the socket open that `search` has found. It takes one
        system call."""
        return self._found is not None and _read_link(self._found[0]) == self._found[1]

    def search(self, port: int) -> bool:
        """Returns False if only processes outside of the attempt listen on the port. Returns True
        if that cannot be determined, for example because the process belongs to another user."""
        self._found, self.is_exposed = None, False
        sockets = {each.name: each.address for each in listening_sockets() if each.port == port}
        if not sockets or not self._shim:
            return True
        receivers = _receivers(sockets)
        own, is_hidden = set[str](), False
        for path, link in self._open_files():
            if link in receivers and self._found is None:
                self._found = path, link
            if link in sockets:
                own.add(link)
                if len(own) == len(sockets):
                    break
            is_hidden |= not link
        if is_hidden and self._found is None:
            own |= receivers
        self.is_exposed = not all(_is_loopback(sockets[link]) for link in own)
        return self._found is not None or is_hidden or not receivers

    def find_ports(self) -> list[int]:
        """Returns all ports on which the attempt listens. It may have ignored its PORT."""
        ports = {each.name: each.port for each in listening_sockets()}
        return sorted({ports[link] for _, link in self._open_files() if link in ports})

    def _open_files(self) -> Iterator[tuple[str, str]]:
        """Yields the open files of the attempt as paths in `/proc`, each with the target of this
        link. For a process whose files may not be read, yields one path with ""."""
        for pid in descendants(self._shim) if self._shim else ():
            folder = f"/proc/{pid}/fd"
            try:
                names = os.listdir(folder)
            except PermissionError:
                yield folder, ""
                continue
            except OSError:
                continue  # It has ended.
            for name in names:
                path = f"{folder}/{name}"
                yield path, _read_link(path) or "closed"


def _receivers(sockets: dict[str, bytes]) -> set[str]:
    """Returns those of one port's sockets, given with their addresses, that receive connections to
    127.0.0.1."""
    found = {name for name, address in sockets.items() if address in _IPV4}
    return found or {name for name, address in sockets.items() if address in _IPV6}


def _is_loopback(packed: bytes) -> bool:
    address = ip_address(packed)
    mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return (mapped or address).is_loopback


def _read_link(path: str) -> str:
    try:
        return os.readlink(path)
    except OSError:
        return ""
