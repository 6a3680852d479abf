"""The output of one cell as JupyterLab would show it, within a limit. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

#: An output as a notebook stores it.
Output = dict[str, Any]
#: What each output counts in addition to its text, so that empty ones have a limit too.
_OVERHEAD = 100
_CONTROL = re.compile("(\r|\n|\b)")
LEFT_OUT = "\n[Some output was left out here, because there was too much to keep]\n"


@dataclass(eq=False)
class _Display:
    output: Output
    size: int
    id: str


@dataclass
class _Stream:
    name: str
    #: The text before the last line, which nothing can change any more.
    done: list[str] = field(default_factory=list)
    done_size: int = 0
    line: str = ""
    cursor: int = 0

    @property
    def size(self) -> int:
        return _OVERHEAD + self.done_size + len(self.line)

    @property
    def text(self) -> str:
        return "".join(self.done) + self.line

    def write(self, text: str) -> None:
        """A progress bar redraws its line after a carriage return or backspaces."""
        if self.cursor == len(self.line) and "\r" not in text and "\b" not in text:
            lines, newline, text = text.rpartition("\n")
            if newline:
                self._end_line(lines)
        for part in filter(None, _CONTROL.split(text)):
            if part == "\n":
                self._end_line("")
            elif part == "\r":
                self.cursor = 0
            elif part != "\b":
                self.line = self.line[: self.cursor] + part + self.line[self.cursor + len(part) :]
                self.cursor += len(part)
            elif self.cursor:
                self.line = self.line[: self.cursor - 1] + self.line[self.cursor + 1 :]
                self.cursor -= 1

    def _end_line(self, rest: str) -> None:
        self.done.append(f"{self.line}{rest}\n")
        self.done_size += len(self.done[-1])
        self.line, self.cursor = "", 0


class CellOutput:
    def __init__(self) -> None:
        self._items: list[_Stream | _Display] = []
        self._displays: dict[str, list[_Display]] = {}
        self.size = 0

    def write(self, name: str, text: str) -> None:
        last = self._items[-1] if self._items else None
        if isinstance(last, _Stream) and last.name == name:
            self.size -= last.size
            last.write(text)
            self.size += last.size
        else:
            self._append(_stream(name, text))

    def add(self, output: Output, size: int, display_id: str = "") -> None:
        self._append(_Display(output, size + _OVERHEAD, display_id))

    def update(self, output: Output, size: int, display_id: str) -> bool:
        """Returns False if no output has this ID."""
        for display in self._displays.get(display_id, ()):
            self.size += size + _OVERHEAD - display.size
            display.output, display.size = output, size + _OVERHEAD
        return display_id in self._displays

    def remove(self, display_id: str) -> None:
        for display in self._displays.pop(display_id, ()):
            self._items.remove(display)
            self.size -= display.size

    def clear(self) -> None:
        self._items, self._displays, self.size = [], {}, 0

    def shorten(self, limit: int) -> None:
        """Drops the middle. It leaves a quarter of `limit` free, so that this is seldom needed."""
        head = list(_take(self._items, limit // 4, from_end=False))
        tail = list(_take(reversed(self._items), limit // 2, from_end=True))
        self.clear()
        for item in (*head, _stream("stderr", LEFT_OUT), *reversed(tail)):
            self._append(item)

    def stored(self) -> list[Output]:
        return [
            stream_output(each.name, each.text) if isinstance(each, _Stream) else each.output
            for each in self._items
        ]

    def for_page(self) -> Iterator[tuple[Output, str]]:
        """Yields each output with its display ID. A stream also restores its cursor."""
        for item in self._items:
            if isinstance(item, _Display):
                yield item.output, item.id
            else:
                back = "\r" + item.line[: item.cursor] if item.cursor < len(item.line) else ""
                yield stream_output(item.name, item.text + back), ""

    def _append(self, item: _Stream | _Display) -> None:
        self._items.append(item)
        self.size += item.size
        if isinstance(item, _Display) and item.id:
            self._displays.setdefault(item.id, []).append(item)


def stream_output(name: str, text: str) -> Output:
    return {"output_type": "stream", "name": name, "text": text}


def _stream(name: str, text: str) -> _Stream:
    stream = _Stream(name)
    stream.write(text)
    return stream


def _take(
    items: Iterable[_Stream | _Display], room: int, from_end: bool
) -> Iterator[_Stream | _Display]:
    for item in items:
        if isinstance(item, _Stream) and item.text == LEFT_OUT:
            return
        if item.size > room:
            if isinstance(item, _Stream) and (room := room - _OVERHEAD) > 0:
                yield _stream(item.name, item.text[-room:] if from_end else item.text[:room])
            return
        room -= item.size
        yield item
