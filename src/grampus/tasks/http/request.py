"""Builds the request of an `http` task, and the one that follows a redirect.

The request contains what the user wrote, unchanged: names of headers keep their case, and only
necessary headers are added. Text is sent as UTF-8.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import unquote

import httpx
from msgspec import Struct

from grampus.domain.templates.template import evaluate, render, render_pieces
from grampus.domain.templates.value_text import json_of
from grampus.domain.workflow import Http
from grampus.tasks.failure import TaskFailure, class_names
from grampus.tasks.http.url_values import join_form, join_url

#: Headers that are added unless the user gives them.
_DEFAULT_HEADERS = {"Accept": "*/*", "User-Agent": "grampus", "Accept-Encoding": "gzip, deflate"}
#: Headers of the user that are ignored, because httpx sets them for the actual body.
_FRAMING = ("content-length", "transfer-encoding")
_CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_USER = re.compile(r"(?<=//)[^/?#]*@")
_MOVED = (301, 302, 303, 307, 308)
#: Methods that change nothing, so that they may be repeated at another address.
_SAFE = ("GET", "HEAD", "OPTIONS")
#: Headers that are also sent to another host after a redirect. Any other one may contain a secret.
_SHAREABLE_HEADERS = re.compile(
    r"accept(-.*)?|cache-control|content-(type|encoding|language)|if-.*|pragma|prefer|range|te"
    r"|user-agent",
    re.IGNORECASE,
)


class Request(Struct, frozen=True):
    """A request that is ready to be sent."""

    method: str
    url: httpx.URL
    headers: tuple[tuple[str, str], ...]
    content: bytes | None

    @property
    def name(self) -> str:
        """Method and URL for messages, without secrets."""
        return f"{self.method} {without_secrets(str(self.url))}"

    def __repr__(self) -> str:
        return f"Request({self.name})"


def build_request(action: Http, scope: Mapping[str, Any]) -> Request:
    """Returns the request of a task. Raises TaskFailure if it cannot be sent."""
    typed = join_url(render_pieces(action.url, scope), is_path=action.connection is not None)
    headers: dict[str, str] = {}
    if action.connection is not None:
        typed, headers = _with_connection(typed, scope["connections"][action.connection])
    try:
        url = _url(httpx.URL(typed))
    except (httpx.InvalidURL, UnicodeError) as error:
        # The error may quote a part of the password, so it is not shown if there may be one.
        why = "write / ? # in a user or a password as %2F %3F %23" if "@" in typed else str(error)
        shown = without_secrets(typed.rpartition("@")[2])
        raise TaskFailure(
            f"{action.method}: `url` is not a valid URL, …{shown}: {why}", class_names(error)
        ) from None
    name = f"{action.method} {without_secrets(typed)}"
    own = {key.lower() for key in action.headers}
    headers = {key: text for key, text in headers.items() if key.lower() not in own}
    headers |= {
        key: _header_value(name, key, render(text, scope, quote=False))
        for key, text in action.headers.items()
    }
    there = {key.lower() for key in headers}
    if url.userinfo:
        if "authorization" not in there:
            headers["Authorization"] = f"Basic {_basic(url)}"
        url = httpx.URL(_USER.sub("", typed, count=1))
    content = None
    if action.body is not None:
        content = _content(action.body, scope, _is_form(headers))
    elif action.json is not None:
        content = _json(name, evaluate(action.json, scope))
        if "content-type" not in there:
            headers["Content-Type"] = "application/json"
    headers |= {key: text for key, text in _DEFAULT_HEADERS.items() if key.lower() not in there}
    sent = tuple((key, text) for key, text in headers.items() if key.lower() not in _FRAMING)
    return Request(action.method, url, sent, content)


def _with_connection(path: str, connection: Mapping[str, str]) -> tuple[str, dict[str, str]]:
    """Returns the URL of `path` below that of the connection, and the header of the connection.

    `path` may contain params. It cannot lead to another host or out of the path of the connection,
    because the header must not be sent there. Raises TaskFailure for a path with `..`."""
    if ".." in unquote(path.partition("?")[0]).split("/"):
        raise TaskFailure("`url` is a path below that of the connection: it cannot contain `..`")
    base, mark, query = connection["url"].partition("?")
    if path and not path.startswith("?"):
        base = f"{base.rstrip('/')}/{path.lstrip('/')}"
    else:
        base += path
    if mark:
        base += ("&" if "?" in base else "?") + query
    name, _, value = connection.get("header", "").partition(":")
    return base, {name.strip(): value.strip()} if name else {}


def _url(url: httpx.URL) -> httpx.URL:
    """Returns `url`. Raises InvalidURL for a port above 65535: the system would connect to another
    one, because it uses only the lower 16 bits."""
    if url.port is not None and url.port > 65535:
        raise httpx.InvalidURL(f"there is no port {url.port}, the last one is 65535")
    return url


def _is_form(headers: Mapping[str, str]) -> bool:
    kinds = (text for key, text in headers.items() if key.lower() == "content-type")
    return any(each.lower().startswith("application/x-www-form-urlencoded") for each in kinds)


def _content(body: str, scope: Mapping[str, Any], is_form: bool) -> bytes:
    """Returns the body. If the template stands for bytes that another task returned, these are sent
    unchanged."""
    value = evaluate(body, scope)
    if isinstance(value, bytes):
        return value
    if is_form:
        return join_form(render_pieces(body, scope)).encode()
    return render(body, scope, quote=False).encode()


def _header_value(request: str, name: str, text: str) -> str:
    """Returns the value of a header without surrounding spaces and line ends. Raises TaskFailure
    for a line end inside, which would begin another header."""
    text = text.strip(" \t\r\n")
    if found := _CONTROL.search(text):
        raise TaskFailure(
            f"{request}: the header {name} has a {found[0]!r} in its value; a header is one line"
        )
    return text


def _basic(url: httpx.URL) -> str:
    """Returns user and password of `url` as credentials for Basic authentication."""
    user, _, password = url.userinfo.partition(b":")
    pair = b":".join(unquote(part.decode()).encode() for part in (user, password))
    return base64.b64encode(pair).decode()


def _json(request: str, value: Any) -> bytes:
    try:
        return json_of(value, strict=True).encode()
    except ValueError as error:
        raise TaskFailure(f"{request}: `json` cannot be written as JSON: {error}") from None


def follow_redirect(request: Request, status: int, location: str | None) -> Request | None:
    """Returns the request that follows a redirect to `location`, or None if the response is not a
    redirect.

    It has the same method and body. RFC 9110 allows clients to turn a POST into a GET, which may
    then succeed although nothing was written: here that raises TaskFailure.
    """
    if status not in _MOVED or not location:
        return None
    try:
        url = _url(request.url.join(location))
    except (httpx.InvalidURL, UnicodeError):
        url = None
    if url is None or url.scheme not in ("http", "https") or not url.host:
        raise _refused(request, status, location, "which is not an HTTP URL")
    if request.method not in _SAFE and status not in (307, 308):
        why = (
            f"which clients request with a GET: if the {request.method} is for that URL, write it "
            f"as `url`; if this response is a success, write `expect: [{status}]`"
        )
        raise _refused(request, status, str(url), why)
    headers = request.headers
    if not _may_share_headers(request.url, url):
        headers = tuple(pair for pair in headers if _SHAREABLE_HEADERS.fullmatch(pair[0]))
    if url.userinfo:
        headers = tuple(pair for pair in headers if pair[0].lower() != "authorization")
        headers = (*headers, ("Authorization", f"Basic {_basic(url)}"))
        url = url.copy_with(userinfo=b"")
    return Request(request.method, url, headers, request.content)


def _refused(request: Request, status: int, location: str, why: str) -> TaskFailure:
    return TaskFailure(
        f"{request.name}: status {status} redirects to {without_secrets(location)}, {why}",
        ("UnexpectedRedirect", "UnexpectedStatus", "HTTPStatusError", "HTTPError", "Exception"),
    )


def _may_share_headers(old: httpx.URL, new: httpx.URL) -> bool:
    """Returns True if all headers for `old` may be sent to `new`: it is the same server, or the
    same host with TLS."""
    # httpx returns None for the default port of a scheme.
    before, after = (old.scheme, old.port), (new.scheme, new.port)
    upgraded = (before, after) == (("http", None), ("https", None))
    return old.host == new.host and (before == after or upgraded)


def without_secrets(url: str) -> str:
    """Returns `url` without user, password and query, which may contain secrets."""
    return _USER.sub("", re.split(r"[?#]", url, maxsplit=1)[0], count=1)
