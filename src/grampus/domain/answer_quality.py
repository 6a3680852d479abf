"""How well a model has handled a request, and the headers in which its replica says so."""

from __future__ import annotations

from enum import IntEnum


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
#: A parameter in a replica's example: its callers would be refused for an unknown input.
STRICT_CALLERS = "strict_callers"
#: These say nothing about the inputs.
_NO_REFUSALS = (401, 403, 408, 429)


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
