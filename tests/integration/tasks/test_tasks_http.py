"""Tests `http` tasks: their requests, redirects and outputs."""

from __future__ import annotations

import base64
import gzip
import json
import socket
import zlib
from collections.abc import Iterator
from typing import Any

import pytest

from grampus.domain.workflow import Http
from grampus.tasks.failure import TaskFailure
from grampus.tasks.kinds import http
from tests.integration.http_site import EVERY_BYTE, Site, ask, remove_proxies, serve


@pytest.fixture(autouse=True)
def _no_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    remove_proxies(monkeypatch)


@pytest.fixture
def site() -> Iterator[Site]:
    with serve() as running:
        yield running


@pytest.fixture
def other() -> Iterator[Site]:
    with serve() as running:
        yield running


# Redirects


@pytest.mark.parametrize("method", ["POST", "PUT", "PATCH", "DELETE"])
@pytest.mark.parametrize("status", [301, 302, 303])
def test_what_writes_is_never_turned_into_a_get(site: Site, method: str, status: int) -> None:
    site.answers["/moved"] = (status, {"Location": "/orders/?token=hidden"}, b"")
    with pytest.raises(TaskFailure) as failure:
        ask(f"{site.url}/moved", method, json={"amount": 5})
    assert [(seen.method, seen.path) for seen in site.seen] == [(method, "/moved")]
    assert f"{site.url}/orders/" in str(failure.value)
    assert f"`expect: [{status}]`" in str(failure.value)
    assert "hidden" not in str(failure.value)
    assert "UnexpectedStatus" in failure.value.names
    assert ask(f"{site.url}/moved", method, expect=(status,))["status"] == status


@pytest.mark.parametrize("method", ["POST", "PUT", "PATCH", "DELETE"])
@pytest.mark.parametrize("status", [307, 308])
def test_a_redirect_that_keeps_the_request_is_followed(
    site: Site, method: str, status: int
) -> None:
    site.answers["/moved"] = (status, {"Location": "orders"}, b"")
    assert ask(f"{site.url}/moved", method, json={"amount": 5})["status"] == 200
    first, second = site.seen
    assert (second.method, second.path, second.body) == (method, "/orders", b'{"amount":5}')
    assert second.headers == first.headers


@pytest.mark.parametrize("method", ["GET", "HEAD"])
@pytest.mark.parametrize("status", [301, 302, 303, 307, 308])
def test_what_reads_is_followed(site: Site, method: str, status: int) -> None:
    site.answers["/a"] = (status, {"Location": "/b"}, b"")
    assert ask(f"{site.url}/a", method, expect=(200, 304))["status"] == 200
    assert [(seen.method, seen.path) for seen in site.seen] == [(method, "/a"), (method, "/b")]


def test_keys_and_cookies_stay_with_the_host_they_are_for(site: Site, other: Site) -> None:
    secret = {"Authorization": "Bearer k", "Cookie": "s=1", "X-Api-Key": "k", "Accept": "text/csv"}
    site.answers["/here"] = (302, {"Location": "/there", "Set-Cookie": "own=2"}, b"")
    site.answers["/there"] = (302, {"Location": f"{other.url}/away"}, b"")
    ask(f"{site.url}/here", headers=secret)
    assert [site.seen[1].header(name) for name in secret] == [[text] for text in secret.values()]
    names = {name.lower() for name, _ in other.seen[0].headers}
    assert "accept" in names
    assert not names & {"authorization", "x-api-key"}
    assert "s=1" not in str(other.seen[0].header("cookie"))
    ask(f"{site.url.replace('//', '//ann:secret@')}/there")
    assert other.seen[1].header("authorization") == []


def test_a_cookie_that_a_redirect_sets_is_sent_on(site: Site) -> None:
    site.answers["/login"] = (302, {"Location": "/data", "Set-Cookie": "session=7"}, b"")
    ask(f"{site.url}/login")
    assert site.seen[1].header("cookie") == ["session=7"]


