"""Reads a response as its caller would, and lines up the outputs of two versions."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from grampus.datasets.records.bodies import find_tensors, read_tensors, split_json
from grampus.datasets.records.chats import is_stream, read_choices, read_stream
from grampus.datasets.records.rows import UNREADABLE

#: The keys that lead to a value in a row. `ITEMS` stands for all items of a list.
Place = tuple[str, ...]
ITEMS = "[]"
#: A chat's whole message is one generated text, because it may call a tool or not.
MESSAGE: Place = ("chat message",)
#: How much is compared: of a list, of a row or a response, and of all responses.
MAX_ITEMS, MAX_VALUES, MAX_DEPTH, MAX_OUTPUTS = 128, 2_000, 8, 2_000
TEXT, INTEGER, FLOAT, LIST, OBJECT = "text", "an integer", "a float", "a list", "an object"
_KINDS = {
    str: TEXT, int: INTEGER, float: FLOAT, list: LIST, dict: OBJECT, bool: "a boolean",
    bytes: "data that isn't JSON",
}  # fmt: skip
#: Numbers beyond this are treated as missing, so that their squares can be added up.
MAX_NUMBER = 1e70
#: A key of fewer private answers isn't shown, because it may come from their requests.
_LEAST_PRIVATE = 10


class Cell(NamedTuple):
    """What one row has in one place. Nulls are left out."""

    kinds: set[str]
    values: list[Any]
    lengths: set[int]


Row = dict[Place, Cell]


class Answer(NamedTuple):
    #: The first of its `size` rows.
    rows: list[Row]
    size: int


class Pair(NamedTuple):
    """The answers to one request."""

    live: Answer
    new: Answer
    #: A second answer of the live version, which shows what varies by itself.
    again: Answer | None = None
    #: The number of rows in the request, or 0 if that is unknown.
    asked: int = 0
    #: True if it was chosen for its rare label, so that it would distort a share.
    is_extra: bool = False
    #: True if nothing of it may be shown.
    is_private: bool = False


class RowId(NamedTuple):
    request: int
    row: int


@dataclass
class Output:
    place: Place
    live: dict[RowId, Cell] = field(default_factory=dict)
    new: dict[RowId, Cell] = field(default_factory=dict)
    again: dict[RowId, Cell] = field(default_factory=dict)
    #: How messages call it. Viewers read them, and an occasional key may come from a request.
    name: str = "an optional output"

    @property
    def is_prediction(self) -> bool:
        """True for a model's only output, and for the result of an estimator's `predict`."""
        return self.place in (("predict",), ("predictions",), ("predictions", "predict"))


def split_rows(body: bytes) -> list[Any]:
    """Unlike the table of records, these rows keep the names and the nesting that callers see."""
    try:
        if is_stream(body):
            return [{MESSAGE[0]: str(read_stream(body))}]
        value, binary = split_json(body)
        match value:
            case _ if tensors := find_tensors(value, "outputs"):
                return _split_tensors(read_tensors(tensors, binary))
            case {"choices": [{"message": dict()}, *_] as choices}:
                return [{MESSAGE[0]: str(read_choices(choices))}]
            case {"choices": [{"text": str(text)}, *_]}:
                return [{MESSAGE[0]: text}]
            case {"predictions": list(rows), **others}:
                others.pop("ignored", None)  # It lists inputs.
                first = [{"predictions": row, **others} for row in rows[:1]]
                return first + [{"predictions": row} for row in rows[1:]]
        return [value]
    except UNREADABLE:
        return [hashlib.sha256(body).digest()]


def _split_tensors(tensors: dict[str, Any]) -> list[Any]:
    sizes = {len(each) if type(each) is list else -1 for each in tensors.values()}
    if len(sizes) > 1 or -1 in sizes:
        # An output for the whole request must not change how the others are read.
        most = max(*sizes, 1)
        tensors = {
            name: each if type(each) is list and len(each) == most else [each] * most
            for name, each in tensors.items()
        }
    return [dict(zip(tensors, row, strict=True)) for row in zip(*tensors.values(), strict=True)]


def read_answer(body: bytes) -> Answer:
    return as_answer(split_rows(body))


def as_answer(rows: Sequence[Any]) -> Answer:
    found, room = [], MAX_VALUES
    for each in rows:
        row, used = _flatten(each)
        found.append(row)
        room -= used
        if room <= 0:
            break
    return Answer(found, len(rows))


def _flatten(whole: Any) -> tuple[Row, int]:
    """Also returns the number of values. Once there are many, each list adds only one item."""
    row: Row = defaultdict(lambda: Cell(set(), [], set()))
    pending: list[tuple[Place, Any]] = [((), whole)]
    for place, value in pending:
        cell = row[place]
        if value is None or (type(value) in (int, float) and not abs(value) < MAX_NUMBER):
            continue
        cell.kinds.add(_KINDS[type(value)])
        if len(place) == MAX_DEPTH:
            continue
        if type(value) is dict:
            pending += [((*place, key), value[key]) for key in sorted(value)[:MAX_OUTPUTS]]
        elif type(value) is list:
            cell.lengths.add(len(value))
            most = MAX_ITEMS if len(pending) < MAX_VALUES else 1
            pending += [((*place, ITEMS), item) for item in value[:most]]
        else:
            cell.values.append(value)
    return dict(row), len(pending)


def line_up(pairs: Sequence[Pair]) -> dict[Place, Output]:
    """Returns the live version's outputs, each after the list or object that contains it."""
    outputs: dict[Place, Output] = {}
    rows = [
        (RowId(request, at), pair)
        for request, pair in enumerate(pairs)
        for at in range(min(len(pair.live.rows), len(pair.new.rows)))
    ]
    for id, pair in rows:
        for place, cell in pair.live.rows[id.row].items():
            if place not in outputs and len(outputs) < MAX_OUTPUTS:
                outputs[place] = Output(place)
            if place in outputs:
                outputs[place].live[id] = cell
    for id, pair in rows:
        for place, cell in pair.new.rows[id.row].items():
            if place in outputs:
                outputs[place].new[id] = cell
        if pair.again is not None and id.row < len(pair.again.rows):
            for place, cell in pair.again.rows[id.row].items():
                if place in outputs:
                    outputs[place].again[id] = cell
    least = _LEAST_PRIVATE if any(each.is_private for each in pairs) else 0
    for output in outputs.values():
        requests = len({id.request for id in output.live})
        if 2 * requests > len(pairs) and requests < least and not output.is_prediction:
            output.name = "an output"
        elif 2 * requests > len(pairs):
            keys = ".".join(key for key in output.place if key != ITEMS)
            output.name = f"`{keys.removeprefix('predictions.')[:60]}`" if keys else "the response"
    return outputs
