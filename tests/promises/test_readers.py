"""Reports get the rows that the plain model says."""

import os
import re
from functools import cache

import pytest

from tests.promises.readers.histories import generate
from tests.promises.readers.model import Model
from tests.promises.readers.player import play

LOADERS = "appends", "replaces"
SHORT = [(seed, loader) for seed in range(12) for loader in LOADERS]
LONG = [(seed, x) for seed in range(200 * int(os.environ.get("SOAK", "1"))) for x in LOADERS]
HISTORIES = [
    pytest.param(SHORT, id="short"),
    pytest.param(LONG, id="long", marks=pytest.mark.more_seeds),
]
today = cache(play)


def check(seed, loader, reports):
    expected = Model(loader).play(generate(seed))
    for (number, wanted), got in zip(expected.items(), reports, strict=True):
        assert got.rows == wanted.rows, (seed, loader, number)
        assert len(got.warnings) == bool(wanted.passed_over), (seed, loader, number)
        for text in got.warnings:
            _, *named, advice = re.findall(r"stock@(\w+)", text)
            assert (list(map(int, named)), advice) == (wanted.passed_over[:3], "latest")


@pytest.mark.parametrize("histories", HISTORIES)
def test_reports_get_the_rows_and_warnings_of_the_model(histories):
    for history in histories:
        check(*history, today(*history))


#: For each rule: the function below `grampus.ledger` that carries it out, and one that doesn't.
REMOVALS = {
    "indirect readers get a new load": (
        "runs.apply.datasets.date_versions._pass_down",
        lambda *_: None,
    ),
    "a skipped writer leaves its base": ("runs.apply.flow.leave_bases", lambda *_: None),
    "other writes warn": ("runs.dataset_flow.selection.why_passed_over", lambda *_: ""),
}


@pytest.mark.teeth
@pytest.mark.parametrize("rule", REMOVALS)
def test_the_model_fails_without_a_rule(rule, monkeypatch):
    function, replacement = REMOVALS[rule]
    monkeypatch.setattr(f"grampus.ledger.{function}", replacement)
    with pytest.raises(AssertionError):
        [check(*history, play(*history)) for history in SHORT]
