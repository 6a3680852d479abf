"""Adds the value of an element, such as a part of a sweep, to the params of its run.

Rule: this runs in `apply`, so it decodes no JSON. A decoder fails at a depth that differs from
server to server.
"""

from __future__ import annotations

import re

from grampus.domain.flow.elements import element_number, task_index
from grampus.storage.sqlite import Database

#: A larger element is data rather than params.
MAX_BYTES = 16 * 1024
_TOKEN = re.compile(rb'"(?:[^"\\]++|\\.)*+"|[][{},]')


def add_element(db: Database, run: str, index: int, params: bytes) -> bytes:
    """Returns the JSON `[params, element]`, or `params` if there is no small JSON element."""
    number = element_number(index)
    if number is None:
        return params
    row = db.one(
        "SELECT first, items FROM map_items WHERE run = ? AND idx = ? AND first <= ?"
        " ORDER BY first DESC LIMIT 1",
        (run, task_index(index), number),
    )
    item = _nth_item(row[1], number - row[0]) if row else b""
    return b"[%b,%b]" % (params, item) if item else params


def _nth_item(array: bytes, number: int) -> bytes:
    """Returns an item of a JSON array, or nothing once it meets a large one."""
    if not array.startswith(b"["):  # The elements are pickled.
        return b""
    depth, start = 0, 1
    for token in _TOKEN.finditer(array):
        if token.start() - start > MAX_BYTES:
            break
        if depth == 1 and token[0] in (b",", b"]"):
            if number == 0:
                return array[start : token.start()]
            number, start = number - 1, token.end()
        depth += (token[0] in (b"[", b"{")) - (token[0] in (b"]", b"}"))
    return b""
