"""Detects the format of a CSV file, and the rows at which a large one can be divided."""

from __future__ import annotations

import codecs
import csv
import importlib
import io
import mmap
import os
import re
from collections.abc import Callable
from itertools import pairwise
from typing import IO, Any, NamedTuple

import numpy as np

from grampus.system.text_files import encoding_of, to_text
from grampus.tasks.failure import TaskFailure
from grampus.tasks.scoring.csv_quotes import Quotes
from grampus.tasks.scoring.faults import NOT_UTF8, READ_ERRORS, RowFault, damage
from grampus.tasks.scoring.files import COMPRESSIONS, DataFile
from grampus.tasks.scoring.pieces import PIECE_BYTES, WHOLE, Extent

#: The header has to end within this many bytes from the start of the file.
HEAD_BYTES = 1 << 20
#: Maximum number of rows above the header that are not empty.
MAX_TITLE_ROWS = 20
SEPARATORS = ",;\t|"
_QUOTE, _NEWLINE = ord('"'), ord("\n")
_BLOCK = 16 << 20
_EMPTY_ROWS = re.compile(rb"(?:[ ,;\t|]*[\r\n])*")
_NUMBER = re.compile(r" +[-+]?\d+([.,]\d+)?")


class CsvFormat(NamedTuple):
    """The format of a CSV file: columns, separator, line ends and encoding."""

    columns: tuple[str, ...]
    separator: str
    #: End of a line in the header: Windows writes two characters.
    newline: str
    #: The file begins with a byte-order mark, by which Excel recognizes UTF-8.
    has_mark: bool
    #: Encoding of a file that is not UTF-8, or "".
    encoding: str
    #: Offset of the first row after the header, in bytes of UTF-8 without the mark.
    start: int
    #: Number of that row in messages. People count the header as a row.
    first_row: int
    #: There are spaces around the separators, which are not part of the values.
    is_padded: bool


def find_header(path: str, is_header: Callable[[tuple[str, ...]], bool]) -> CsvFormat:
    """Returns the format of a file by the first row that `is_header` accepts, because a title can
    come before it, or else by its first row. Raises TaskFailure."""
    first = found = read_format(path)
    widest = 0
    for _ in range(MAX_TITLE_ROWS):
        # A row that is as wide as the header is no title, but has values or other names.
        width = sum(map(bool, found.columns))
        if width > widest and is_header(found.columns):
            return found
        widest = max(widest, width)
        try:
            found = read_format(path, found.start)
        except TaskFailure:
            break
    return first


def read_format(path: str, start: int = 0) -> CsvFormat:
    """Returns the format of a file by its first line from the offset `start` on. Raises
    TaskFailure."""
    with open_binary(path) as file:
        try:
            head = file.read(HEAD_BYTES)
        except READ_ERRORS as error:
            raise TaskFailure(f"{path}: {damage(error)}") from None
    encoding = encoding_of(head)
    # UTF-8 stays as it is, so that a wrong byte is reported with its row.
    if encoding.startswith("utf-8"):
        data = head.removeprefix(codecs.BOM_UTF8)
    else:
        data = to_text(head, "replace", is_whole=False).encode()
    separator, skipped = "", 0
    if data[:4].lower() == b"sep=":  # Excel writes and reads this line.
        line = data.splitlines(keepends=True)[0]
        separator, skipped = line[4:5].decode(errors="ignore").strip("\r\n"), len(line)
    if empty := _EMPTY_ROWS.match(data, max(skipped, start)):
        skipped = empty.end()
    row = len(data[:skipped].splitlines()) + 1
    size, newline = _first_line(data[skipped:])
    header = data[skipped : skipped + size]
    try:
        if "\0" in header.decode():
            raise RowFault(0, "", NOT_UTF8)
        # The first one is taken for a single column.
        usual = "\t" + SEPARATORS if ".tsv" in os.path.basename(path).lower() else SEPARATORS
        separator = separator or max(usual, key=lambda each: len(_cells(header, each)))
        names = b"".join(Quotes(separator).whole_rows([header], True, HEAD_BYTES))
    except UnicodeDecodeError:
        raise TaskFailure(f"{path}, row {row}: {NOT_UTF8}") from None
    except RowFault as fault:
        raise TaskFailure(f"{path}, row {row}: {fault.text}") from None
    columns = tuple(name.strip() for name in _cells(names, separator))
    if not any(columns):
        raise TaskFailure(f"{path} has no header: its first line has to name the columns")
    has_mark = encoding_of(head, needs_mark=True) != "utf-8"
    other = "" if encoding.startswith("utf-8") else encoding
    start = min(skipped + size + len(newline), len(data))
    is_padded = _is_padded(header, data[start:], separator)
    return CsvFormat(columns, separator, newline, has_mark, other, start, row + 1, is_padded)


