"""What a preflight has found is recorded, and no finding stands in the way of a rollback."""

import pytest
from msgspec.structs import replace

from grampus.api.datasets.records import StoredRecords
from grampus.cli.definitions import load_all
from grampus.datasets.records.listing import Difference, Listing, Segment, without_orphans
from grampus.domain.service import REJECT_DIFFERENT, confirmation_advice
from grampus.domain.workflow import Service, StepwiseUpdate
from grampus.errors import InvalidInput
from grampus.ledger.alerts.commands import AddAlertRule
from grampus.ledger.models.commands import RollBackModelAlias
from grampus.ledger.models.queries import read_version
from grampus.ledger.services.commands import (
    RecordFindings,
    RestartService,
    RollBackService,
    StopService,
)
from grampus.ledger.services.queries.findings import list_unscored, read_findings
from grampus.ledger.services.queries.story import read_service_story
from grampus.sdk.loading.load import to_yaml
from tests.unit.ledger.test_ledger_service_preflight import Book


def history(book):
    return [line.text for line in read_service_story(book.queries, "web", 200)]


def roll_out(book, version, action):
    book.set(version)
    book.settle()
    book.do(replace(book.verdict(action), reason=confirmation_advice("web")))
    book.settle()


def test_findings_are_recorded_once_and_belong_to_one_try():
    book = Book()
    book.set(2)
    found = RecordFindings(
        book.at, "web", 2, book.verdict("").since, "a; b", (("holdout_r2", 0.5),)
    )
    assert [book.do(found), book.do(found)] == ["done", "done"]
    assert history(book).count("revision 2 (m@2): a; b") == 1
    assert read_version(book.queries, "m", 2).metrics["holdout_r2"] == 0.5
    book.do(book.verdict("reject"))
    assert read_findings(book.queries, "web") == ["a", "b"]
    book.at += 1
    book.by_hand("retry")
    assert book.do(found) == "stale"
    assert read_findings(book.queries, "web") == []


def test_a_live_version_is_scored_once():
    book = Book()
    assert [each.live.model for each in list_unscored(book.queries)] == ["m@1"]
    book.do(RecordFindings(book.at, "web", 1, None, "scored", (("holdout_r2", 0.5),)))
    assert (list_unscored(book.queries), read_findings(book.queries, "web")) == ([], ["scored"])
    for setting in ("repeat", "compares", "checks_answers"):
        assert list_unscored(Book(**{setting: False}).queries) == []


@pytest.mark.parametrize(
    ("settings", "why"),
    [
        ({"repeat": False}, "has `repeat: false`"),
        ({"repeat": False, "gate": "evaluate"}, "has `repeat: false`"),
        ({"checks_answers": False}, "has `answers: false`"),
        ({}, "was stopped"),
    ],
)
def test_a_version_without_a_replay_gets_a_note(settings, why):
    book = Book(**settings)
    if not settings:
        book.do(StopService(book.at, "web", "ann"))
    book.set(2)
    assert f"revision 2 (m@2): it wasn't tried, because the service {why}" in history(book)


def test_a_deliberate_change_takes_one_command_even_during_a_probation():
    book = Book(StepwiseUpdate(steps=(100,)))
    roll_out(book, 2, "admit")
    roll_out(book, 3, REJECT_DIFFERENT)
    assert book.service().probation == 1
    book.by_hand("finish")
    assert book.phases()[-1] == {3}
    book.do(RollBackService(book.at, "web", "ann"))
    assert book.phases()[-1] == {2}
    assert "rollbacks are never held back" in read_findings(book.queries, "web")[0]


def test_a_rollback_serves_an_earlier_version_that_was_just_held_back():
    book = Book()
    roll_out(book, 2, "admit")
    roll_out(book, 1, REJECT_DIFFERENT)
    book.do(RollBackModelAlias(book.at, "m", "prod", 1, None, "ann"))
    assert book.phases()[-1] == {1}


