"""Masks secrets in the outputs of cells, because outputs are saved with their notebook.

Outputs are JSON. Its texts are masked one by one, so that it stays valid. The output of `print`
arrives in pieces that may end in the middle of a value, so streams are masked as a whole.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from typing import Any

from grampus.tasks.masking.colours import Coloured
from grampus.tasks.masking.masks import Masks
from grampus.tasks.masking.proxy_passwords import proxy_passwords
from grampus.tasks.masking.secret_forms import MIN_FORM_BYTES

#: The fields of an output that people read. Short values are masked only there, because elsewhere
#: they may be keys, numbers, IDs or a part of an image.
_TEXTS = ("text/plain", "text/markdown", "text/latex", "application/json", "evalue", "traceback")
_TAG = re.compile(r"(<[^<>]*>)")
#: What pandas, `%whos` and others write for the end or the middle of a long text.
_CUT = re.compile(rb"(<\.\.\.>|\.\.\.|\xe2\x80\xa6)")


class CellMasks:
    """The masks for the values that the cells of one kernel have."""

    def __init__(self, values: Mapping[str, str]) -> None:
        self.masks = Masks(values)
        self.of_data = self.masks.for_data()
        edges = {
            edge.decode("utf-8", "ignore")
            for form in self.masks.forms
            for edge in (form[:MIN_FORM_BYTES], form[-MIN_FORM_BYTES:])
        }
        self._traces = {
            json.dumps(edge, ensure_ascii=is_ascii)[1:-1].encode()
            for edge in (*edges, "\x1b")
            for is_ascii in (True, False)
        }

    def may_be_in(self, encoded: bytes) -> bool:
        """Returns False if a JSON document certainly needs no mask. This is much faster than
        `value`."""
        return any(trace in encoded for trace in self._traces)

    def value(self, value: Any) -> Any:
        """Returns a JSON value with masks in its texts and keys."""
        match value:
            case str():
                return _decode(self.data(_encode(value)))
            case list():
                return [self.value(item) for item in value]
            case dict():
                return {
                    self.value(key): self._mask_words(key, self.value(item))
                    for key, item in value.items()
                }
            case int() if self.of_data.is_needed(str(value).encode()):
                return self.value(str(value))
        return value

    def _mask_words(self, field: str, value: Any) -> Any:
        if not self.masks.has_words or field not in (*_TEXTS, "text/html"):
            return value
        match value:
            case str():
                parts = _TAG.split(value) if field == "text/html" else [value]
                parts[::2] = [_decode(self.masks.mask(_encode(each))) for each in parts[::2]]
                return "".join(parts)
            case list():
                return [self._mask_words(field, item) for item in value]
            case dict():
                return {key: self._mask_words(field, item) for key, item in value.items()}
        return value

    def data(self, data: bytes) -> bytes:
        """Returns a whole text with masks, also for the beginning and the end of a value that was
        shortened."""
        parts = _CUT.split(self.of_data.mask(data))
        parts[:-1:2] = map(self.open_end, parts[:-1:2])
        parts[2::2] = map(self._open_start, parts[2::2])
        return b"".join(parts)

    def _open_start(self, data: bytes) -> bytes:
        size = self.masks.open_start(data)
        return _stars(data[:size]) + data[size:]

    def open_end(self, data: bytes) -> bytes:
        """Masks the end of `data` if that is a long beginning of a value."""
        start = len(data) - self.masks.open_end(data)
        return data[:start] + _stars(data[start:])


def _stars(part: bytes) -> bytes:
    """Masks a part of a value, unless it is so short that it may be there by chance."""
    coloured = Coloured(part)
    size = len(coloured.plain)
    return part if size < MIN_FORM_BYTES else coloured.with_text(b"*" * size)


def cell_masks(secrets: Mapping[str, str]) -> CellMasks | None:
    """Returns the masks for a kernel that this process starts, or None if it needs none."""
    values = {**secrets, **proxy_passwords(os.environ)}
    return CellMasks(values) if values else None


class MaskedStream:
    """Masks a stream piece by piece. What may be the beginning of a value waits for the next
    piece."""

    def __init__(self, masks: CellMasks) -> None:
        self._masks = masks
        #: The end of the stream without masks, and how many of its last bytes wait.
        self._end = b""
        self._waiting = 0

    def add(self, text: str) -> str:
        """Returns the part of the stream that may be shown now."""
        masks = self._masks.masks
        data, start = self._end + _encode(text), len(self._end) - self._waiting
        self._waiting = min(masks.open_end(data), len(data) - start)
        shown = len(data) - self._waiting
        self._end = masks.context(data, shown) + data[shown:]
        return _decode(self._masks.data(masks.mask(data)[start:shown]))

    def flush(self) -> str:
        """Returns what waits."""
        start, self._waiting = len(self._end) - self._waiting, 0
        if start == len(self._end):
            return ""
        return _decode(self._masks.open_end(self._masks.masks.mask(self._end))[start:])


def mask_notebook(content: bytes, masks: CellMasks) -> bytes:
    """Returns an executed notebook with masks in its outputs and in the state of its widgets."""
    notebook = json.loads(content)
    for cell in notebook.get("cells", ()):
        if "outputs" in cell:
            cell["outputs"] = _mask_outputs(cell["outputs"], masks)
    if "widgets" in notebook.get("metadata", {}):
        notebook["metadata"]["widgets"] = masks.value(notebook["metadata"]["widgets"])
    return json.dumps(notebook, indent=1, ensure_ascii=False).encode("utf-8", "replace")


def _mask_outputs(outputs: list[dict[str, Any]], masks: CellMasks) -> list[dict[str, Any]]:
    streams: dict[str, MaskedStream] = {}
    newest: dict[str, dict[str, Any]] = {}
    masked = []
    for output in outputs:
        if output.get("output_type") == "stream":
            name = output["name"]
            stream = streams.setdefault(name, MaskedStream(masks))
            newest[name] = {**output, "text": stream.add("".join(output["text"]))}
            masked.append(newest[name])
        else:
            masked.append(masks.value(output))
    for name, stream in streams.items():
        newest[name]["text"] += stream.flush()
    return masked


def _encode(text: str) -> bytes:
    return text.encode("utf-8", "replace")


def _decode(data: bytes) -> str:
    return data.decode("utf-8", "replace")
