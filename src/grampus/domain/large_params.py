"""Params from an event that are too large for a run. Each becomes a blob, which tasks get as an
input. The run's params have a placeholder that names it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

import msgspec

from grampus.ids import content_hash

#: Finds encoded params that may have a placeholder.
MARK = b"<from an event: "
#: An event's params can have its payload a few times.
MAX_EVENT_PARAMS_BYTES = 16 * 1024**2
_PLACEHOLDER = re.compile(r"<from an event: ([0-9]{1,9}) bytes, ([0-9a-f]{64})>")


def read_placeholder(value: object) -> tuple[str, int] | None:
    """Returns the blob's hash and size."""
    found = _PLACEHOLDER.fullmatch(value) if isinstance(value, str) else None
    return None if found is None else (found[2], int(found[1]))


def set_large_aside(params: Mapping[str, Any], limit: int) -> tuple[bytes, dict[str, bytes]]:
    """Returns the encoded params, without the largest ones if they exceed the limit, and the blobs
    of those. A text that looks like a placeholder becomes a blob too, so that it stays text."""
    whole = msgspec.json.encode(params)
    if len(whole) <= limit and MARK not in whole:
        return whole, {}
    shown, blobs, size = dict(params), {}, len(whole)
    encoded = {name: msgspec.json.encode(value) for name, value in params.items()}
    for name, data in sorted(encoded.items(), key=lambda pair: -len(pair[1])):
        hash = content_hash(data)
        placeholder = f"{MARK.decode()}{len(data)} bytes, {hash}>"
        saved = len(data) - len(placeholder) - len('""')
        if (size > limit and saved > 0) or read_placeholder(params[name]):
            shown[name], blobs[hash], size = placeholder, data, size - saved
    return msgspec.json.encode(shown), blobs