def _first_line(data: bytes) -> tuple[int, str]:
    """Returns the size of the first row in bytes, without its line end, and that line end."""
    quoted, may_open, size = False, True, len(data)
    for at, byte in enumerate(data):
        if byte == _QUOTE and (quoted or may_open):
            quoted, may_open = not quoted, True
        elif byte in b"\r\n" and not quoted:
            size = at
            break
        elif byte != ord(" "):
            may_open = chr(byte) in SEPARATORS
    return size, "\r\n" if data[size : size + 2] == b"\r\n" else "\n"


def _cells(row: bytes, separator: str) -> list[str]:
    try:
        return next(csv.reader(io.StringIO(row.decode(), newline=""), delimiter=separator), [])
    except csv.Error:  # A value is too long to be a name.
        return []


def _is_padded(header: bytes, rows: bytes, separator: str) -> bool:
    """Returns True if each separator of the header has a space next to it, or if one follows each
    separator of the first row, even before a number. Otherwise spaces are part of the values: a
    model may have been trained with them."""
    mark = separator.encode()
    names = re.sub(rb'"[^"]*"', b"x", header).split(mark)
    if len(names) > 1 and all(
        left.endswith(b" ") or right.startswith(b" ") for left, right in pairwise(names)
    ):
        return True
    row = re.sub(rb'"[^"]*"', b"x", rows[: _first_line(rows)[0]])
    cells = row.decode(errors="replace").split(separator)[1:]
    return all(cell.startswith(" ") for cell in cells) and any(map(_NUMBER.fullmatch, cells))


def open_binary(path: str) -> IO[bytes]:
    """Opens a file, which may be compressed. Raises TaskFailure."""
    try:
        file: IO[bytes] = (find_opener(path) or open)(path, "rb")
    except OSError as error:
        raise TaskFailure(f"{path} cannot be read: {error.strerror}") from None
    return file


def find_opener(name: str) -> Any:
    """Returns the `open` of the compression that the name of a file stands for, or None."""
    module = COMPRESSIONS.get(os.path.splitext(name)[1].lower())
    return importlib.import_module(module).open if module else None


def divide_csv(file: DataFile) -> list[Extent]:
    """Returns the parts of a large file. Each begins at a row, even if values contain line ends.

    That is certain only if each quote is at the border of a value. Else the file is not divided."""
    found = read_format(file.path)
    if found.encoding or ord(found.separator) > 127:
        return [WHOLE]
    mark = len(codecs.BOM_UTF8) if found.has_mark else 0
    with open(file.path, "rb") as opened:
        with mmap.mmap(opened.fileno(), 0, access=mmap.ACCESS_READ) as content:
            data = np.frombuffer(content, np.uint8)
            try:
                ends = _row_ends(data, found.start + mark, found.separator)
            finally:
                del data
    if not ends:
        return [WHOLE]
    starts = [(found.start + mark, 0), *ends]
    last = [*(at for at, _ in ends), file.size]
    return [Extent(at, end, rows) for (at, rows), end in zip(starts, last, strict=True)]


def _row_ends(data: np.ndarray[Any, Any], start: int, separator: str) -> list[tuple[int, int]]:
    """Returns offsets at which a row begins, about PIECE_BYTES apart, each with the number of rows
    before it. Returns [] if there are quotes within values that are not quoted."""
    borders = np.frombuffer(f'{separator}\r\n"'.encode(), np.uint8)
    ends: list[tuple[int, int]] = []
    quotes_before = rows_before = 0
    for block in range(start, len(data), _BLOCK):
        part = data[block : block + _BLOCK]
        quotes = np.flatnonzero(part == _QUOTE) + block
        is_opening = (np.arange(len(quotes)) + quotes_before) % 2 == 0
        # An opening quote follows a border, and a closing one precedes a border. A quote is also a
        # border, because two quotes within a value stand for one.
        before = data[quotes[is_opening] - 1]
        after = data[np.minimum(quotes[~is_opening] + 1, len(data) - 1)]
        if not (np.isin(before, borders).all() and np.isin(after, borders).all()):
            return []
        lines = np.flatnonzero(part == _NEWLINE) + block
        lines = lines[(np.searchsorted(quotes, lines) + quotes_before) % 2 == 0]
        wanted = (ends[-1][0] if ends else start) + PIECE_BYTES
        while (at := int(np.searchsorted(lines, wanted - 1))) < len(lines):
            border = int(lines[at]) + 1
            if len(data) - border < PIECE_BYTES // 4:
                break  # The last piece would be tiny.
            ends.append((border, rows_before + at + 1))
            wanted = border + PIECE_BYTES
        quotes_before += len(quotes)
        rows_before += len(lines)
    return ends
