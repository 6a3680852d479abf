"""Identifies the machine by what a reboot keeps and a clone of its disk doesn't get."""

from __future__ import annotations

import array
import fcntl
import hashlib
import socket
import struct
from contextlib import suppress
from pathlib import Path

from grampus.domain.cluster.site import make_site
from grampus.storage.machine_id import machine_id

_SIOCGIFHWADDR, _SIOCETHTOOL, _ETHTOOL_GPERMADDR = 0x8927, 0x8946, 0x20
_MAX_ADDRESS_BYTES = 32


def site_of(folder: Path) -> str:
    """Returns the site of the worker with this folder."""
    try:
        return make_site(_hardware(), str(folder.stat().st_dev))
    except OSError:
        return ""


def _hardware() -> str:
    marks = [machine_id(), socket.gethostname(), *(each.hex() for each in _network_addresses())]
    with suppress(OSError):  # Only root may read it.
        marks.append(Path("/sys/class/dmi/id/product_uuid").read_text())
    # A server finds the workers on its own machine by this prefix.
    return f"{machine_id()}:{hashlib.sha256(repr(marks).encode()).hexdigest()[:32]}"


def _network_addresses() -> list[bytes]:
    """Returns the built-in addresses of the network cards. A container has no cards, so there it
    returns those of its virtual interfaces."""
    built_in, current = set(), set()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        for _, text in socket.if_nameindex():
            name = text.encode(errors="surrogateescape")
            with suppress(OSError):
                current.add(fcntl.ioctl(sock, _SIOCGIFHWADDR, struct.pack("40s", name))[18:24])
                built_in.add(_built_in_address(sock, name))
    return sorted(filter(any, built_in)) or sorted(filter(any, current))


def _built_in_address(sock: socket.socket, name: bytes) -> bytes:
    header = struct.pack("II", _ETHTOOL_GPERMADDR, _MAX_ADDRESS_BYTES)
    buffer = array.array("B", header + bytes(_MAX_ADDRESS_BYTES))
    fcntl.ioctl(sock, _SIOCETHTOOL, struct.pack("16sP16x", name, buffer.buffer_info()[0]))
    return buffer.tobytes()[len(header) :]