def test_redirects_have_an_end_and_lead_to_addresses_of_http(site: Site) -> None:
    site.answers["/loop"] = (302, {"Location": "/loop"}, b"")
    with pytest.raises(TaskFailure, match="more than 20 redirects") as failure:
        ask(f"{site.url}/loop")
    assert failure.value.names[0] == "TooManyRedirects"
    assert len(site.seen) == 21
    for location in ("file:///etc/passwd", "ftp://127.0.0.1/x"):
        site.answers["/odd"] = (302, {"Location": location}, b"")
        with pytest.raises(TaskFailure, match="not an HTTP URL"):
            ask(f"{site.url}/odd")
    site.answers["/nowhere"] = (302, {}, b"")
    with pytest.raises(TaskFailure, match="status 302, expected 200 to 299"):
        ask(f"{site.url}/nowhere")


@pytest.mark.parametrize("location", ["http://[::1", "http://a b:x/", "http://127.0.0.1:99999/"])
def test_a_redirect_to_no_address_is_one(site: Site, location: str) -> None:
    site.answers["/odd"] = (302, {"Location": location}, b"")
    for method in ("GET", "POST"):
        answer = ask(f"{site.url}/odd", method, expect=(302,))
        assert (answer["status"], answer["headers"]["location"]) == (302, location)
        with pytest.raises(TaskFailure, match=r"status 302 redirects to .* not an HTTP URL"):
            ask(f"{site.url}/odd", method)


# Answers


@pytest.mark.parametrize(
    ("kind", "content", "body"),
    [
        (None, EVERY_BYTE, EVERY_BYTE),
        (None, "é\n".encode(), "é\n"),
        (None, b"\x89PNG\r\n\x1a\n", b"\x89PNG\r\n\x1a\n"),
        ("application/octet-stream", b"plain by chance", b"plain by chance"),
        ("application/zip", EVERY_BYTE, EVERY_BYTE),
        ("image/png", b"", b""),
        ("application/vnd.api+json", b'{"a": 1}', {"a": 1}),
        ("application/json", b"\xef\xbb\xbf[1]", [1]),
        ("application/json; charset=iso-8859-1", '["é"]'.encode(), ["é"]),
        ("application/json; charset=iso-8859-1", b'["\xe9"]', ["é"]),
        ("application/json", '["é"]'.encode("utf-16"), ["é"]),
        ("application/json", f'{{"id": {2**80}}}'.encode(), {"id": 2**80}),
        ("application/json", b'{"id": 1}\n{"id": 2}\n', '{"id": 1}\n{"id": 2}\n'),
        ("application/json", b"[NaN]", "[NaN]"),
        ("application/json", b"[1e999]", "[1e999]"),
        ("application/json", b"", ""),
        ("application/x-ndjson", b'{"id": 1}\n', '{"id": 1}\n'),
        ("text/csv", b"\xef\xbb\xbfid;name\r\n", "id;name\r\n"),
        ("text/csv", "id;é".encode("utf-16"), "id;é"),
        ("text/plain; charset=latin-1", b"Gr\xfc\xdfe", "Grüße"),
        ('text/plain; charset="ISO-8859-15"', b"\xa4", "€"),
        ("text/plain; charset=us-ascii", "é".encode(), "é"),
        ("text/plain; charset=hex", b"6162", "6162"),
        ("text/plain; charset=nonsense", "é".encode(), "é"),
        ("application/x-own; charset=utf-8", "é".encode(), "é"),
        ("nonsense", "é".encode(), "é"),
    ],
)
def test_a_body_is_what_its_type_says(
    site: Site, capsys: pytest.CaptureFixture[str], kind: str | None, content: bytes, body: Any
) -> None:
    site.answers["/"] = (200, {} if kind is None else {"Content-Type": kind}, content)
    found = ask(site.url)["body"]
    assert (type(found), found) == (type(body), body)
    told = f"kept as bytes: {len(content)} bytes of {kind or 'no declared type'}\n"
    assert capsys.readouterr().err.partition("is ")[2] == (told if isinstance(body, bytes) else "")


@pytest.mark.parametrize("kind", ["text/plain", "text/plain; charset=utf-8", "application/json"])
def test_text_in_another_charset_loses_nothing(
    site: Site, capsys: pytest.CaptureFixture[str], kind: str
) -> None:
    site.answers["/"] = (200, {"Content-Type": kind}, b"Gr\xfc\xdfe")
    assert ask(site.url)["body"] == b"Gr\xfc\xdfe"
    assert "kept as bytes" in capsys.readouterr().err