def test_turning_the_comparison_off_replaces_no_replica():
    book = Book()
    before, book.compares = book.keys("web"), False
    book.serve(alias="prod")
    book.settle()
    assert (book.keys("web"), book.service().live) == (before, 2)


def test_examples_expire_with_their_records():
    examples = tuple(Difference(at, "id", "x", "m@1", "a", 2, "m@2", "b") for at in (5, 10, 20))
    listing = without_orphans(Listing(100, 0, (Segment("", 1, 1, 10, 20),), differences=examples))
    assert listing.differences == examples[1:]
    assert StoredRecords(None, listing, now=110).differences == [examples[2]]


def load(folder, gates, program="model: m@prod"):
    (folder / "web.yaml").write_text(f"service: web\n{program}\nupdate: {{gates: {{{gates}}}}}\n")
    return load_all([str(folder / "web.yaml")])[0].workflow


@pytest.mark.parametrize(
    ("gates", "expected"),
    [
        ("compare: false", Service(compares=False)),
        ("disagreement: 12.5%", Service(max_disagreement=0.125)),
        ("disagreement: 0%", Service(max_disagreement=0)),
    ],
)
def test_each_gate_is_one_line(tmp_path, gates, expected):
    workflow = load(tmp_path, gates)
    assert workflow.service == expected
    assert gates in to_yaml(workflow)


@pytest.mark.parametrize(
    ("gates", "program"),
    [
        ("compare: false", "shell: x"),
        ("disagreement: 101%", "model: m"),
        ("disagreement: 1%, answers: false", "model: m"),
        ("disagreement: 1%", "model: m\nrepeat: false"),
    ],
)
def test_a_gate_without_effect_is_refused(tmp_path, gates, program):
    with pytest.raises(InvalidInput, match=r"update\.gates"):
        load(tmp_path, gates, program)


def alerts_after(book, findings, action="admit"):
    """Rolls out a version, and returns a function that gives the texts of all alerts."""
    book.do(AddAlertRule(book.at, ("warning",), "*", "team", "ann"))
    book.set(2)
    book.settle()
    book.do(RecordFindings(book.at, "web", 2, book.verdict("").since, findings, ()))
    book.do(book.verdict(action))
    book.settle()
    return lambda: [text for (text,) in book.queries.database.query("SELECT text FROM alert")]


@pytest.mark.parametrize("steps", [None, StepwiseUpdate(steps=(10, 100))])
def test_a_version_that_goes_live_with_warnings_raises_one_alert(steps):
    book = Book(steps)
    alerts = alerts_after(book, "a note; warning: far; off; warning: worse")
    if steps:
        assert alerts() == []
        book.by_hand("continue")
        book.settle()
    for command in (RestartService, RollBackService):
        book.do(command(book.at, "web", "ann"))
        book.settle()
    assert alerts() == [
        "revision 2 (m@2) went live with a warning: far; off; worse."
        " To go back: grampus service rollback web"
    ]
    assert "revision 2 (m@2) goes live with a warning" in history(book)


def test_a_long_warning_leaves_room_for_the_command():
    (text,) = alerts_after(Book(), "warning: " + "x" * 900)()
    assert text.endswith("x…. To go back: grampus service rollback web")


def test_notes_and_rejections_raise_no_warning():
    assert alerts_after(Book(), "a note")() == []
    assert alerts_after(Book(), "warning: far", "reject")() == []


@pytest.mark.parametrize("version", [1, 2])
def test_a_warning_that_is_found_after_it_went_live_raises_one_alert(version):
    book = Book()
    alerts = alerts_after(book, "a note", "admit" if version == 2 else "reject")
    for _ in range(2):
        book.do(RecordFindings(book.at, "web", version, None, "warning: late", ()))
    (text,) = alerts()
    assert text.startswith(f"revision {version} (m@{version}) went live with a warning: late")
    assert ("rollback" in text) == (version == 2)
