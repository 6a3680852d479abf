"""The layout of a large pickled result, whose buffers a reader can map into memory.

The whole file is an ordinary pickle of this call, so `pickle.load` and earlier releases read it:

    pickle.loads(INNER, buffers=[BUFFER, ...])

It consists of `head`, INNER, `BUFFERS`, a `buffer_head` before each buffer, and `END`. A reader
that knows this skips the outer pickle, and copies nothing.
"""

from __future__ import annotations

import pickle

ALIGNMENT = 64


def _text(text: str) -> bytes:
    data = text.encode()
    return pickle.BINUNICODE + len(data).to_bytes(4, "little") + data


_PROTOCOL = pickle.PROTO + b"\x05"
#: The first bytes of such a result.
MAPPED = _PROTOCOL + _text("grampus") + pickle.POP
CALL = MAPPED + pickle.GLOBAL + b"functools\npartial\n" + pickle.GLOBAL + b"pickle\nloads\n"
BUFFERS = pickle.TUPLE2 + pickle.EMPTY_DICT + _text("buffers") + pickle.MARK
END = b"".join(
    (pickle.LIST, pickle.SETITEM, pickle.NEWOBJ_EX, pickle.EMPTY_TUPLE, pickle.REDUCE, pickle.STOP)
)


def head(inner_size: int) -> bytes:
    return CALL + pickle.BINBYTES8 + inner_size.to_bytes(8, "little")


HEAD_BYTES = len(head(0))


def buffer_head(position: int, size: int) -> bytes:
    """Returns what to write at `position` before a buffer, with padding that aligns the buffer."""
    rest = pickle.POP + pickle.BYTEARRAY8 + size.to_bytes(8, "little")
    padding = -(position + 2 + len(rest)) % ALIGNMENT
    return pickle.SHORT_BINBYTES + bytes([padding]) + bytes(padding) + rest


def split_mapped(data: memoryview) -> tuple[memoryview, list[memoryview]]:
    """Returns the inner pickle and the buffers."""

    def sized(start: int) -> memoryview:
        return data[start : start + int.from_bytes(data[start - 8 : start], "little")]

    inner, buffers = sized(HEAD_BYTES), list[memoryview]()
    at = HEAD_BYTES + len(inner) + len(BUFFERS)
    while data[at] == pickle.SHORT_BINBYTES[0]:
        at += len(buffer_head(at, 0))
        buffers.append(sized(at))
        at += len(buffers[-1])
    return inner, buffers


def refusing_pickle(error: str) -> bytes:
    """Returns a pickle that fails the task which loads it, on workers of any release."""
    call = pickle.GLOBAL + b"sys\nexit\n" + _text(error) + pickle.TUPLE1 + pickle.REDUCE
    return _PROTOCOL + call + pickle.STOP
