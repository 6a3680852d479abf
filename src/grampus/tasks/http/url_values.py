"""Encodes each value in a URL or a form for its place there, so that the server gets that value.

A value at the start, or in place of the host, is itself a part of the URL. Where a value could be
meant either way, the task fails before it sends anything.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from urllib.parse import quote

from grampus.domain.templates.references import Raw
from grampus.tasks.failure import TaskFailure

_BEFORE_PATH = re.compile(r"[^/?#]*(//[^/?#]*)?")
_BEFORE_HOST = re.compile(r"[^/?#]*//[^/?#@]*")
_REST_OF_USER = re.compile(r"[^/?#@]*@")
_ESCAPE = re.compile(r"%[0-9A-Fa-f]{2}")
#: These mean the same in a path whether or not they are encoded, except that `/` begins a segment.
_KEPT_IN_PATH = "/:@!$&'()*+,;="


def join_url(pieces: Sequence[str], *, is_path: bool = False) -> str:
    """`pieces` come from `render_pieces`. `is_path`: it continues the URL of a connection."""
    url = ""
    for number, piece in enumerate(pieces):
        later = pieces[number + 1 :]
        if not "".join(later).strip():
            piece = type(piece)(piece.rstrip())  # Such as the line end of a command's output.
        if not isinstance(piece, Raw):
            own_text = "".join(each for each in later if isinstance(each, Raw))
            piece = _for_url(piece, url, own_text, is_path)
        url = (url + piece).lstrip()
    return url


def join_form(pieces: Sequence[str]) -> str:
    """A single value is the whole form."""
    if len(pieces) == 1:
        return pieces[0]
    form = ""
    for piece in pieces:
        form += piece if isinstance(piece, Raw) else _for_query("body", piece, form)
    return form


def _for_url(value: str, before: str, after: str, is_path: bool) -> str:
    if "?" in before or "#" in before:
        return _for_query("url", value, re.split("[?#]", before, maxsplit=1)[1])
    if _BEFORE_HOST.fullmatch(before) and _REST_OF_USER.match(after) and not is_path:
        return _encoded("url", value, safe="" if ":" in before.partition("//")[2] else ":")
    if not before or (not is_path and _BEFORE_PATH.fullmatch(before)):
        return value
    if "?" in value:
        raise _unclear("url", "has a `?`, which would begin the query")
    if ".." in value.split("/"):
        raise _unclear("url", "has `..`, which would lead to another path")
    return _encoded("url", value, safe=_KEPT_IN_PATH)


def _for_query(field: str, value: str, before: str) -> str:
    is_name = "=" not in before.rpartition("&")[2]
    if is_name and ("=" in value or "&" in value):
        raise _unclear(field, "has `=` or `&`, and stands where a name would")
    return _encoded(field, value, safe="")


def _encoded(field: str, value: str, safe: str) -> str:
    if _ESCAPE.search(value):
        raise _unclear(field, "looks as if it were encoded already, like %20")
    return quote(value, safe=safe)


def _unclear(field: str, why: str) -> TaskFailure:
    """It doesn't show the value, which may be a secret."""
    return TaskFailure(
        f"a value in `{field}` {why}. Add `| raw` to insert it as it is, or `| urlencode` to send"
        " it as one value"
    )
