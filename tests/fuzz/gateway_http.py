"""The gateway's fast paths read HTTP as its parser does, and a service sees the same requests."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import patch

import httptools

from grampus.gateway.connections import client_connection
from grampus.gateway.core.answer_head import make_answer_head, read_plain_answer
from grampus.gateway.core.mount import Mount
from grampus.gateway.core.request import BadRequest, SameHeaders
from grampus.gateway.core.request_target import find_place

#: Divides the input into the pieces in which it arrives.
CUT = b"\xfe"
WORDS = (
    CUT, b"\r\n", b"Content-Length: ", b"Transfer-Encoding: chunked\r\n", b"Upgrade: websocket\r\n",
    b"Connection: ", b"close", b"HTTP/1.0", b"Expect: 100-continue\r\n", b"0\r\n\r\n", b"CONNECT ",
    b"Grampus-Deadline: ", b"Cookie: grampus-a=b", b"Refresh: 0; url=", b"Link: <", b"HEAD ",
)  # fmt: skip
_POST = b"POST /v2/models/m/infer HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\nA: b\r\n\r\nhi"
_GET = b"GET /services/s/?q HTTP/1.1\r\nHost: a\r\nCookie: a=b; grampus-x=c\r\n\r\n"


def seeds():
    yield CUT.join([_POST, _POST, _POST[:-1], b"i" + _GET])
    yield CUT.join([_POST + b"DELETE ", _POST])
    yield CUT.join([_GET, _GET, _GET.replace(b"?q", b"x")])
    yield _POST.replace(b"A: b", b"Connection: Upgrade\r\nUpgrade: h2c") + _GET
    chunks = b"Transfer-Encoding: chunked\r\n\r\n1;x\r\na\r\n0\r\n\r\n"
    yield b"PUT http://a/ HTTP/1.1\r\nHost: a\r\n" + chunks
    yield b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: keep-alive\r\nA: b\r\n\r\nhi"
    yield b"HTTP/1.1 302 Found\r\nLocation: http://a/x\r\nSet-Cookie: a=b; Path=/\r\n\r\n"


class Ignoring:
    """Stands in for the transport and the gateway."""

    second, date = 1.0, b"today"

    def __getattr__(self, name):
        return lambda *_: None


class Connection(client_connection.ClientConnection):
    def _refuse(self, error):
        # The parser turns any exception of a callback into a refusal.
        if not isinstance(error, BadRequest | httptools.HttpParserError):
            raise error
        super()._refuse(error)


class Messages:
    """What httptools reads in the bytes that the gateway passes on."""

    def __init__(self, parser, data):
        self.headers, self.body, self.complete = [], b"", 0
        self.parser = parser(self)
        try:
            self.parser.feed_data(data)
        except httptools.HttpParserUpgrade:
            pass

    def on_header(self, name, value):
        self.headers.append((name, value))

    def on_body(self, data):
        self.body += data

    def on_message_complete(self):
        self.complete += 1


def requests_in(pieces):
    """Returns the complete requests. Each is answered before the next piece arrives."""
    complete, unanswered = [], []

    class Exchange(Ignoring):
        has_begun, connection = False, None

        def __init__(self, client, host, request, on_answered):
            self.request, self.body, self.on_answered = request, b"", on_answered
            self.closes_client = not request.headers.keeps_alive
            if not request.has_body:
                self.finish()

        def on_body(self, data):
            self.body += data

        def on_body_end(self):
            if self.request.has_body:
                self.finish()

        def finish(self):
            request, headers = self.request, self.request.headers
            find_place(request.target)
            head = headers.for_service + headers.framing
            complete.append((request.method, request.target, head, request.length, self.body))
            unanswered.append(self)

    with patch.object(client_connection, "Exchange", Exchange):
        connection = Connection(Ignoring())
        connection.connection_made(Ignoring())
        for piece in filter(None, pieces):
            connection.data_received(piece)
            while unanswered:
                exchange = unanswered.pop(0)
                exchange.on_answered(exchange)
    return complete


def check_requests(data):
    found = requests_in(data.split(CUT))
    with patch.object(SameHeaders, "of", lambda *_: None):
        assert requests_in(data.split(CUT)) == found
    for _, _, head, length, body in found:
        sent = body
        if head.endswith(b"\r\nTransfer-Encoding: chunked\r\n\r\n"):
            sent = (b"%x\r\n%b\r\n" % (len(body), body) if body else b"") + b"0\r\n\r\n"
        if length is not None:
            head = b"Content-Length: %d\r\n%b" % (length, head)
        seen = Messages(httptools.HttpRequestParser, b"POST / HTTP/1.1\r\n" + head + sent)
        assert (seen.complete, seen.body) == (1, body)


def check_answer(data):
    try:
        answer = Messages(httptools.HttpResponseParser, data)
    except httptools.HttpParserError:
        assert not read_plain_answer(data)
        return
    assert not read_plain_answer(data) or answer.complete == 1
    view = SimpleNamespace(strip_path=True, port=80)
    headers = Mount(b"/services/s", "http", ("a",)).adapt(answer.headers, view)
    try:
        make_answer_head(200, b"OK", headers, has_body=True, is_old=False, closes=False)
    except ValueError:
        pass  # The client gets 502.


def check(data):
    (check_answer if data.startswith(b"HTTP/") else check_requests)(data)
