"""A version that no preflight could try on real requests goes live with a standby."""

import pytest

from grampus.domain.service import ADMIT_UNTRIED
from grampus.ledger.runs.commands import DrainWorker
from grampus.ledger.services.commands import RestartService, RetireReplica, StopService
from grampus.ledger.services.queries.requests import list_probations, list_retiring
from grampus.ledger.services.queries.services import list_endpoints
from grampus.ledger.services.queries.standbys import STANDBY_MS
from grampus.protocol import VersionTraffic
from grampus.scheduler.core.retiring import SILENT_MS, Retirements
from grampus.scheduler.core.service_update import judge_probation
from tests.unit.ledger.test_ledger_service_preflight import STEPS, Book


def admitted(action=ADMIT_UNTRIED, **settings):
    book = Book(**settings)
    book.set(2)
    book.settle()
    book.do(book.verdict(action))
    book.settle()
    return book


def table(book):
    views = list_endpoints(book.queries)
    return sorted((each.model, each.is_standby, each.compares_answers) for each in views)


def judge(book, **counts):
    (probation,) = list_probations(book.queries)
    return judge_probation(
        probation, book.at, VersionTraffic("web", 1), VersionTraffic("web", 2, **counts)
    )


@pytest.mark.parametrize("replicas", [1, 3])
def test_one_old_replica_stays_until_the_new_version_has_proven_itself(replicas):
    book = admitted(replicas=replicas)
    assert table(book) == [(1, True, False), *[(2, False, True)] * replicas]
    assert (book.service().live, book.service().updating) == (2, False)
    assert judge(book, requests=99, good=99) is None
    book.do(judge(book, requests=100, good=100))
    book.settle()
    assert (table(book), list_retiring(book.queries)) == ([(2, False, False)] * replicas, [])


def test_a_version_that_fails_is_rolled_back_and_still_answered_for():
    book = admitted(replicas=3)
    command = judge(book, requests=5, non_finite=5, missed=5)
    assert "NaN" in command.reason
    assert "rollout web retry`, and then `finish`" in command.reason
    book.do(command)
    assert table(book) == [(1, False, False), *[(2, False, True)] * 2]
    book.settle()
    assert table(book) == [(1, False, False)] * 3
    for action in ("retry", "finish"):
        book.by_hand(action)
    book.settle()
    assert table(book) == [(2, False, False)] * 3


def test_only_its_deadline_ends_a_standby_and_with_it_the_probation():
    book, retirements = admitted(), Retirements()
    (standby,) = retiring = list_retiring(book.queries)
    for now in (0, 2 * SILENT_MS):
        assert retirements.decide(now, standby.since + STANDBY_MS - 1, retiring, ["a"]) == []
    assert retirements.decide(0, standby.since + STANDBY_MS, retiring, ["a"]) == retiring
    book.do(RetireReplica(book.at, "web", standby.run, standby.since))
    assert judge(book).has_passed


@pytest.mark.parametrize(
    "change",
    [
        lambda book: book.set(3),
        lambda book: book.by_hand("finish"),
        lambda book: book.do(RestartService(book.at, "web", "ann")),
        lambda book: book.do(StopService(book.at, "web", "ann")),
        lambda book: book.do(DrainWorker(book.at, "w1", True, "ann")),
    ],
)
def test_a_standby_makes_room(change):
    book = admitted()
    change(book)
    assert not any(each.is_standby for each in list_retiring(book.queries))
    assert 1 not in book.served()


@pytest.mark.parametrize("settings", [{"action": "admit"}, {"steps": STEPS}])
def test_replayed_versions_and_canaries_need_none(settings):
    book = admitted(**settings)
    assert not any(each.is_standby for each in list_endpoints(book.queries))


@pytest.mark.parametrize("settings", [{}, {"repeat": False}, {"checks_answers": False}])
def test_gateways_keep_only_requests_that_may_be_replayed(settings):
    views = list_endpoints(Book(**settings).queries)
    assert {each.is_replayed for each in views} == {not settings}


def test_a_model_that_does_not_load_is_rejected():
    book = Book()
    book.is_broken = lambda run: book.model_of(run) == 2
    book.set(2)
    for _ in range(3):
        book.settle()
        book.end(next(key for key, run in book.live.items() if book.is_broken(run)))
        book.at += 60_000
    assert ("rollout web finish" in book.service().rejected, book.served()) == (True, {1})
