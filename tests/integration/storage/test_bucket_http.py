"""Requests to a store that is scripted byte by byte."""

import asyncio
import socket
import threading
import traceback
from contextlib import asynccontextmanager, closing, suppress
from functools import partial
from itertools import repeat
from types import SimpleNamespace

import pytest

from grampus.storage import bucket_http
from grampus.storage.bucket_http import BucketHttp, RequestFailed
from tests.support.looped import looped

SIGNATURE = "hush"
OK = b"HTTP/1.1 200 OK\r\n"
HELLO = OK + b"content-length: 5\r\n\r\nhello"
CHUNKS = OK + b"transfer-encoding: chunked\r\n\r\n3\r\nhel\r\n2\r\nlo\r\n"
HUGE = {"content-length": str(1 << 30)}


@asynccontextmanager
async def store(*responses, hangs=False):
    """Each connection gets these responses, and is then closed or ignored."""
    handlers, asked, ended, http = [], asyncio.Event(), asyncio.Event(), BucketHttp()

    async def serve(reader, writer):
        handlers.append(asyncio.current_task())
        with closing(writer), suppress(OSError, EOFError):
            for response in responses:
                await reader.readuntil(b"\r\n\r\n")
                writer.write(response)
                asked.set()
            if hangs:
                await ended.wait()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/a?sig={SIGNATURE}"
        get, put = partial(http.send, "GET", url, {}), partial(http.send, "PUT", url, HUGE)
        try:
            yield SimpleNamespace(get=get, put=put, connections=handlers, asked=asked)
        finally:
            await http.close()
            ended.set()
            await asyncio.gather(*handlers)


@pytest.mark.parametrize("response", [HELLO, CHUNKS + b"0\r\n\r\n", OK + b"\r\nhello"])
@looped
async def test_a_body_passes_through_one_buffer_on_a_thread(monkeypatch, response):
    monkeypatch.setattr(bucket_http, "BUFFER_BYTES", 2)
    monkeypatch.setenv("http_proxy", "nonsense://")
    seen = []

    def receive(pieces):
        assert threading.current_thread() is not threading.main_thread()
        seen.extend(map(bytes, pieces))

    async with store(response) as s3:
        await s3.get(receive=receive)
    assert seen == [b"he", b"ll", b"o"]


@pytest.mark.parametrize(
    ("response", "problem"),
    [
        (f"GET /a?sig={SIGNATURE}\r\n".encode(), "the connection failed"),
        (HELLO[:-1], "the connection failed"),
        (CHUNKS, "the connection failed"),
        (OK + b"\r\nhello!", "its response is too long"),
        (b"HTTP/1.1 307 Moved\r\nlocation: /b\r\n\r\n", "it responded with 307"),
        (HELLO.replace(b"200", b"300"), "it responded with 300"),
    ],
)
@looped
async def test_a_bad_response_fails_without_quoting_the_request(monkeypatch, response, problem):
    monkeypatch.setattr(bucket_http, "MAX_ANSWER_BYTES", 5)
    async with store(response) as s3:
        with pytest.raises(RequestFailed, match=problem) as raised:
            await s3.get()
    assert SIGNATURE not in "".join(traceback.format_exception(raised.value))
    assert not raised.value.has_no_route


@pytest.mark.parametrize(("status", "problem"), [(b"503", "with 503"), (b"200", "failed")])
@looped
async def test_a_store_may_respond_before_it_has_the_part(status, problem):
    async with store(HELLO.replace(b"200", status)) as s3:
        with pytest.raises(RequestFailed, match=problem):
            await s3.put(repeat(bytes(1 << 20), 1 << 10))


@looped
async def test_a_connection_is_used_until_it_is_closed_or_old(monkeypatch):
    async with store(HELLO, HELLO) as s3:
        assert (await s3.get()).body == (await s3.get()).body == b"hello"
        await s3.connections[0]
        monkeypatch.setattr(bucket_http, "MAX_IDLE_S", 0)
        assert (await s3.get()).body == (await s3.get()).body == b"hello"
        assert len(s3.connections) == 3


@pytest.mark.parametrize("end", ["cancel", "SILENCE_TIMEOUT_S", "REQUEST_TIMEOUT_S"])
@pytest.mark.parametrize("sends", [False, True])
@looped
async def test_a_stalled_request_ends_and_frees_its_thread(monkeypatch, sends, end):
    with bucket_http.ThreadPoolExecutor(1) as threads:
        monkeypatch.setattr(bucket_http, "_THREADS", threads)
        async with store(HELLO[:-1], hangs=True) as s3:
            request = s3.put(repeat(bytes(1 << 20), 1 << 10)) if sends else s3.get()
            if end == "cancel":
                task = asyncio.create_task(request)
                await s3.asked.wait()
                task.cancel()
            else:
                monkeypatch.setattr(bucket_http, end, 0.05)
                with pytest.raises(RequestFailed, match="didn't respond in time"):
                    await request
            await asyncio.wrap_future(threads.submit(int))


@looped
async def test_the_next_address_is_tried_before_the_route_counts_as_missing(monkeypatch):
    look_up = socket.getaddrinfo
    async with store(HELLO) as s3:
        with socket.socket() as deaf:
            deaf.bind(("127.0.0.1", 0))
            dead = look_up(*deaf.getsockname(), type=socket.SOCK_STREAM)
            monkeypatch.setattr(socket, "getaddrinfo", lambda *asked: dead * 2)
            with pytest.raises(RequestFailed, match="Connection refused") as raised:
                await s3.get()
            assert raised.value.has_no_route
            monkeypatch.setattr(socket, "getaddrinfo", lambda *asked: dead + look_up(*asked))
            assert (await s3.get()).body == b"hello"


@pytest.mark.parametrize(("code", "is_refusal"), [(b"RequestTimeout", False), (b"BadDigest", True)])
@looped
async def test_a_timeout_of_the_store_is_no_refusal(code, is_refusal):
    async with store(b"HTTP/1.1 400 Bad Request\r\n\r\n<Code>%s</Code>" % code) as s3:
        with pytest.raises(RequestFailed, match=f"with 400 {code.decode()}") as raised:
            await s3.get()
    assert raised.value.is_refusal == is_refusal
