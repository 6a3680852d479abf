"""Reads single elements from the stored pieces of a `map`'s list.

A piece is a JSON array of elements, or `{"params": [...], "pickles": [...]}` with the descriptions
of its first elements and all their pickles in base64. Earlier releases wrote no `params`.

Rule: `apply` uses this, so it decodes no JSON. A decoder fails at a depth that differs from server
to server.
"""

from __future__ import annotations

import re

from grampus.domain.flow.elements import element_number, task_index
from grampus.storage.sqlite import Database

_TOKEN = re.compile(rb'"(?:[^"\\]++|\\.)*+"|[][{},]')


def read_piece(db: Database, run: str, index: int) -> tuple[bytes, int] | None:
    """Returns the piece with an element, and its position there."""
    if (number := element_number(index)) is None:
        return None
    row = db.one(
        "SELECT first, items FROM map_items WHERE run = ? AND idx = ? AND first <= ?"
        " ORDER BY first DESC LIMIT 1",
        (run, task_index(index), number),
    )
    return None if row is None else (row[1], number - row[0])


def read_item_json(db: Database, run: str, index: int) -> bytes | None:
    """Returns an element of a list, or its description if it is pickled. That is empty if none
    was stored. Returns None for anything but such an element."""
    if (found := read_piece(db, run, index)) is None:
        return None
    piece, position = found
    item = nth_item(piece.removeprefix(b'{"params":'), position, len(piece))
    return b"" if item == b"null" and piece.startswith(b"{") else item


def nth_item(array: bytes, number: int, limit: int) -> bytes:
    """Returns an item of a JSON array, or nothing once it meets one of more than `limit` bytes."""
    if not array.startswith(b"["):
        return b""
    depth, start = 0, 1
    for token in _TOKEN.finditer(array):
        if token.start() - start > limit:
            break
        if depth == 1 and token[0] in (b",", b"]"):
            if number == 0:
                return array[start : token.start()]
            number, start = number - 1, token.end()
        depth += (token[0] in (b"[", b"{")) - (token[0] in (b"]", b"}"))
        if depth == 0:
            break
    return b""
