"""How `--only outdated --wait` goes from round to round, against a scripted cluster."""

import json
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from grampus.cli.backfill.rounds import MAX_REPEATS, Repair
from grampus.cli.deadline import TimeoutReached
from grampus.cli.options import Format
from grampus.cli.run.rerun_plan import find_dependents
from grampus.errors import Forbidden, OutcomeUnknown
from grampus.sdk.answers import Backfill, BackfillPreview, PlannedDate


def day(number):
    return datetime(2026, 1, number, tzinfo=UTC)


def plan(*days, circle=()):
    dates = tuple(PlannedDate(schedule="w", tick=day(each), cause="read t") for each in days)
    return BackfillPreview(
        workflow="w", version=1, ticks=len(days), runs=len(days), first=day(1), last=day(1),
        dates=dates, circle=circle,
    )  # fmt: skip


class Backfills:
    """Each script has the answers of one method, or its errors."""

    def __init__(self, plans, states):
        self.plans, self.states, self.asked, self.ids, self.known = plans, states, [], [], {}

    def preview(self, **asked):
        self.asked.append(asked)
        if isinstance(answer := self.plans.pop(0), BaseException):
            raise answer
        return answer

    def start(self, id, **asked):
        self.ids.append(id)
        if isinstance(state := self.states.pop(0), BaseException):
            raise state
        self.known[id] = Backfill(
            id=id, workflow="w", version=1, state=state, first=day(1), last=day(1), ticks=1,
            succeeded=1, created=day(1), ended=day(1),
        )  # fmt: skip
        return self.known[id]

    def show(self, id):
        """A backfill's count of outdated dates changes with each later round."""
        return replace(self.known[id], outdated=len(self.known))


@pytest.fixture
def repair(capsys, monkeypatch):
    monkeypatch.setattr("grampus.sdk.http.waiting.MAX_INTERVAL_MS", 0)

    def call(*plans, states=("SUCCEEDED",) * 9):
        cluster = Backfills(list(plans), list(states))
        it = Repair(SimpleNamespace(backfills=cluster), "w", None, "2026-01-09", True, "stop", 1, 9)
        code = it.finish(it.preview(), Format.json, None)
        out, err = capsys.readouterr()
        return code, out and json.loads(out), err, cluster

    return call


def test_it_repeats_in_the_same_scope_and_prints_one_document(repair):
    code, document, err, cluster = repair(plan(2, 5), plan(3), plan(5), plan())
    assert (code, document["id"], document["rounds"]) == (0, cluster.ids[0], 3)
    assert [each["id"] for each in document["backfills"]] == cluster.ids
    assert [each.pop("since") for each in cluster.asked] == [None] + [cluster.ids[0]] * 3
    assert all(each == cluster.asked[0] for each in cluster.asked)
    assert (cluster.asked[0]["last"], cluster.asked[0]["dependents"]) == ("2026-01-09", True)
    assert "round 2: 1 date of w" in err
    assert "after 3 runs, no date of w or its dependents is outdated in that range" in err


@pytest.mark.parametrize(("state", "expected"), [("FAILED", 1), ("PAUSED", 1), ("CANCELLED", 5)])
def test_it_stops_unless_a_round_succeeds(repair, state, expected):
    code, document, err, _ = repair(plan(1), plan(2), states=["SUCCEEDED", state])
    assert (code, document["backfills"][-1]["state"]) == (expected, state)
    assert document["outdated"] == 2
    assert "backfill start w --only outdated --to 2026-01-09 --dependents --wait" in err


def test_it_names_a_circle(repair):
    code, document, err, _ = repair(plan(1), plan(1, circle=("w of 1", "v of 1")))
    assert (code, document["circle"], document["rounds"]) == (1, ["w of 1", "v of 1"], 1)
    assert "w of 1 -> v of 1 -> w of 1" in err
    assert "--dependents --accept" in err


def test_it_ends_although_something_else_keeps_changing_the_input(repair):
    code, document, err, _ = repair(*[plan(1)] * 9)
    assert (code, document["rounds"], document["circle"]) == (1, MAX_REPEATS, [])
    assert "w of 2026-01-01 00:00 is outdated again" in err


def test_a_new_leader_gets_the_same_request(repair):
    lost = OutcomeUnknown("no answer")
    code, _, _, cluster = repair(plan(1), lost, plan(), states=[lost, "SUCCEEDED"])
    assert (code, cluster.ids) == (0, [cluster.ids[0]] * 2)


@pytest.mark.parametrize("error", [Forbidden("not yours")])
def test_it_goes_step_by_step_if_it_cannot_look_ahead(repair, error):
    code, _, _, cluster = repair(error, plan(1), plan())
    assert (code, [each["look_ahead"] for each in cluster.asked]) == (0, [True, False, False])


def test_the_timeout_covers_all_rounds(repair):
    code, document, err, _ = repair(plan(1), plan(2), TimeoutReached())
    assert (code, document["rounds"]) == (130, 2)
    assert "whatever is left" in err


def test_it_prints_no_document_before_it_has_started(repair):
    assert repair(plan(1), states=[KeyboardInterrupt()])[:2] == (130, "")


@pytest.mark.parametrize(("cause", "expected"), [("bf-first", ["b", "c"]), ("arun", ["c"])])
def test_it_finds_all_backfills_of_a_repair_whatever_their_times(cause, expected):
    newest_first = [("c", cause, 2), ("other", "", 2), ("b", cause, 1)]
    views = [SimpleNamespace(id=id, cause=by, created=at) for id, by, at in newest_first]
    client = SimpleNamespace(backfills=SimpleNamespace(list=lambda limit: views))
    assert [each.id for each in find_dependents(client, cause)] == expected
