"""A name server for the machines of a `Lan`."""

import socket
import socketserver
import struct
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

HEADER_BYTES, TYPE_A, FOUND, NO_SUCH_NAME = 12, b"\0\1", 0x8580, 0x8583


def answer(query: bytes, addresses: Mapping[str, str]) -> bytes:
    labels, at = [], HEADER_BYTES
    while size := query[at]:
        labels.append(query[at + 1 : at + 1 + size].decode())
        at += 1 + size
    address, record = addresses.get(".".join(labels)), b""
    if address and query[at + 1 : at + 3] == TYPE_A:
        record = struct.pack("!HHHIH", 0xC000 | HEADER_BYTES, 1, 1, 0, 4) + socket.inet_aton(
            address
        )
    header = struct.pack("!5H", FOUND if address else NO_SUCH_NAME, 1, bool(record), 0, 0)
    return query[:2] + header + query[HEADER_BYTES : at + 5] + record


@contextmanager
def name_server(host: str, addresses: Mapping[str, str]) -> Iterator[threading.Event]:
    """While the event is set, it answers nothing."""
    is_dead = threading.Event()

    def handle(request, client, server) -> None:
        query, sock = request
        if not is_dead.is_set():
            sock.sendto(answer(query, addresses), client)

    with socketserver.UDPServer((host, 53), handle) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield is_dead
        finally:
            server.shutdown()
