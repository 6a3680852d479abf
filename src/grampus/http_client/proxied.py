"""Connects where HTTPS_PROXY is set: directly if that works, and otherwise through the proxy.

Only HTTPS goes through a proxy, inside a tunnel, so the proxy never sees a token.
"""

from __future__ import annotations

import socket
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from queue import Empty, SimpleQueue

from grampus.system.http_proxy import MAX_ANSWER_BYTES, HttpProxy, ProxyError

#: Seconds after which the other way begins too, unless the first has connected or failed.
HEAD_START_S = 0.3
#: Whether this process has last reached a server through the proxy.
_needs_proxy: dict[tuple[str, int], bool] = {}


def connect(
    server: tuple[str, int], proxy_url: str, trust: ssl.SSLContext | None, timeout_s: float
) -> socket.socket:
    """Returns the first connection whose handshake succeeds. Without `trust`, the handshake is left
    to the caller. Raises the direct way's OSError, with a note on why the proxy has failed."""
    race = _Race(
        partial(trust.wrap_socket, server_hostname=server[0]) if trust else socket.socket.dup
    )
    ways = [
        (False, partial(socket.create_connection, server, timeout_s)),
        (True, partial(_open_tunnel, server, proxy_url, timeout_s)),
    ]
    if _needs_proxy.get(server):
        ways.reverse()
    errors: dict[bool, Exception] = {}
    # As without a proxy, a slow look-up doesn't count. Every other step has its own timeout.
    try:
        while len(errors) < 2:
            if ways:
                threading.Thread(target=race.run, args=ways.pop(0), daemon=True).start()
            with suppress(Empty):
                is_proxied, result = race.results.get(timeout=HEAD_START_S)
                if isinstance(result, socket.socket):
                    _needs_proxy[server] = is_proxied
                    return result
                errors[is_proxied] = result
                if not is_proxied and _is_down(server, result):
                    raise result
    finally:
        race.end()
    for error in errors.values():
        if isinstance(error, ssl.SSLError):
            raise error  # A server has answered, and the advice depends on this error.
    errors[False].add_note(str(errors[True]))
    raise errors[False]


def _is_down(server: tuple[str, int], error: Exception) -> bool:
    """Returns True, once, if a server that was reached directly refuses. A failover then doesn't
    wait for the proxy."""
    if isinstance(error, ConnectionRefusedError) and _needs_proxy.get(server) is False:
        _needs_proxy.pop(server, None)
        return True
    return False


class _Race:
    def __init__(self, shake_hands: Callable[[socket.socket], socket.socket]) -> None:
        self._shake_hands = shake_hands
        self.results: SimpleQueue[tuple[bool, socket.socket | Exception]] = SimpleQueue()
        self._is_over = False

    def run(self, is_proxied: bool, open_socket: Callable[[], socket.socket]) -> None:
        try:
            with open_socket() as sock:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self.results.put((is_proxied, self._shake_hands(sock)))
        except Exception as error:
            self.results.put((is_proxied, error))
        if self._is_over:
            self.end()

    def end(self) -> None:
        """Closes the connections that nobody has taken."""
        self._is_over = True
        with suppress(Empty):
            while True:
                _, result = self.results.get_nowait()
                if isinstance(result, socket.socket):
                    result.close()


def _open_tunnel(server: tuple[str, int], proxy_url: str, timeout_s: float) -> socket.socket:
    proxy, answer = HttpProxy(proxy_url), bytearray()
    try:
        with socket.create_connection((proxy.host, proxy.port), timeout_s) as sock:
            deadline = time.monotonic() + timeout_s
            sock.sendall(proxy.request(*server))
            while not proxy.is_open(answer, sock.recv(MAX_ANSWER_BYTES)):
                if time.monotonic() > deadline:
                    raise TimeoutError("timed out")
            return sock.dup()
    except ProxyError:
        raise
    except OSError as error:
        raise ProxyError(f"{proxy} opens no tunnel: {error}") from error
