"""What the ledger does for the requests to a service: retiring, probation, and callers' errors."""

import pytest

from grampus.domain.workflow import Scaling, StepwiseUpdate
from grampus.ledger.alerts.commands import AddAlertRule
from grampus.ledger.models.commands import DeleteModelVersion
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.services.commands import (
    ControlUpdate,
    DeleteService,
    EndProbation,
    FollowLoad,
    ReportErrors,
    RestartService,
    RetireReplica,
    RollBackService,
    ScaleService,
    StopService,
)
from grampus.ledger.services.queries.requests import list_probations, list_retiring, list_watched
from grampus.ledger.services.queries.services import list_endpoints
from grampus.ledger.services.queries.story import read_service_story
from tests.support.worlds.model_services_book import ModelServices
from tests.support.worlds.services_book import ServiceBook

STEPS = StepwiseUpdate(steps=(10, 100), least=5)


def busy_service(**options):
    """Returns a book with one replica that has open requests, and that replica."""
    book = ServiceBook()
    book.apply(**options)
    book.settle()
    book.busy = set(book.live.values())
    return book, next(iter(book.busy))


def routed(book):
    return [each.run for each in list_endpoints(book.queries)]


def finish_requests(book):
    book.busy.clear()
    book.settle()


def is_exclusive(book):
    return book.queries.graph("web", 1).workflow.service.exclusive


REASONS = {
    "update": lambda book: book.apply(text="serve 2", exclusive=is_exclusive(book)),
    "restart": lambda book: book.do(RestartService(book.at, "web", "ann")),
    "scale": lambda book: book.do(ScaleService(book.at, "web", 0, "ann")),
    "stop": lambda book: book.do(StopService(book.at, "web", "ann")),
    "delete": lambda book: book.do(DeleteService(book.at, "web", "ann")),
    "drain": lambda book: book.drain(next(iter(book.live))[0]),
}


@pytest.mark.parametrize("exclusive", [False, True])
@pytest.mark.parametrize("reason", REASONS)
def test_a_replica_finishes_its_requests_whatever_ends_it(reason, exclusive):
    book, old = busy_service(exclusive=exclusive)
    REASONS[reason](book)
    book.settle()
    assert old in book.live.values()
    assert old not in routed(book)
    assert not exclusive or len(book.live) == 1
    (retiring,) = list_retiring(book.queries)
    assert retiring.deadline - retiring.since == (60_000 if exclusive else 300_000)
    finish_requests(book)
    assert old not in book.live.values()
    assert not list_retiring(book.queries)


def test_the_newest_definition_sets_the_deadline():
    book, _ = busy_service()
    book.apply(text="serve 2", drain=7_000)
    book.settle()
    (retiring,) = list_retiring(book.queries)
    assert retiring.deadline - retiring.since == 7_000
    assert book.service().members[-1].reason == "is finishing its open requests"


@pytest.mark.parametrize("how", ["crash", "silent"])
@pytest.mark.parametrize("reason", ["update", "delete"])
def test_a_retiring_replica_that_is_lost_ends_and_does_not_start_again(reason, how):
    book, old = busy_service()
    (key,) = book.live
    REASONS[reason](book)
    book.settle()
    book.end(key) if how == "crash" else book.fall_silent(key[0])
    book.at += 60_000
    book.settle()
    assert old not in book.live.values()
    assert not list_retiring(book.queries)


def test_a_rollback_takes_back_the_replica_that_is_still_retiring():
    book, old = busy_service()
    book.apply(text="serve 2")
    book.settle()
    (late,) = list_retiring(book.queries)
    book.do(RollBackService(book.at, "web", "ann"))
    assert routed(book) == [old]
    assert book.do(RetireReplica(book.at, "web", old, late.since)) == "stale"
    book.settle()
    assert list(book.live.values()) == [old]


def test_a_late_decision_does_not_end_a_replica_that_is_retiring_for_the_second_time():
    book, run = busy_service()
    book.do(ScaleService(book.at, "web", 0, "ann"))
    (late,) = list_retiring(book.queries)
    for replicas in (1, 0):
        book.do(ScaleService(book.at, "web", replicas, "ann"))
    assert book.do(RetireReplica(book.at, "web", run, late.since)) == "stale"
    assert [each.run for each in list_retiring(book.queries)] == [run]


def test_a_restart_takes_back_no_replica():
    book, old = busy_service()
    book.do(StopService(book.at, "web", "ann"))
    book.do(RestartService(book.at, "web", "ann"))
    book.settle()
    assert len(routed(book)) == 1
    assert old not in routed(book)


@pytest.mark.parametrize(
    "settings", [{"scaling": Scaling(min=1, max=3)}, {"concurrency": 4}, {"drain": 1_000}]
)
def test_new_settings_restart_nothing_and_take_no_steps(settings):
    book, old = busy_service(update=STEPS)
    book.apply(update=STEPS, **settings)
    view = book.service()
    assert (view.live, view.updating, view.probation) == (2, False, 0)
    assert [member.run for member in view.members] == routed(book) == [old]
    assert list_endpoints(book.queries)[0].concurrency == settings.get("concurrency", 0)


def with_alerts(book):
    book.do(AddAlertRule(book.at, ("failed", "recovered"), "*", "ops", "ann"))
    return book


def alerts(book):
    return list(book.ledger.database.query("SELECT event, text FROM alert ORDER BY revision"))


