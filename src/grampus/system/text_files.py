"""Turns the bytes of files that people save into text, and says why a file can't be read.

UTF-8, UTF-16 and UTF-32 are accepted, with or without a byte-order mark, because their first bytes
tell them apart. A file that may be binary needs the mark, because packed numbers begin with the
same zeros. A legacy code page is never guessed, because its bytes match several texts. Python files
stay bytes, because workers import them unchanged; `python_fault` checks them.
"""

from __future__ import annotations

import codecs
import contextlib
import io
import re
import tokenize
from collections.abc import Iterator
from contextvars import ContextVar
from json import detect_encoding
from pathlib import Path

from grampus.errors import InvalidInput, Problem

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


def encoding_of(data: bytes, *, needs_mark: bool = False) -> str:
    """Returns the name of a codec that also removes the byte-order mark."""
    found = detect_encoding(data)
    return "utf-8" if needs_mark and found.endswith(("-le", "-be")) else found


def to_text(
    data: bytes, errors: str = "strict", *, is_whole: bool = True, needs_mark: bool = False
) -> str:
    """Returns the text without its byte-order mark. Raises UnicodeDecodeError. Unless `data` is the
    whole file, it may end within a character."""
    decoder = codecs.getincrementaldecoder(encoding_of(data, needs_mark=needs_mark))
    return decoder(errors).decode(data, is_whole)


def decode_text(data: bytes, file: str) -> str:
    """Returns the text of `data`, whose lines end with `\\n`. Raises InvalidInput, with `file` as
    the location."""
    try:
        text = _LINE_ENDS.sub("\n", to_text(data))
    except UnicodeDecodeError as error:
        raise InvalidInput([_decoding_problem(error, file)]) from None
    if fault := _nul_problem(text, file):
        raise InvalidInput([fault])
    return text


def _nul_problem(text: str, file: str) -> Problem | None:
    if "\0" not in text:
        return None
    line = text.count("\n", 0, text.index("\0")) + 1
    return Problem("a NUL character: the file is damaged, or is not text", file, line)


def _decoding_problem(error: UnicodeDecodeError, file: str) -> Problem:
    if error.encoding != "utf-8":
        name = error.encoding.upper()
        return Problem(
            f"begins as {name} but is not valid in that encoding: save it as UTF-8", file
        )
    line = len(error.object[: error.start + 1].splitlines())
    found = f"the byte 0x{error.object[error.start]:02X}"
    message = "is not UTF-8: save the file as UTF-8, or convert it with iconv -f CODEPAGE -t UTF-8"
    return Problem(message, file, line, None, found)


def python_fault(data: bytes, file: str) -> Problem | None:
    """Returns why Python cannot decode the source `data`; None if its encoding is not the
    problem."""
    if not (encoding := encoding_of(data)).startswith("utf-8"):
        message = f"is {encoding[:6].upper()}, which Python does not read: save the file as UTF-8"
        return Problem(message, file)
    try:
        return _nul_problem(data.decode(), file)
    except UnicodeDecodeError as error:
        place = _decoding_problem(error, file)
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
