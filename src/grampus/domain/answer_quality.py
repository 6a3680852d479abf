"""How well a model has handled a request, and the headers in which its replica says so."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from enum import IntEnum
from zlib import crc32


class Quality(IntEnum):
    """From the best to the worst."""

    GOOD = 0
    #: The output has a null, an empty text or an empty list. For some models, that is normal.
    EMPTY = 1
    #: It has NaN or infinity, or nothing but nulls.
    NON_FINITE = 2
    REFUSED = 3


OUTPUT_LINES = {
    Quality.EMPTY: b"Grampus-Output: empty\r\n",
    Quality.NON_FINITE: b"Grampus-Output: non-finite\r\n",
}
#: In the answer to a request that names a version of the model.
PINNED_LINE = b"Grampus-Pinned: yes\r\n"
#: A header of a replayed request. If the model fails on it, the log doesn't quote the error.
UNLOGGED = "omit-error-text"
#: A parameter in a replica's example: its callers would be refused for an unknown input.
STRICT_CALLERS = "strict_callers"
#: This one says that /invocations has returned plain values, which a second output would wrap.
PLAIN_CALLERS = "plain_callers"
#: Two more: the names of the inputs of a model without a signature, and a classifier's labels.
INPUT_NAMES, LABELS = "input_names", "labels"
#: These say nothing about the inputs.
_NO_REFUSALS = (401, 403, 408, 429)

#: The outputs and keys of an answer that have no empty value, as checksums of their names. They
#: tell a new optional output from one that has gone blank. The set is empty if they are unknown.
Filled = frozenset[int]
#: Every known set has the first of these, and the second if the answer has any content.
LISTED, HAS_CONTENT = 0, 1
MAX_FILLED = 32
_FILLED = re.compile(rb"Grampus-Filled:((?: [0-9a-f]{1,8}){1,%d})\r\n" % (MAX_FILLED + 2))
#: For an answer without any content.
BLANK_LINES = OUTPUT_LINES[Quality.EMPTY] + b"Grampus-Filled: %x\r\n" % LISTED


def write_filled(names: Iterable[object]) -> bytes:
    """Returns the header line for an answer with content, or b"" if there are too many names."""
    sums = sorted(crc32(str(name).encode(errors="replace")) for name in names)
    if len(sums) > MAX_FILLED:
        return b""
    return b"Grampus-Filled:%b\r\n" % b"".join(b" %x" % x for x in (LISTED, HAS_CONTENT, *sums))


def read_filled(head: bytes) -> Filled:
    found = _FILLED.search(head)
    return frozenset(int(each, 16) for each in found[1].split()) if found else frozenset()


def is_miss(its: Quality, its_filled: Filled, live: Quality, live_filled: Filled) -> bool:
    """Returns True if the live version has handled a request better than the next one."""
    if live >= Quality.NON_FINITE:
        return False
    if its is Quality.EMPTY and its_filled and live_filled:
        return not live_filled <= its_filled
    return live < its


def count_blanks(before: Mapping[int, int], after: Mapping[int, int]) -> tuple[int, int]:
    """Finds the earlier version's output that has lost most, and returns how many answers of each
    version lack it. The arguments count the members of their answers' `Filled`."""
    old, new = before[LISTED], after[LISTED]
    worst = max(before, key=lambda x: (before[x] * new - after.get(x, 0) * old, -before[x]))
    return old - before[worst], new - after.get(worst, 0)


def read_output(head: bytes) -> Quality:
    """Returns what the head of an answer says about its output."""
    for quality, line in OUTPUT_LINES.items():
        if line in head:
            return quality
    return Quality.GOOD


def rate_answer(status: int, output: Quality) -> Quality | None:
    """Returns None unless the answer is a prediction or a refusal."""
    if 200 <= status < 300:
        return output
    return Quality.REFUSED if 400 <= status < 500 and status not in _NO_REFUSALS else None