def control(book, action):
    answer = book.do(ControlUpdate(book.at, "web", 0, 0, 0, action, "", "ann"))
    book.settle()
    return answer


def promote(book, text):
    book.apply(text=text, update=STEPS)
    book.settle()
    control(book, "continue")


def command_of(book):
    return book.queries.graph("web", book.service().live).tasks[0].action.command


@pytest.fixture
def promoted():
    """A service whose second revision went live without requests."""
    book = with_alerts(ServiceBook())
    promote(book, "serve 1")
    promote(book, "serve 2")
    return book


def judge(book, has_passed, version=None):
    version = version or book.service().live
    answer = book.do(EndProbation(book.at, "web", version, has_passed, "all 5 failed"))
    book.settle()
    return answer


def test_a_revision_that_fails_its_probation_is_rolled_back_for_good(promoted):
    view = promoted.service()
    assert (view.probation, view.note) == (1, "on probation until it has had 5 requests")
    judge(promoted, False)
    text = "revision 2 failed its probation, and is rolled back: all 5 failed"
    assert alerts(promoted) == [("failed", text)]
    promoted.apply(text="serve 2", update=STEPS)
    promoted.settle()
    assert (command_of(promoted), promoted.service().updating) == ("serve 1", False)
    assert not list_probations(promoted.queries)


def test_a_new_range_does_not_end_a_probation(promoted):
    promoted.apply(text="serve 2", update=STEPS, scaling=Scaling(min=1, max=2))
    assert (promoted.service().live, promoted.service().probation) == (3, 1)
    judge(promoted, False)
    assert command_of(promoted) == "serve 1"
    assert isinstance(promoted.do(RollBackService(promoted.at, "web", "ann")), Refusal)


def test_a_probation_waits_for_the_next_canary_and_goes_on_if_that_is_rejected(promoted):
    promoted.apply(text="serve 3", update=STEPS)
    promoted.settle()
    assert [each.may_roll_back for each in list_probations(promoted.queries)] == [False, False]
    assert isinstance(judge(promoted, False), Refusal)
    control(promoted, "reject")
    assert [each.may_roll_back for each in list_probations(promoted.queries)] == [True]
    judge(promoted, False)
    assert command_of(promoted) == "serve 1"


def test_enough_requests_in_the_steps_leave_no_trace_of_a_probation(promoted):
    promoted.apply(text="serve 3", update=STEPS)
    judge(promoted, True, version=3)
    control(promoted, "continue")
    assert (promoted.service().live, promoted.service().note) == (3, "")
    assert not any(
        "probation" in each.text for each in read_service_story(promoted.queries, "web", 99)
    )
    assert not list_probations(promoted.queries)


@pytest.mark.parametrize("end", ["passed", "finished", "failed"])
def test_the_predecessors_model_is_kept_during_the_probation(end):
    book = ModelServices(STEPS)
    book.serve(alias="prod")
    book.settle()
    book.set(2)
    book.settle()
    control(book, "continue")
    delete = DeleteModelVersion(book.at, "m", 1, "ann")
    assert "grampus service rollout web finish" in book.do(delete).reason
    control(book, "finish") if end == "finished" else judge(book, end == "passed")
    if end == "failed":
        book.serve(alias="prod")
        book.settle()
        assert book.answering() == [1]
        assert book.service().alias_rejected
    else:
        assert book.do(delete) == "deleted"


@pytest.fixture
def failing():
    book = with_alerts(ServiceBook())
    book.apply(scaling=Scaling(min=0, max=1))
    book.settle()
    for _ in range(2):
        book.do(ReportErrors(book.at, "web", 1, "9 of 9 requests failed"))
    return book


def test_a_service_whose_callers_get_errors_has_failed_although_its_replicas_are_ready(failing):
    text = "callers get errors: 9 of 9 requests failed"
    failing.tell(next(iter(failing.live)), reason="still ready")
    failing.do(FollowLoad(failing.at, "web", 0, "asleep"))
    assert (failing.service().note, alerts(failing)) == (text, [("failed", text)])
    assert [bool(each.errors) for each in list_watched(failing.queries)] == [True]
    failing.do(ReportErrors(failing.at, "web", 1, ""))
    assert (failing.service().errors, alerts(failing)[1:]) == ("", [("recovered", "")])


def test_errors_end_with_new_replicas_and_a_late_report_changes_nothing(failing):
    failing.apply(scaling=Scaling(min=0, max=2))
    assert failing.service().errors
    failing.apply(text="fixed")
    failing.settle()
    failing.do(ReportErrors(failing.at, "web", 1, "9 of 9 requests failed"))
    assert (failing.service().errors, alerts(failing)[1:]) == ("", [("recovered", "")])


def test_newer_numbers_replace_those_of_lasting_errors_without_another_alert(failing):
    story = read_service_story(failing.queries, "web", 99)
    failing.do(ReportErrors(failing.at, "web", 1, "90 of 90 requests failed"))
    assert (failing.service().errors, len(alerts(failing))) == ("90 of 90 requests failed", 1)
    assert read_service_story(failing.queries, "web", 99) == story


def test_a_stopped_service_has_no_errors(failing):
    failing.do(StopService(failing.at, "web", "ann"))
    assert (failing.service().errors, list_watched(failing.queries)) == ("", [])
    assert len(alerts(failing)) == 1