def test_an_answer_without_a_body_has_an_empty_one(site: Site) -> None:
    site.answers["/none"] = (204, {"Content-Type": "application/zip"}, b"")
    site.answers["/file"] = (200, {"Content-Type": "application/zip"}, EVERY_BYTE)
    assert ask(f"{site.url}/none")["body"] == ""
    assert ask(f"{site.url}/file", "HEAD")["body"] == ""


JSON = b'{"a": [1, 2, 3]}'
#: The names of the test cases must not contain the time, because all test processes need the same.
WHOLE = gzip.compress(JSON, mtime=0)


@pytest.mark.parametrize(
    ("packing", "content"),
    [
        ("gzip", WHOLE),
        ("X-GZIP", WHOLE),
        ("gzip", gzip.compress(JSON[:5], mtime=0) + gzip.compress(JSON[5:], mtime=0)),
        ("deflate", zlib.compress(JSON)),
        ("deflate", zlib.compress(JSON)[2:-4]),
        ("deflate, gzip", gzip.compress(zlib.compress(JSON), mtime=0)),
        ("identity", JSON),
        ("aws-chunked", JSON),
    ],
)
def test_a_packed_answer_is_unpacked(site: Site, packing: str, content: bytes) -> None:
    headers = {"Content-Type": "application/json", "Content-Encoding": packing}
    site.answers["/"] = (200, headers, content)
    assert ask(site.url)["body"] == {"a": [1, 2, 3]}
    assert site.seen[0].header("accept-encoding") == ["gzip, deflate"]


@pytest.mark.parametrize(
    ("packing", "content"),
    [("gzip", JSON), ("gzip", WHOLE[:-9]), ("deflate", zlib.compress(JSON)[:-9]), ("br", b"x")],
)
def test_a_part_of_an_answer_is_none(site: Site, packing: str, content: bytes) -> None:
    site.answers["/"] = (200, {"Content-Encoding": packing}, content)
    with pytest.raises(TaskFailure, match=f"the response is .* {packing}") as failure:
        ask(site.url)
    assert failure.value.names[0] == "DecodingError"


def test_an_unexpected_file_is_described_not_shown(site: Site) -> None:
    site.answers["/"] = (500, {"Content-Type": "application/zip"}, EVERY_BYTE)
    with pytest.raises(TaskFailure, match="expected 200 to 299: 256 bytes of application/zip"):
        ask(site.url)


# Requests


def test_headers_go_out_as_typed(site: Site) -> None:
    typed = {
        "x-LOWER-Upper": "Grüße, 東京",
        "Content-type": "application/vnd.own+json",
        "user-agent": "own/1",
        "HOST": "orders.example",
        "X-Token": "{{ params.token }}",
    }
    ask(site.url, "POST", {"params": {"token": "from a file\n"}}, headers=typed, json=[1])
    (seen,) = site.seen
    for name, text in {**typed, "X-Token": "from a file"}.items():
        assert [pair for pair in seen.headers if pair[0].lower() == name.lower()] == [(name, text)]
    assert seen.header("content-length") == ["3"]


def test_a_header_cannot_become_two(site: Site) -> None:
    scope = {"params": {"day": "monday\r\nX-Admin: 1"}}
    with pytest.raises(TaskFailure, match="the header X-Day has a"):
        ask(site.url, scope=scope, headers={"X-Day": "{{ params.day }}"})
    assert site.seen == []


def test_a_body_is_sent_with_its_length_and_no_type_of_our_own(site: Site) -> None:
    ask(site.url, "POST", body="größer")
    ask(site.url, "PUT", body="")
    ask(site.url, "POST")
    ask(site.url, "POST", body="1234", headers={"Content-Length": "9", "Transfer-Encoding": "x"})
    assert [seen.body for seen in site.seen] == ["größer".encode(), b"", b"", b"1234"]
    assert [seen.header("content-length") for seen in site.seen] == [["8"], ["0"], ["0"], ["4"]]
    for name in ("content-type", "transfer-encoding"):
        assert not any(seen.header(name) for seen in site.seen)
    assert all(seen.header("user-agent") == ["grampus"] for seen in site.seen)


