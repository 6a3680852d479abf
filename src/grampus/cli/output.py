"""Prints results on stdout and messages on stderr, as text, tables or JSON.

Rule: with `-o json`, stdout contains exactly one JSON document, or one per line for a stream.
Colours appear only on a terminal and without NO_COLOR. Control characters in text of tasks are
escaped, so that they cannot move the cursor. Only `run logs` prints them unchanged.
"""

from __future__ import annotations

import os
import re
import shutil
import sys
import unicodedata
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, redirect_stdout
from datetime import datetime
from typing import TextIO

import msgspec

#: Width of a key's value in a table, in terminal cells.
MAX_VALUE_WIDTH = 60
_COLOURS = {
    "SUCCEEDED": "32",
    "LIVE": "32",
    "leads": "32",
    "READY": "32",
    "RUNNING": "36",
    "STARTING": "36",
    "FAILED": "31",
    "TIMED_OUT": "31",
    "LOST": "31",
    "silent": "31",
    "waits": "31",
    "UNHEALTHY": "31",
    "TROUBLED": "31",
    "UPSTREAM_FAILED": "33",
    "RETRYING": "33",
    "CANCELLING": "33",
    "CANCELLED": "33",
    "PAUSED": "33",
    "behind": "33",
    "SILENT": "33",
    "UNREACHABLE": "33",
    "MOVING": "33",
    "STOPPING": "33",
    "DRAINED": "33",
    "DRAINING": "33",
    "QUEUED": "2",
    "WAITING": "2",
    "SKIPPED": "2",
    "ENDED": "2",
}


#: Minimum width of the first and of any other column on a narrow terminal, in cells. A run ID has
#: 12.
MIN_FIRST_WIDTH, MIN_WIDTH = 12, 8
#: Control characters other than tabs and line feeds, and those that reverse the direction of text.
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")
#: A word that `paint` has coloured.
_PAINTED = re.compile(r"(\x1b\[(?:2|3[1236])m[\w: ]+\x1b\[0m)")
_NUMBER = re.compile(r"[-+](?:\d+(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d+)?")


def note(text: str) -> None:
    """Prints a message on stderr. If stderr is closed, the command continues without messages."""
    parts = _PAINTED.split(text) if has_colours(sys.stderr) else [text]
    parts[::2] = map(escape_lines, parts[::2])
    try:
        print("".join(parts), file=sys.stderr, flush=True)
    except OSError:
        discard_output(sys.stderr)


def discard_output(stream: TextIO) -> None:
    """Redirects the stream to /dev/null, so that later writes cannot fail."""
    null = os.open(os.devnull, os.O_WRONLY)
    os.dup2(null, stream.fileno())
    os.close(null)


@contextmanager
def stdout_to_stderr() -> Iterator[None]:
    """Redirects stdout to stderr inside the block, also for child processes."""
    sys.stdout.flush()
    kept = os.dup(1)
    try:
        os.dup2(2, 1)
        with redirect_stdout(sys.stderr):
            yield
    finally:
        sys.stderr.flush()
        os.dup2(kept, 1)
        os.close(kept)


def print_json(value: object) -> None:
    """Prints the only JSON document of a command."""
    data = msgspec.json.format(msgspec.json.encode(value), indent=2)
    print_data(_json_text(data))


def _json_text(data: bytes) -> str:
    """Escapes the control characters that JSON allows in strings. The value stays the same."""
    return _CONTROL.sub(lambda found: f"\\u{ord(found[0]):04x}", data.decode())


def print_data(text: str) -> None:
    """Prints a result, and ignores a closed pipe: the command must still finish its work, and its
    exit code must not depend on the reader."""
    try:
        print(text, flush=True)
    except BrokenPipeError:
        discard_output(sys.stdout)


def print_line(text: str) -> None:
    """Prints one line that may contain text from users."""
    print(escape(text))


def print_result(text: str) -> None:
    """Prints a value: escaped on a terminal, and unchanged in a pipe or file."""
    print_data(escape_lines(text) if sys.stdout.isatty() else text)


def print_json_line(value: object) -> None:
    """Prints one JSON document of a stream, on one line."""
    print(_json_text(msgspec.json.encode(value)), flush=True)


def has_colours(stream: TextIO) -> bool:
    """Returns True if the stream is a terminal on which colours are allowed."""
    return stream.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"


def paint(text: str, state: str, stream: TextIO) -> str:
    """Returns `text` in the colour of `state`, or unchanged if the stream has no colours."""
    code = _COLOURS.get(state)
    return f"\x1b[{code}m{text}\x1b[0m" if code and has_colours(stream) else text


