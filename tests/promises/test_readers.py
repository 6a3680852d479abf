"""Reports get the rows that the plain model says, and differ from a release only on purpose."""

import json
import os
import re
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest

from tests.promises.differences import patterns_for, unexplained, unused
from tests.promises.readers.histories import DATED, generate
from tests.promises.readers.model import Model
from tests.promises.readers.player import Report, play
from tests.promises.releases import COMPARED, unpack_program

LOADERS = "appends", "replaces"
#: Seed 29 is the first in which a report gets the writer of a run by hand that then fails.
SHORT = [(seed, loader) for seed in (*range(12), 29) for loader in LOADERS]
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
    "a run by hand reloads its date": ("succeeded_ticks.reloads._find_date", lambda *_: None),
    "an event's run doesn't": ("succeeded_ticks.reloads.how_started", lambda *_: "by hand"),
    "nor does one with other params": ("succeeded_ticks.reloads.changed_params", lambda *_: []),
    "indirect readers get it": ("runs.apply.datasets.date_versions._pass_down", lambda *_: None),
    "a skipped writer leaves its base": ("runs.apply.flow.leave_bases", lambda *_: None),
    "other writes warn": ("runs.dataset_flow.selection.why_passed_over", lambda *_: ""),
}


@pytest.mark.parametrize("rule", REMOVALS)
def test_the_model_fails_without_a_rule(rule, monkeypatch):
    function, replacement = REMOVALS[rule]
    monkeypatch.setattr(f"grampus.ledger.{function}", replacement)
    with pytest.raises(AssertionError):
        [check(*history, play(*history)) for history in SHORT]


def played_by(program, histories):
    done = subprocess.run(
        [sys.executable, "-m", "tests.promises.readers.player", program],
        input=json.dumps(histories),
        env=os.environ | {"PYTHONPATH": str(program)},
        cwd=Path(__file__).parents[2],
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    return [[Report(*each) for each in reports] for reports in json.loads(done.stdout)]


def name_difference(actions, number, wanted, before, now):
    """Returns a key of `differences.toml`, or None if the report is the same."""
    action = actions[number]
    if before.rows == now.rows:
        if bool(before.warnings) == bool(now.warnings):
            return None
        return f"readers/warning/{'added' if now.warnings else 'removed'}"
    if now.rows != wanted.rows:
        return "readers/wrong"
    if now.rows[-1] > before.rows[-1]:
        return f"readers/newer/{wanted.load}/{action.kind}"
    passed = "other_writes" if now.warnings else "later_dates"
    if action.kind == "follows_relay" and ("skipped", action.date) in actions[:number]:
        return f"readers/older/skipped/{passed}"  # The relay has only seen the skipped run.
    loads = [x.kind for x in actions[:number] if x.kind in DATED and x.date == action.date]
    if loads[-1] == "skipped":
        return f"readers/older/skipped/{passed}"  # It may have been reloaded by hand since.
    return f"readers/older/{wanted.load}/{passed}"


@pytest.mark.parametrize("histories", HISTORIES)
@pytest.mark.parametrize("release", COMPARED)
def test_each_difference_from_a_release_has_a_reason(release, histories, tmp_path):
    released, found = played_by(unpack_program(COMPARED[release], tmp_path), histories), set()
    for (seed, loader), reports in zip(histories, released, strict=True):
        actions = generate(seed)
        expected = Model(loader).play(actions)
        for number, before, now in zip(expected, reports, today(seed, loader), strict=True):
            found.add(name_difference(actions, number, expected[number], before, now))
    keys, patterns = found - {None}, patterns_for("readers", release)
    assert unexplained(keys, patterns) == []
    assert unused(keys, patterns) == []
