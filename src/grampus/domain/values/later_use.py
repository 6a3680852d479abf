"""Tells a task which of its arguments other code uses afterward, so that it checks only those."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache

import msgspec

from grampus.domain.workflow import LaterUse as LaterUse

#: Keys, positions and attribute names that lead into a value.
Steps = tuple[str | int, ...]
#: The steps to every element of a collection, and to its length.
EACH, LENGTH = "[*]", "[len]"
#: After this many elements of a `map`, or calls from one line, the checks are brief.
THOROUGH_CALLS = 100
MAX_ENCODED_BYTES = 2_000
#: The file in a command's scratch folder that lists what the command must not change.
WATCHED_FILES = "used-later.json"
#: Begins the path of a use that isn't about an argument. A module and a global's name follow.
GLOBAL = "[global]"
#: One of these follows if no source shows a write. They name what is compared: the entries that a
#: value already had, the `decimal` context, the draws from a generator, or only those draws that
#: repeat an earlier task's.
ENTRIES, CONTEXT, DRAWS, REPEATS = "[entries]", "[context]", "[draws]", "[repeats]"
#: Paths that only say whether the task in `user` took parts of a value before the call, or after.
EARLIER, LATER = "[earlier]", "[later]"
#: Begins the reason of a task that has failed one of these checks. No `except` may handle that.
DIFFERS = "the result would differ from plain Python: "
OTHER_ELEMENT, CALLER = "another element of the map", "the caller of the workflow"


def is_global(use: LaterUse) -> bool:
    return use.path[:1] == (GLOBAL,)


def is_unseen(use: LaterUse) -> bool:
    """Returns True for a global that is checked although nothing suggests a change."""
    return is_global(use) and use.path[-1] in (ENTRIES, CONTEXT, DRAWS, REPEATS)


def encode_uses(uses: Iterable[LaterUse]) -> bytes:
    """Drops the uses that exceed the size limit. Returns no bytes for none."""
    kept, size = list[bytes](), 1
    for data in map(msgspec.json.encode, sorted(dict.fromkeys(uses), key=is_unseen)):
        if size + len(data) < MAX_ENCODED_BYTES:
            kept.append(data)
            size += len(data) + 1
    return b"[%b]" % b",".join(kept) if kept else b""


_DECODER = msgspec.json.Decoder(list[LaterUse])


def decode_uses(data: bytes) -> list[LaterUse]:
    try:
        return _DECODER.decode(data) if data else []
    except ValueError:
        return []  # Servers store what a driver sends without reading it.


def uses_for_call(data: bytes, number: int) -> bytes:
    """Returns the encoded uses for the element of a `map`, or the call from a line, at `number`."""
    return _brief(data) if data and number >= THOROUGH_CALLS else data


@lru_cache(maxsize=256)
def _brief(data: bytes) -> bytes:
    return encode_uses(msgspec.structs.replace(use, is_brief=True) for use in decode_uses(data))


def overlap(first: Steps, second: Steps) -> bool:
    """Returns True if one of two paths leads through the other."""
    return first[: len(second)] == second[: len(first)]