def print_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Prints a table on stdout.

    On a terminal, columns are shortened to fit its width: first the last and the first column, then
    the widest of the others. In a pipe nothing is shortened."""
    head = [escape(name) for name in head]
    cells = [[escape(cell) for cell in row] for row in rows]
    widths = [max(map(_width, column)) for column in zip(head, *cells, strict=True)]
    room = shutil.get_terminal_size().columns if sys.stdout.isatty() else None
    if room is not None and len(head) > 1:
        _fit_columns(widths, [_width(name) for name in head], room)
        cells = [[*map(truncate, row[:-1], widths), row[-1]] for row in cells]
    for number, row in enumerate([list(head), *cells]):
        line = ""
        for cell, width in zip(row[:-1], widths, strict=False):
            padded = cell + " " * (width - _width(cell) + 2)
            line += paint(padded, cell, sys.stdout) if number else padded
        used = sum(widths[:-1]) + 2 * (len(widths) - 1)
        last = row[-1] if room is None else truncate(row[-1], max(room - used, MIN_WIDTH))
        line += paint(last, last, sys.stdout) if number else last
        print(line.rstrip())


def _fit_columns(widths: list[int], heads: Sequence[int], room: int) -> None:
    """Reduces `widths` in place to fit `room` cells. No column between the first and the last gets
    narrower than its heading."""
    between = 2 * (len(widths) - 1)
    rest = sum(widths[1:-1]) + between + MIN_WIDTH
    widths[0] = min(widths[0], max(room - rest, MIN_FIRST_WIDTH))
    for column in sorted(range(1, len(widths) - 1), key=lambda n: -widths[n]):
        over = sum(widths[:-1]) + between + MIN_WIDTH - room
        least = max(heads[column], MIN_WIDTH)
        widths[column] -= max(min(over, widths[column] - least), 0)


def escape(text: str) -> str:
    """Returns `text` on one line, with control characters as escape sequences."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else _shown(c) for c in text)


def escape_lines(text: str) -> str:
    """Like `escape`, but keeps line breaks and tabs."""
    return _CONTROL.sub(lambda found: _shown(found[0]), text)


def csv_text(text: str) -> str:
    """Returns a CSV field that spreadsheets won't take for a formula. Numbers stay as they are."""
    text = escape_lines(text)
    is_formula = text.lstrip().startswith(("=", "+", "-", "@")) and not _NUMBER.fullmatch(text)
    return f"'{text}" if is_formula else text


def param_text(value: object) -> str:
    """Returns the value of a param as `-p NAME=VALUE` takes it: a text as it is, others as JSON."""
    return value if isinstance(value, str) else msgspec.json.encode(value).decode()


def truncate(text: str, width: int) -> str:
    """Returns `text` in at most `width` terminal cells, with `…` at the end if it was cut."""
    if _width(text) <= width:
        return text
    kept, used = [], 1
    for character in text:
        used += _width(character)
        if used > width:
            break
        kept.append(character)
    return "".join(kept) + "…"


def short_duration(ms: float | None) -> str:
    """Formats milliseconds as 0.4s, 12s, 3m05s, 2h07m or 4d03h; None gives an empty string."""
    if ms is None:
        return ""
    seconds = max(ms, 0) / 1000
    if seconds < 9.95:
        return f"{seconds:.1f}s"
    whole = round(seconds)
    if whole < 60:
        return f"{whole}s"
    if whole < 3600:
        return f"{whole // 60}m{whole % 60:02}s"
    if whole < 86400:
        return f"{whole // 3600}h{whole % 3600 // 60:02}m"
    return f"{whole // 86400}d{whole % 86400 // 3600:02}h"


def short_size(size: int) -> str:
    """Formats a number of bytes as 517 B, 1.2 MB or 24 GB. A MB is a million bytes."""
    if size < 1000:
        return f"{size} B"
    number, units = size / 1000, ["kB", "MB", "GB", "TB"]
    while number >= 999.5 and len(units) > 1:
        number /= 1000
        del units[0]
    return f"{number:.1f} {units[0]}" if number < 9.95 else f"{number:,.0f} {units[0]}"


def to_ms(time: datetime | None) -> int | None:
    return None if time is None else round(time.timestamp() * 1000)


def ago(time: datetime, now: int) -> str:
    """Returns how long `time` is before `now`, as `3m05s ago`. `now` is in wall milliseconds."""
    return f"{short_duration(now - round(time.timestamp() * 1000))} ago"


def _shown(character: str) -> str:
    if character in "\n\r\t":
        return " "
    return character.encode("unicode_escape").decode()


def _width(text: str) -> int:
    if text.isascii():
        return len(text)
    return sum(
        0 if unicodedata.combining(c) else 2 if unicodedata.east_asian_width(c) in "WF" else 1
        for c in text
    )


def format_value(value: bytes) -> str:
    """Returns a key's value as text, shortened, or its size if it is not UTF-8."""
    try:
        text = value.decode()
    except UnicodeDecodeError:
        return f"({len(value)} bytes)"
    return text if len(text) <= MAX_VALUE_WIDTH else text[: MAX_VALUE_WIDTH - 1] + "…"


def count_text(number: int, noun: str) -> str:
    """Returns a number with its noun, such as `1 run` or `1,200 runs`."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"
