"""Measures the memory that watchers cost a server if they don't read, over TLS.

They either follow the puts, or each begins at another revision of the history, so that they share
no response. The figure is the highest rise of the server's resident memory, connections included.

    python -m benchmarks.stuck_watchers [--watchers 200]
"""

from __future__ import annotations

import argparse
import re
import socket
import ssl
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

from benchmarks.node import Running, running
from benchmarks.wide_data import HOST
from grampus import Client
from grampus.config import load_config

PUTS, VALUE_BYTES, SETTLE_S = 40, 60_000, 5
#: What a watch adds to its query. A stale one takes the way through FastAPI.
WAYS = {"following": "", "following, stale": "&stale=true", "catching up": "&from={}"}


def _peak_mib(node: Running) -> float:
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) / 1024


def _put_all(node: Running) -> list[int]:
    config = load_config({"ca": f"{node.data}/tls/ca.pem"})
    url = f"https://127.0.0.1:{urlsplit(node.url).port}"
    with Client(url, token=node.token, config=config) as client:
        return [client.kv.put(f"/stuck/{n}", bytes(VALUE_BYTES)) for n in range(PUTS)]


def _open_watch(node: Running, context: ssl.SSLContext, query: str) -> socket.socket:
    connection = socket.socket()
    # As over a network, where the client's kernel doesn't take megabytes.
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16 * 1024)
    connection.connect(("127.0.0.1", urlsplit(node.url).port))
    connection = context.wrap_socket(connection, server_hostname="localhost")
    connection.sendall(
        f"GET /api/v1/kv?watch=true&prefix=/stuck/{query} HTTP/1.1\r\nHost: localhost\r\n"
        f"Authorization: Bearer {node.token}\r\n\r\n".encode()
    )
    if b" 200 " not in (answer := connection.recv(100)):
        raise SystemExit(f"a watch was refused: {answer!r}")
    return connection


def measure(query: str, watchers: int) -> float:
    with running(slots=1, warm=False, listen=f"{HOST}:0") as node, ExitStack() as stack:
        context = ssl.create_default_context(cafile=node.data / "tls/ca.pem")
        revisions = _put_all(node)
        Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")  # This resets the peak.
        before = _peak_mib(node)
        for number in range(watchers):
            first = revisions[number % (PUTS // 2)]
            stack.enter_context(_open_watch(node, context, query.format(first)))
        _put_all(node)
        time.sleep(SETTLE_S)
        return _peak_mib(node) - before


def main(argv: Sequence[str] = ()) -> None:
    parser = argparse.ArgumentParser(description="Measure the memory of watchers that don't read.")
    parser.add_argument("--watchers", type=int, default=200)
    watchers = parser.parse_args(argv).watchers
    print(f"{watchers} watchers that don't read, {PUTS} values of {VALUE_BYTES // 1000} kB, TLS")
    for way, query in WAYS.items():
        print(f"  {way:17} {measure(query, watchers):6.1f} MiB")


if __name__ == "__main__":
    main(sys.argv[1:])
