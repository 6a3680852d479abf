"""Which versions wait for a score, whose run it is, and which rollouts wait for it."""

import pytest
from msgspec.structs import asdict

from grampus.domain.access.roles import Grant, Role
from grampus.domain.workflow import HOLDOUT_CALL, Python, Task, Workflow
from grampus.ledger.access.commands import GrantRole
from grampus.ledger.holdouts.commands import RecordScore, SubmitHoldoutRun
from grampus.ledger.holdouts.queries import choose_group, list_waiting, read_holdout_note
from grampus.ledger.isolation.queries import team_of_run
from grampus.ledger.models.commands import AddVersionWithHoldout
from grampus.ledger.reservations.commands import ReserveGroups
from grampus.ledger.runs.commands import pack_definition
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.ledger.services.queries.preflights import list_preflights
from tests.support.worlds.model_services_book import ModelServices
from tests.unit.ledger.test_ledger_access import Team
from tests.unit.ledger.test_ledger_models import add_command
from tests.unit.ledger.test_ledger_service_preflight import Book


def add(book, text="four", **more):
    book.do(AddVersionWithHoldout(**asdict(add_command("m", text, **more))))


def waiting(book):
    return [(x.new.model, x.live and x.live.model) for x in list_waiting(book.queries, 9)]


@pytest.mark.parametrize("metrics", [(), (("holdout_r2", 0.5),)])
def test_adding_a_version_again_retries_only_if_it_has_no_score(metrics):
    book = ModelServices()
    add(book)
    add(book, "five", learned=True)
    assert waiting(book) == [("m@4", "m@1")]
    assert read_holdout_note(book.queries, "m", 4) == "it is waiting for its score"
    book.do(RecordScore(book.at, "m", 4, "first", metrics))
    book.do(RecordScore(book.at, "m", 4, "second", metrics))
    assert (waiting(book), read_holdout_note(book.queries, "m", 4)) == ([], "first")
    add(book, alias="prod")
    assert waiting(book) == ([] if metrics else [("m@4", "m@1")])


@pytest.mark.parametrize("with_holdout", ["one", "two"])
@pytest.mark.parametrize(
    ("settings", "in_run"),
    [({}, [False]), ({"repeat": False}, [True]), ({"repeat": False, "compares": False}, [])],
)
def test_a_rollout_without_a_replay_waits_for_a_score(settings, in_run, with_holdout):
    book = Book(**settings)
    add(book, with_holdout)
    book.set(2)
    assert [each.is_scored_in_run for each in list_preflights(book.queries)] == in_run
    assert book.phases()[-1] == {1 if in_run else 2}


def test_a_version_gets_its_own_run_only_if_its_preflight_ends_without_a_score():
    book = Book()
    add(book, alias="prod")
    assert waiting(book) == []
    book.do(book.verdict("reject"))
    assert waiting(book) == [("m@4", "m@1")]


@pytest.mark.parametrize(
    ("model", "expected", "group"), [("etl_a", "etl_*", "default"), ("hr_a", "hr_a", "closed")]
)
def test_the_run_has_the_narrowest_team_of_its_model_and_is_not_the_last(model, expected, group):
    team = Team()
    team.do(GrantRole(2, "anna", Grant(Role.AUTHOR, "e*")))
    team.do(ReserveGroups(3, ("closed",), ("hr_*",), "ann"))
    assert choose_group(team.queries, model) == group
    flow = Workflow(f"{model}.holdout", (Task("a", Python(HOLDOUT_CALL), group=group),))
    packed = pack_definition(flow.content())
    command = SubmitHoldoutRun(5, "h", flow.name, 12, packed, b"{}", "key", 0, 5, model)
    assert [team.do(command), team.do(command)] == ["created", "exists"]
    assert team_of_run(team.ledger.database, "h") == expected
    assert "h" not in team.queries.resolve_run("last")


@pytest.mark.parametrize(("call", "version"), [(HOLDOUT_CALL, 12), ("own:predict", 0)])
def test_a_holdout_waits_for_an_upgraded_worker(call, version):
    assert needed_for_task(Task("a", Python(call))) == version