def test_bytes_of_another_task_are_sent_as_they_are(site: Site) -> None:
    ask(site.url, "PUT", {"params": {"file": EVERY_BYTE}}, body="{{ params.file }}")
    assert site.seen[0].body == EVERY_BYTE


def test_json_is_what_its_values_are(site: Site) -> None:
    numpy = pytest.importorskip("numpy")
    outputs = {"n": numpy.int64(3), "x": numpy.float32(0.5), "none": None, "big": 2**80}
    json_value = {name: f"{{{{ params.{name} }}}}" for name in outputs}
    ask(site.url, "POST", {"params": outputs}, json=json_value)
    assert json.loads(site.seen[0].body) == {"n": 3, "x": 0.5, "none": None, "big": 2**80}
    with pytest.raises(TaskFailure, match="`json` cannot be written as JSON"):
        ask(site.url, "POST", {"params": {"x": float("nan")}}, json="{{ params.x }}")


@pytest.mark.parametrize(
    ("typed", "sent"),
    [
        ("/a b?q=x y", "/a%20b?q=x%20y"),
        ("/größe?q=ä", "/gr%C3%B6%C3%9Fe?q=%C3%A4"),
        ("/a+b?q=1+1", "/a+b?q=1+1"),
        ("/a%2Fb?q=%2f%20", "/a%2Fb?q=%2f%20"),
        ("/a?f[x]=1,2&e='a'", "/a?f[x]=1,2&e='a'"),
        ("/a?next=http://h/@b#part", "/a?next=http://h/@b"),
        ("/a\n", "/a"),
    ],
)
def test_an_address_goes_out_as_typed(site: Site, typed: str, sent: str) -> None:
    ask(site.url + typed)
    assert site.seen[0].path == sent


def test_a_port_that_does_not_exist_is_no_other_port(site: Site) -> None:
    """The system would use only the lower 16 bits."""
    with pytest.raises(TaskFailure, match="the last one is 65535"):
        ask(f"http://127.0.0.1:{site.server_port + 65536}/")
    assert site.seen == []


def test_a_silent_server_may_take_as_long_as_the_task(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(http, "SILENCE_TIMEOUT", 0.1)
    site.delays["/report"] = 0.5
    with pytest.raises(TaskFailure, match=r"no data arrived for 0.1 s: to wait longer") as failure:
        ask(f"{site.url}/report")
    assert failure.value.names[0] == "ReadTimeout"
    assert http.run(Http(f"{site.url}/report"), {}, 60_000)["body"] == "ok"


def test_a_user_in_the_address_is_asked_for_with_basic_authentication(site: Site) -> None:
    url = site.url.replace("//", "//ann%40home:gehe%2Fim:@")
    ask(f"{url}/@scope/x")
    (found,) = site.seen[0].header("authorization")
    assert base64.b64decode(found.removeprefix("Basic ")) == b"ann@home:gehe/im:"
    assert site.seen[0].path == "/@scope/x"
    ask(url, headers={"authorization": "Bearer t"})
    assert site.seen[1].header("authorization") == ["Bearer t"]


def test_no_failure_shows_a_password() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        host = f"127.0.0.1:{closed.getsockname()[1]}"
        for url in (f"http://ann:secret@{host}/", f"http://ann:sec/ret@{host}/x?key=secret"):
            with pytest.raises(TaskFailure) as failure:
                ask(url)
            assert f"{host}/" in str(failure.value)
            assert "sec" not in str(failure.value)


def test_the_body_is_searched_as_it_was_sent(site: Site) -> None:
    kind = {"Content-Type": "application/json; charset=gbk"}
    site.answers["/job"] = (200, kind, '{"state" : "成功"}'.encode("gbk"))
    url = f"{site.url}/job"
    assert ask(url, expect_body='" : "成功', reject_body="error")["status"] == 200
    with pytest.raises(TaskFailure, match="lacks 'done'"):
        ask(url, expect_body="done")
    with pytest.raises(TaskFailure, match="contains 'state'"):
        ask(url, reject_body="state")
