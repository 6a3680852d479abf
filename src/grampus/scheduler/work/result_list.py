"""Builds the result of a task with `map` from those of its elements, without unpickling them."""

from __future__ import annotations

import io
import json
import pickle
from typing import Any

import msgspec

from grampus.domain.flow.elements import MAX_ITEM_BYTES, MAX_LIST_BYTES
from grampus.domain.flow.outline import located
from grampus.domain.run import INLINE_LIMIT, Value
from grampus.domain.values.references import REFERRING, Member, Reference, pickle_references
from grampus.domain.values.trailer import (
    Description,
    Preview,
    Trailer,
    encode_trailer,
    read_trailer,
)
from grampus.tasks.values.encoding import readable_part
from grampus.tasks.values.preview import MAX_ROWS

_COLUMNS = (("element", ""), ("type", ""), ("shape", ""), ("value", ""))
_SHOWN_CHARACTERS = 60
#: Stands for an element of a batch, which has no blob of its own.
_MEMBER = Value("pickle", b"", None, 0)


class _Contained:
    """An encoded value within a pickled list. It is decoded with the list."""

    def __init__(self, encoding: str, data: bytes) -> None:
        self._encoding, self._data = encoding, data

    def __reduce__(self) -> tuple[Any, ...]:
        return (json.loads if self._encoding == "json" else pickle.loads), (self._data,)


class ResultList:
    """A pickled list that contains results or refers to them. Add them in order. Its outline says
    which blob each result is, so that another `map` can pass them on by reference."""

    def __init__(self) -> None:
        self._items: list[object] = []
        self._outlines: list[bytes | None] = []
        #: For each blob, by its place in the list, an outline that only says where it is.
        self._short_outlines: dict[int, bytes] = {}
        self._outline_bytes = 0
        self._rows: list[tuple[str, ...]] = []
        #: The blobs that have to last as long as the list.
        self.needs: dict[str, None] = {}

    def contain(self, value: Value, data: bytes) -> None:
        if value.encoding == "pickle":
            trailer = read_trailer(io.BytesIO(data), with_outline=True)
            if data.startswith(REFERRING):  # A sub-workflow has returned such a list.
                self.refer(value, trailer)
            else:
                self._add(_Contained("pickle", data[: trailer.start]), value, trailer)
        else:
            data = readable_part("", value.encoding, data)
            self._add(_Contained("json", data), value, trailer_of_json(data))

    def refer(self, value: Value, trailer: Trailer) -> None:
        reference = _reference(value, trailer)
        self.needs[reference.hash] = None
        self._add(reference, value, trailer)

    def add_batch(self, value: Value, trailer: Trailer, outlines: list[bytes]) -> None:
        """Adds the elements of a pickled batch, one for each of `outlines`. A reader loads the
        batch only once."""
        batch: Any = _Contained("pickle", (value.data or b"")[: trailer.start])
        if value.blob is not None:
            batch = _reference(value, trailer)
            self.needs |= dict.fromkeys((value.blob, *trailer.description.needs))
            outlines = [located(outline, batch) for outline in outlines]
        results = Member(batch, 0)
        for at, outline in enumerate(outlines):
            if self._outline_bytes >= MAX_LIST_BYTES:  # No expression can read the list anyway.
                outline = b'{"opaque":"large value"}'
            self._add(Member(results, at), _MEMBER, Trailer(Description(), outline, 0))

    def _add(self, item: object, value: Value, trailer: Trailer) -> None:
        number, outline = len(self._items), trailer.outline
        preview = trailer.description.preview or Preview("Python object")
        self._items.append(item)
        self.needs |= dict.fromkeys(trailer.description.needs)
        if number < MAX_ROWS:
            text = preview.text[:_SHOWN_CHARACTERS] + "…" * (len(preview.text) > _SHOWN_CHARACTERS)
            self._rows.append(
                (str(number), preview.type, " x ".join(map(str, preview.shape)), text)
            )
        if outline is not None and value.blob is not None and value.encoding != "notebook":
            reference, opaque = _reference(value, trailer), {"opaque": f"large {preview.type}"}
            self.needs[value.blob] = None
            self._short_outlines[number] = located(msgspec.json.encode(opaque), reference, True)
            outline = located(
                outline,
                reference,
                is_large=max(trailer.start, trailer.description.complete_size) > MAX_ITEM_BYTES,
            )
        self._outlines.append(outline)
        self._outline_bytes += len(outline or b"") + 1
        if self._outline_bytes >= MAX_LIST_BYTES:
            # No expression could read the list. This way, another `map` can still go through it.
            for place, short in self._short_outlines.items():
                self._outlines[place] = short
            self._short_outlines.clear()

    def encode(self) -> bytes:
        preview = Preview("list", (len(self._items),), _COLUMNS, tuple(self._rows))
        data, description = pickle_references(
            self._items, Description(preview, needs=tuple(self.needs))
        )
        if self.needs:
            data = data.ljust(INLINE_LIMIT, b"\0")  # Only a blob can own other blobs.
        outline = b"[%s]" % b",".join(filter(None, self._outlines))
        return data + encode_trailer(description, None if None in self._outlines else outline)


def trailer_of_json(data: bytes | None) -> Trailer:
    """Returns what a pickle of the same value would say. `data` is None if it is too large to
    read."""
    if data is None:
        return Trailer(Description(Preview("JSON")), b'{"opaque":"large value"}', MAX_LIST_BYTES)
    preview = Preview("JSON", text=data[: 5 * _SHOWN_CHARACTERS].decode(errors="ignore"))
    try:
        msgspec.json.decode(data, type=msgspec.Raw)
    except (ValueError, RecursionError):  # It could add nodes to the outline that name other blobs.
        return Trailer(Description(preview), b'{"opaque":"invalid JSON"}', len(data))
    return Trailer(Description(preview), b'{"json":%s}' % data, len(data))


def _reference(value: Value, trailer: Trailer) -> Reference:
    assert value.blob is not None
    return Reference(value.blob, trailer.description.complete_size or value.size, value.encoding)
