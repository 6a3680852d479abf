"""Workflows that call workflows. Each caller also runs as plain Python."""

import zlib
from collections import Counter
from dataclasses import dataclass
from datetime import date
from pathlib import Path
from typing import NamedTuple

from grampus import task, workflow


@dataclass
class Model:
    size: int


class Tuned(Model):
    pass


class Pair(NamedTuple):
    left: object
    right: object


class Table:
    """Like a data frame, it has no JSON form."""

    def __repr__(self):
        return "Table()"


@task
def make():
    Path("made.txt").write_text("content")
    return {
        "rates": {2024: 0.2},
        "model": Tuned(1),
        "groups": [[Table(), date(2024, 1, 2)], [Path("made.txt")]],
        "file": Path("made.txt"),
    }


@task
def numbers():
    return list(range(30_000))


@task
def show(value):
    return value.read_text() if isinstance(value, Path) else repr(value)


@task
def check(key="bad"):
    return {"bad": 3, key: {"bad": 3}[key]}


@workflow
def typed(rates: dict, model: Model, file: Path, many: list[int], day: date, plain):
    return Pair(show(file), (rates, model, sum(many), day, plain))


@workflow(dynamic=True)
def dynamic_leaf(items, extra=1):
    return [each.read_text() if isinstance(each, Path) else each for each in items], extra


@workflow
def each_of(items):
    return {1: show.map(items), "nested": dynamic_leaf(items, Pair(1, 2))}


def calls():
    made = make()
    first = typed(made["rates"], made["model"], made["file"], numbers(), date(2024, 5, 6), 3)
    return show([first, each_of.map(made["groups"])])


@workflow
def from_graph():
    return calls()


@workflow(dynamic=True)
def from_function():
    return calls() + repr(dynamic_leaf([], Counter("aab")))


@task
def chunks(extra=None):
    return {"parts": [list(range(30_000)), [7], list(range(5, 40_000))], "extra": extra}


@task
def digest(value):
    return zlib.crc32(repr(value).encode())


@workflow
def digest_of(part: list[int]):
    return digest(part)


@workflow
def large_elements():
    plain, pickled = chunks(), chunks(make()["model"])
    mapped = chunks.map([None, make()["model"]])
    return [
        digest.map([mapped[0]["parts"][2], mapped[1]["parts"][0]]),
        digest.map(mapped[1]["parts"]),
        digest_of.map(mapped[1]["parts"]),
        digest.map([numbers(), {"inside": plain}]),
        digest.map(plain["parts"]),
        digest.map(pickled["parts"]),
        digest_of.map(plain["parts"]),
    ]


@workflow
def gate(key: str):
    return check()[key]


@workflow
def gates(keys: list[str]):
    return check.map(keys)


@workflow
def outer_gates(keys: list[str]):
    return gates(keys)


@workflow(dynamic=True)
def catches():
    found = [gate("bad")]
    for call in (lambda: gate("in an expression"), lambda: outer_gates(["bad", "in a task"])):
        try:
            call()
        except KeyError as error:
            found.append(error.args)
    return repr(found)
