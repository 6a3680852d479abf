"""How the values of a trial get from its element to its experiment."""

import json
from collections import namedtuple
from datetime import date
from unittest.mock import Mock

import pytest

from grampus.domain.flow import item_params
from grampus.domain.flow.elements import element_index
from grampus.domain.flow.item_params import describe_items
from grampus.domain.flow.outline import Opaque
from grampus.domain.tracking.mlflow_address import SWEEP_TAG
from grampus.domain.workflow import Python, Shell, Task, Workflow
from grampus.ledger.experiments import element_params
from grampus.ledger.experiments.element_params import trial_values
from grampus.ledger.runs.graph import Graph
from grampus.tasks.tracking.mlflow_runs import as_pairs
from grampus.tasks.tracking.relay.mirror import _logged_params
from tests.support.worlds.family import CLEAN, Family, start
from tests.support.worlds.runs_book import Book

LARGE = json.dumps("x" * 20_000).encode()
PICKLED = b'{"params":[{"a":[1,2]},null],"pickles":["A","B","C","D"]}'


def loop(*calls):
    tasks = [Task(f"fit_{n}", Python("m:fit", args, ("tree",))) for n, args in enumerate(calls)]
    tasks += [Task("other", Python("m:other")), Task("shell", Shell("true"))]
    return Graph(Workflow("w", tuple(tasks)), Mock(), Mock())


def test_settings_are_described_and_data_is_only_named():
    items = [
        {"day": date(2026, 1, 2), 0: (True, None, 1, 0.5), "frame": Opaque("DataFrame")},
        namedtuple("Trial", "rows text")([0] * 501, "x" * 2_001),
        float("nan"),
        ["x" * 2_000] * 9,
    ]
    assert repr(describe_items(items)) == repr(
        [
            {"day": "2026-01-02", "0": [True, None, 1, 0.5], "frame": "<DataFrame>"},
            {"rows": "<501 values>", "text": "<2,001 characters>"},
            {"item": "nan"},
            None,
        ]
    )


def test_a_value_at_the_limits_is_kept():
    items = [{"rows": [0] * 500, "text": "x" * 2_000}]
    assert describe_items(items) == items


def test_the_descriptions_of_a_list_have_a_limit(monkeypatch):
    monkeypatch.setattr(item_params, "MAX_TOTAL", 200)
    assert describe_items(["x" * 90] * 5) == [{"item": "x" * 90}] * 2


@pytest.mark.parametrize(
    ("piece", "values"),
    [
        (b"[null,%b,2]" % LARGE, [b"null", LARGE, b"2"]),
        (PICKLED, [b'{"a":[1,2]}', b"", b"", b""]),
        (b'{"pickles":["A"]}', [b""]),
    ],
    ids=range(3),
)
def test_a_trial_has_its_values_or_a_warning(monkeypatch, piece, values):
    monkeypatch.setattr(element_params, "add_warning", warn := Mock())
    tx = Mock(db=Book().ledger.database)
    tx.db.execute("INSERT INTO map_items VALUES ('r', 0, 5, ?)", (piece,))
    for number, expected in enumerate(values, 5):
        assert trial_values(tx, loop(), "r", element_index(0, number), b"{}") == expected
    assert warn.call_count == values.count(b"")


@pytest.mark.parametrize(("items", "values"), [([1], b'{"lr":1}'), (None, b"")])
def test_a_mapped_sub_workflow_is_a_trial(items, values):
    world = Family(CLEAN, Workflow("sweep", (start("clean", map=items),)))
    world.submit("sweep")
    while world.decide():
        pass
    tx = Mock(db=world.ledger.database)
    run = world.value("SELECT child FROM sub_run")
    assert trial_values(tx, loop(), run, 0, b'{"lr":1}') == values
    both = trial_values(tx, loop({"k": 1}, {"k": 2}), run, 0, b'{"lr":1}')
    assert json.loads(both) == json.loads(values or "{}") | {"k": 1}


@pytest.mark.parametrize(
    ("calls", "values"),
    [
        ([{"lr": 1}], [b""]),
        ([{"lr": 1, "seed": 0}, {"lr": 2, "seed": 0}], [b'{"lr":1}', b'{"lr":2}']),
        ([{"lr": "{{ params.lr }}"}, {}, {"lr": 2}], [b"", b"", b'{"lr":2}']),
        ([{"c": {"lr": 1, "n": "{{ params.n }}"}}, {"c": {"lr": 2}}], [b'{"lr":1}', b'{"lr":2}']),
        ([{"tree": ["value", 1]}, {"data": "x" * 20_000}], [b"", b""]),
    ],
)
def test_the_calls_of_a_loop_are_trials(calls, values):
    db, graph = Book().ledger.database, loop(*calls)
    for index, expected in enumerate(values):
        assert trial_values(Mock(db=db), graph, "r", index, b"{}") == expected


@pytest.mark.parametrize(("tag", "fixed"), [('["lr"]', ["seed"]), ("7", ["lr", "seed"])])
def test_a_resumed_run_can_replace_the_params_from_its_sweep(tag, fixed):
    data = {"params": as_pairs({"lr": "1", "seed": "2"}), "tags": as_pairs({SWEEP_TAG: tag})}
    assert list(_logged_params(data)) == fixed
