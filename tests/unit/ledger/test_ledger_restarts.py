"""A task says that it was started again."""

from __future__ import annotations

import pytest

from grampus.domain.flow.elements import element_index
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Retry, Shell, Task
from grampus.ledger.runs.flow_commands import AddItems, DecideTasks, Decision
from tests.support.worlds.runs_book import Book

STOPPED = {"state": AttemptState.CANCELLED, "exit": -15, "error": "the worker was stopped"}
LOST = {"state": AttemptState.LOST, "exit": None, "error": "gone"}


@pytest.mark.parametrize(
    ("ends", "said"),
    [
        ([STOPPED], "started again, because attempt 1 was cancelled: the worker was stopped"),
        ([STOPPED, LOST], "started again 2 times, last because attempt 2 was lost: gone"),
        ([STOPPED | {"exit": None}], ""),
        ([{"state": AttemptState.FAILED, "exit": 1}], ""),
    ],
)
def test_only_an_interrupted_attempt_counts(ends: list[dict[str, object]], said: str) -> None:
    book = Book(Task("a", Shell("x"), retry=Retry(max=1, delay=0)))
    book.submit("r1")
    for number, end in enumerate([*ends, {}], 1):
        book.start("r1", attempt=number, at=20)
        book.end(number, **end)
    (task,) = book.queries.tasks("r1")
    assert (task.state, task.restarted) == ("SUCCEEDED", said)


def test_a_map_names_its_element() -> None:
    book = Book(Task("a", Shell("x"), map=[1, 2, 3]))
    book.submit("r1")
    key = "r1", 0, book.ledger.database.value("SELECT opened FROM work")
    items = AddItems(5, book.epoch, *key, 0, ((3, b"[1,2,3]"),))
    book.do(items, DecideTasks(5, book.epoch, (Decision(*key, "go", total=3),)))
    for number, (element, attempt) in enumerate([(0, 1), (0, 2), (2, 1), (2, 2)], 1):
        book.start("r1", element_index(0, element), attempt, at=20)
        book.end(number, **(LOST if attempt == 1 else {}))
    said = "started again for a.2 and 1 more, because its attempt 1 was lost: gone"
    assert book.queries.tasks("r1")[0].restarted == said
