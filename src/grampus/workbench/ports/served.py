"""Tells a page whether a program of this interpreter serves an address. `links.js` asks."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress

import psutil

from grampus.workbench.gateway_handlers import JsonHandler


class ServedAddress(JsonHandler):
    async def get(self, port: str) -> None:
        host = self.get_query_argument("host", "")
        self.answer(await asyncio.to_thread(lambda: _is_here(host) and _listens(int(port))))


def _is_here(host: str) -> bool:
    addresses = (each.address for found in psutil.net_if_addrs().values() for each in found)
    names = "localhost", "0.0.0.0", "::", socket.gethostname().lower()
    return host.strip("[]") in (*names, *addresses)


def _listens(port: int) -> bool:
    # A program that was started in the background has become a child of the shim.
    me = psutil.Process()
    for process in (me.parent() or me).children(recursive=True):
        with suppress(psutil.Error):
            for each in process.net_connections("tcp"):
                if each.status == psutil.CONN_LISTEN and each.laddr.port == port:
                    return True
    return False
