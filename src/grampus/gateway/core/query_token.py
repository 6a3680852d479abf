"""Reads the token that Jupyter's clients put into the query of a request."""

from __future__ import annotations

from urllib.parse import unquote

from grampus.gateway.core.request import Request

_FIELD = b"token="


def token_in_query(request: Request) -> str:
    """Returns "" for what a browser loads. Otherwise a link with its author's token could show an
    answer of their kernel at the Workbench's origin, where it would act for the visitor."""
    headers = request.headers
    if not headers.upgrade and (headers.fetch_dest or headers.wants_html):
        return ""
    fields = request.target.partition(b"?")[2].split(b"&")
    return next((unquote(each[len(_FIELD) :]) for each in fields if each.startswith(_FIELD)), "")


def without_token(target: bytes) -> bytes:
    """The token must reach neither the shared notebook server nor a kernel's log."""
    path, _, query = target.partition(b"?")
    rest = b"&".join(each for each in query.split(b"&") if not each.startswith(_FIELD))
    return b"%b?%b" % (path, rest) if rest else path
