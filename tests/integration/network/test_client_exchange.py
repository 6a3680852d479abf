"""Tests single HTTP requests to servers that keep, break and refuse connections."""

from __future__ import annotations

import socket
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from grampus.clock import SystemClock
from grampus.http_client import connections as connections_module
from grampus.http_client.address import Address
from grampus.http_client.connections import (
    ConnectionPool,
    ExchangeFailed,
    NotConnected,
    Response,
    TimedOut,
)
from grampus.rpc.certificates import Authority, certificate_request, create_authority, new_key

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


@contextmanager
def server(
    *connections: list[bytes], on_close=lambda: None
) -> Iterator[tuple[Address, list[bytes]]]:
    """Runs a server that accepts one connection after the other. `connections` has
    the responses for each of them. Yields the address, and the beginning of each request."""
    heard: list[bytes] = []
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve() -> None:
            for answers in connections:
                with listener.accept()[0] as connection:
                    connection.settimeout(10)
                    for answer in answers:
                        heard.append(connection.recv(1 << 16))
                        connection.sendall(answer)
                on_close()

        thread = threading.Thread(target=serve)
        thread.start()
        yield Address(f"http://127.0.0.1:{listener.getsockname()[1]}", None), heard
        thread.join(10)
        assert not thread.is_alive()


def ask(
    connections: ConnectionPool,
    address: Address,
    content: bytes | None = None,
    silence: float = 5.0,
) -> Response:
    method = "GET" if content is None else "PUT"
    body = connections.send(
        address, method, "/a", content, {}, connect_timeout=5.0, read_timeout=silence
    )
    with closing(body):
        return body.read()


def test_a_connection_serves_one_request_after_the_other_until_the_server_closes_it() -> None:
    closed = threading.Event()
    with (
        server([OK, OK], [OK], on_close=closed.set) as (address, heard),
        closing(ConnectionPool()) as connections,
    ):
        assert [ask(connections, address).content for _ in range(2)] == [b"ok"] * 2
        # A request that crosses the close fails here, and the transport repeats it.
        assert closed.wait(10)
        assert ask(connections, address).content == b"ok"
        assert len(heard) == 3


def test_who_refuses_a_request_before_its_end_is_heard() -> None:
    refusal = b"HTTP/1.1 413 Too Large\r\nContent-Length: 3\r\nRetry-After: 7\r\n\r\nbig"
    with server([refusal]) as (address, _), closing(ConnectionPool()) as connections:
        # The body is larger than all buffers, and the server reads only its beginning.
        answer = ask(connections, address, bytes(1 << 25))
        assert (answer.status_code, answer.content) == (413, b"big")
        assert answer.headers.get("retry-after") == "7"


@pytest.mark.parametrize(
    "cut",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n9\r\nabc",
    ],
)
def test_a_body_without_its_end_is_no_body(cut: bytes) -> None:
    with server([cut], [cut]) as (address, _), closing(ConnectionPool()) as connections:
        with pytest.raises(ExchangeFailed):
            ask(connections, address)
        body = connections.send(
            address, "GET", "/", None, {}, connect_timeout=5.0, read_timeout=5.0
        )
        with closing(body):
            pieces = body.iter_bytes()
            assert next(pieces) == b"abc"
            with pytest.raises(ExchangeFailed):
                next(pieces)


def test_an_answer_that_has_begun_is_awaited(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its headers come in two pieces, with a pause that is longer than the time until a silent
    server is asked whether it lives."""
    monkeypatch.setattr(connections_module, "FIRST_QUESTION_S", 0.05)
    asked = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve() -> None:
            with listener.accept()[0] as connection:
                connection.recv(1 << 16)
                asked.wait(10)
                connection.sendall(OK[:20])
                time.sleep(0.5)
                connection.sendall(OK[20:])
                connection.recv(1 << 16)
                connection.sendall(OK)

        thread = threading.Thread(target=serve)
        thread.start()
        address = Address(f"http://127.0.0.1:{listener.getsockname()[1]}", None)
        with closing(ConnectionPool()) as connections:
            body = connections.send(
                address, "GET", "/a", None, {}, connect_timeout=10.0, read_timeout=10.0,
                is_alive=lambda: asked.set() or True,
            )  # fmt: skip
            with closing(body):
                assert body.read().content == b"ok"
            assert ask(connections, address).content == b"ok"
        thread.join(10)
        assert asked.is_set()


def test_a_silent_server_is_asked_whether_it_lives_with_tls_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After the handshake it sends session tickets, which are no answer."""
    monkeypatch.setattr(connections_module, "FIRST_QUESTION_S", 0.05)
    now = SystemClock().now()
    certificate, key = create_authority("test", now)
    own = new_key()
    issued = Authority(certificate, key).issue_for_pages(certificate_request(own), "web", [], now)
    for name, content in (("ca.pem", certificate), ("web.pem", issued), ("web.key", own)):
        (tmp_path / name).write_bytes(content)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "web.pem", tmp_path / "web.key")
    asked = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve() -> None:
            with context.wrap_socket(listener.accept()[0], server_side=True) as connection:
                connection.recv(1 << 16)
                if asked.wait(10):
                    connection.sendall(OK)

        thread = threading.Thread(target=serve)
        thread.start()
        url = f"https://localhost:{listener.getsockname()[1]}"
        with closing(ConnectionPool()) as connections:
            body = connections.send(
                Address(url, None, tmp_path / "ca.pem"), "GET", "/a", None, {},
                connect_timeout=10.0, read_timeout=60.0, is_alive=lambda: asked.set() or True,
            )  # fmt: skip
            with closing(body):
                assert body.read().content == b"ok"
        thread.join(10)
        assert asked.is_set()


def test_silence_and_nobody_there_are_told_apart() -> None:
    with server([b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n"]) as (address, _):
        with (
            closing(ConnectionPool()) as connections,
            socket.create_server(("127.0.0.1", 0)) as mute,
        ):
            with pytest.raises(ExchangeFailed) as cut:
                ask(connections, address)
            assert not isinstance(cut.value, TimedOut | NotConnected)
            silent = Address(f"http://127.0.0.1:{mute.getsockname()[1]}", None)
            with pytest.raises(TimedOut) as waited:
                ask(connections, silent, silence=0.05)
            assert not isinstance(waited.value, NotConnected)
    with closing(ConnectionPool()) as connections, pytest.raises(NotConnected, match="refused"):
        ask(connections, address)
