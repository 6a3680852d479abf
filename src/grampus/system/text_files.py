"""Decodes text files that people write, and says what is wrong with a file that cannot be decoded.

Encodings that the file shows without doubt are accepted: UTF-8, UTF-16 and UTF-32, with or without
a byte-order mark. A legacy code page is never guessed, because its bytes match several texts. Line
ends become `\\n`. Python files stay bytes, because workers import them unchanged; `python_fault`
checks them.
"""

from __future__ import annotations

import codecs
import contextlib
import io
import re
import tokenize
from collections.abc import Iterator
from contextvars import ContextVar
from pathlib import Path

from grampus.errors import InvalidInput, Problem

#: Longer marks come first, because the mark of UTF-32 begins with that of UTF-16.
_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
#: Positions of the zeros in the first bytes of a text that begins with an ASCII character.
_ZERO_PATTERNS = (
    (re.compile(rb"\0\0\0[^\0]"), "utf-32-be"),
    (re.compile(rb"[^\0]\0\0\0"), "utf-32-le"),
    (re.compile(rb"\0[^\0]"), "utf-16-be"),
    (re.compile(rb"[^\0]\0"), "utf-16-le"),
)
_BEYOND_ASCII = re.compile(rb"[\x80-\xff]")
_LINE_ENDS = re.compile("\r\n?")
_shown_from: ContextVar[Path | None] = ContextVar("shown_from", default=None)


@contextlib.contextmanager
def working_in(folder: Path) -> Iterator[None]:
    """Changes the working directory for a while. `display_path` keeps using the user's."""
    token = _shown_from.set(_shown_from.get() or Path.cwd())
    try:
        with contextlib.chdir(folder):
            yield
    finally:
        _shown_from.reset(token)


def display_path(path: str) -> str:
    """Returns `path` as messages show it: relative if it is below the working directory."""
    try:
        return str(Path(path).relative_to(_shown_from.get() or Path.cwd()))
    except (ValueError, OSError):
        return path


def decode_text(data: bytes, file: str) -> str:
    """Returns the text of `data`. Raises InvalidInput, with `file` as the location."""
    encoding, start = _encoding(data)
    try:
        text = data[start:].decode(encoding)
    except UnicodeDecodeError as error:
        raise InvalidInput([_decoding_problem(data, start + error.start, encoding, file)]) from None
    text = _LINE_ENDS.sub("\n", text)
    if fault := _nul_problem(text, file):
        raise InvalidInput([fault])
    return text


def _nul_problem(text: str, file: str) -> Problem | None:
    if "\0" not in text:
        return None
    line = text.count("\n", 0, text.index("\0")) + 1
    return Problem("a NUL character: the file is damaged, or is not text", file, line)


def _encoding(data: bytes) -> tuple[str, int]:
    """Returns the encoding that `data` shows, and the position at which its text begins."""
    for mark, encoding in _BYTE_ORDER_MARKS:
        if data.startswith(mark):
            return encoding, len(mark)
    for zeros, encoding in _ZERO_PATTERNS:
        if zeros.match(data):
            return encoding, 0
    return "utf-8", 0


def _decoding_problem(data: bytes, at: int, encoding: str, file: str) -> Problem:
    if encoding != "utf-8":
        message = (
            f"begins as {encoding.upper()} but is not valid in that encoding: save it as UTF-8"
        )
        return Problem(message, file)
    line = len(_LINE_ENDS.sub("\n", data[:at].decode("latin-1")).split("\n"))
    byte = data[at : at + 1]
    try:
        found = f"the byte 0x{byte.hex().upper()}, in Windows-1252 {byte.decode('cp1252')!r}"
    except UnicodeDecodeError:
        found = f"the byte 0x{byte.hex().upper()}"
    message = "is not UTF-8: save the file as UTF-8, or convert it with iconv -f CODEPAGE -t UTF-8"
    return Problem(message, file, line, None, found)


def python_fault(data: bytes, file: str) -> Problem | None:
    """Returns why Python cannot decode the source `data`; None if its encoding is not the
    problem."""
    encoding, _ = _encoding(data)
    if encoding != "utf-8":
        message = f"is {encoding[:6].upper()}, which Python does not read: save the file as UTF-8"
        return Problem(message, file)
    try:
        return _nul_problem(data.decode(), file)
    except UnicodeDecodeError as error:
        place = _decoding_problem(data, error.start, encoding, file)
    try:
        ascii_only = io.BytesIO(_BEYOND_ASCII.sub(b"?", data))
        declared, _ = tokenize.detect_encoding(ascii_only.readline)
        if declared != "utf-8":
            data.decode(declared)
            return None
    except (SyntaxError, UnicodeDecodeError):
        return None  # Python reports this when it compiles the file.
    message = "is not UTF-8: save the file as UTF-8, or name its encoding in the first line: "
    message += "# -*- coding: cp1252 -*-"
    return Problem(message, file, place.line, None, place.found)
