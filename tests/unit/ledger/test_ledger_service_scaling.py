"""The ledger keeps a service within its bounds, and ends a replica only once it is unused."""

import pytest

from grampus.domain.service import WORKBENCH
from grampus.domain.unused import UNUSED_MS
from grampus.domain.workflow import Scaling, StepwiseUpdate
from grampus.ledger.models.commands import DeleteModelVersion, RollBackModelAlias
from grampus.ledger.services.commands import (
    FollowLoad,
    RetireReplica,
    RollBackService,
    ScaleService,
    StopService,
)
from grampus.ledger.services.plan import Replica
from grampus.ledger.services.queries.requests import list_retiring
from grampus.ledger.services.queries.scaling import list_scaled
from grampus.ledger.services.queries.services import list_endpoints, list_model_users
from grampus.ledger.services.scaling import choose_leaving
from tests.support.worlds.model_services_book import ModelServices
from tests.support.worlds.services_book import BROKEN, ServiceBook

RULES = Scaling(min=0, max=3)


def follow(book, replicas, unused=()):
    """Returns the replicas that are leaving afterwards."""
    book.do(FollowLoad(book.at, "web", replicas, "load"))
    for run, since in unused:
        book.do(RetireReplica(book.at, "web", run, since))
    book.settle()
    return [(each.run, each.since) for each in list_retiring(book.queries)]


def running_and_routed(book):
    return len(book.live), len(list_endpoints(book.queries))


def crash(book):
    for _ in range(3):
        book.at += 60_000
        book.settle()
        book.end(next(key for key, run in book.live.items() if book.is_broken(run)))


@pytest.fixture
def book():
    """A service that is asleep."""
    book = ServiceBook()
    book.apply(scaling=RULES)
    book.settle()
    follow(book, 0, follow(book, 0))
    assert not book.live
    return book


def test_leaving_replicas_run_until_they_are_unused_and_can_return(book):
    follow(book, 9)
    outdated = follow(book, 0)
    assert running_and_routed(book) == (3, 0)
    follow(book, 3)
    assert running_and_routed(book) == (3, 3)
    leaving = follow(book, 1)
    follow(book, 1, outdated)
    assert running_and_routed(book) == (3, 1)
    follow(book, 1, leaving)
    assert running_and_routed(book) == (1, 1)


def test_stop_ends_leaving_replicas_and_load_starts_none(book):
    follow(book, 2)
    follow(book, 1)
    book.do(StopService(book.at, "web", "ann"))
    book.do(FollowLoad(book.at, "web", 3, "load"))
    book.settle()
    assert (book.live, list_scaled(book.queries)) == ({}, [])


def test_updates_and_rollbacks_wake_the_service(book):
    book.apply(text="serve 2", scaling=RULES)
    book.settle()
    assert book.service().live == 2
    follow(book, 0, follow(book, 0))
    book.do(RollBackService(book.at, "web", "ann"))
    book.settle()
    assert (book.service().live, book.service().ready) == (3, 1)


def test_a_broken_canary_is_rejected_and_the_service_sleeps_again(book):
    book.apply(text=BROKEN, scaling=RULES, update=StepwiseUpdate(steps=(10, 100)))
    crash(book)
    book.settle()
    assert book.service().rejected
    assert not list_scaled(book.queries)[0].stays_awake
    follow(book, 0, follow(book, 0))
    assert not book.live


def test_requests_wait_for_the_live_version_beside_a_broken_one(book):
    book.apply(text=BROKEN, scaling=RULES)
    crash(book)
    assert running_and_routed(book)[1] == 1
    assert not list_scaled(book.queries)[0].cannot_start


def test_a_service_that_only_crashes_cannot_start():
    book = ServiceBook()
    book.apply(text=BROKEN, scaling=RULES)
    crash(book)
    assert list_scaled(book.queries)[0].cannot_start


@pytest.mark.parametrize(("given", "expected"), [(None, 1), (0, 0), (2, 2)])
def test_only_a_definition_makes_the_number_fixed(book, given, expected):
    assert "follows its load" in book.do(ScaleService(book.at, "web", 2, "ann")).reason
    book.apply(replicas=given)
    assert (book.service().replicas, book.service().scaling) == (expected, "")


def sleep(book):
    book.settle()
    follow(book, 0, follow(book, 0))
    assert not book.live


@pytest.fixture
def models():
    """A sleeping service that follows `m@prod`."""
    book = ModelServices()
    book.scaling = RULES
    book.serve(alias="prod")
    sleep(book)
    return book


def serving(book):
    return [each.serving for each in list_model_users(book.queries)]


def test_a_sleeping_service_follows_its_alias_and_keeps_its_model(models):
    models.set(2)
    sleep(models)
    assert serving(models) == [2]
    assert "web uses m@2" in models.do(DeleteModelVersion(models.at, "m", 2, "ann")).reason
    assert models.do(RollBackModelAlias(models.at, "m", "prod", None, None, "ann")) == (2, 1)
    sleep(models)
    assert serving(models) == [1]
    models.do(StopService(models.at, "web", "ann"))
    assert serving(models) == [None]


def test_a_rollback_returns_to_a_version_that_only_a_sleeping_service_has_served(models):
    models.steps = StepwiseUpdate(steps=(10, 100))
    models.serve("wary", alias="prod")
    models.settle()
    for version in (2, 3):  # `wary` is still trying 2 when 3 comes and goes.
        models.set(version)
        models.settle()
    models.do(FollowLoad(models.at, "web", 0, "load"))
    models.set(1)
    models.settle()
    assert models.do(RollBackModelAlias(models.at, "m", "prod", None, None, "ann")) == (1, 3)


def replica(run, version=1, **fields):
    return Replica(run, version, **{"placed": True, "ready": True} | fields)


A, B, C = map(replica, "abc")
STARTING, WAITING = replica("s", ready=False), replica("w", ready=False, placed=False)
#: The number wanted, the replicas, and those that are leaving before and afterwards.
LEAVING = {
    "the newest leave": (1, [A, B, C], "", "bc"),
    "a starting one leaves before a ready one": (1, [STARTING, A], "", "s"),
    "a waiting one goes first, and is up to the plan": (1, [WAITING, STARTING], "", ""),
    "a stopping one holds no place": (1, [replica("x", stopping=True), A], "", ""),
    "a draining one holds no place": (1, [replica("x", draining=True), A], "", ""),
    "an unreachable one holds no place": (1, [replica("x", unreachable=True), A], "", ""),
    "a leaving one stays so": (1, [A, B], "a", "a"),
    "only as many return as are wanted": (2, [A, B, C], "bc", "c"),
    "a ready one returns in place of a starting one": (1, [STARTING, A], "a", "s"),
    "a starting one returns if it is wanted": (2, [A, STARTING], "s", ""),
    "but not in place of another": (1, [replica("x", ready=False), STARTING], "s", "s"),
    "each version has its own places": (1, [A, B, replica("x", 2), replica("y", 2)], "", "by"),
    "so have outdated replicas": (1, [replica("x", outdated=True), A], "", ""),
}


@pytest.mark.parametrize("case", LEAVING)
def test_which_replicas_leave(case):
    wanted, replicas, before, after = LEAVING[case]
    assert choose_leaving(wanted, replicas, set(before)) == set(after)


@pytest.mark.parametrize(("least", "most", "expected"), [(0, 2, 2), (4, 5, 4), (1, 5, 3)])
def test_new_bounds_apply_at_once(book, least, most, expected):
    follow(book, 3)
    book.apply(scaling=Scaling(min=least, max=most))
    book.settle()
    assert [each.replicas for each in list_scaled(book.queries, "web")] == [expected]
    assert list_scaled(book.queries, "other") == []


def notebook_server(version=0):
    book = ServiceBook(version=version)
    book.apply(WORKBENCH)
    book.settle()
    return book


def let_sleep(book):
    book.do(FollowLoad(book.at, WORKBENCH, 0, "no requests"))
    for each in list_retiring(book.queries):
        book.do(RetireReplica(book.at, WORKBENCH, each.run, each.since))
    book.settle()


def test_a_single_notebook_server_sleeps_and_wakes():
    book = notebook_server()
    (scaled,) = list_scaled(book.queries)
    assert scaled.rules == Scaling(min=0, max=1, down_after=UNUSED_MS)
    let_sleep(book)
    assert not book.live
    book.do(FollowLoad(book.at, WORKBENCH, 5, "load"))
    book.settle()
    assert running_and_routed(book) == (1, 1)


@pytest.mark.parametrize("is_asleep", [False, True])
@pytest.mark.parametrize("replicas", [0, 1, 2])
def test_any_other_number_of_notebook_servers_is_fixed(replicas, is_asleep):
    book = notebook_server()
    if is_asleep:
        let_sleep(book)
    for wanted in (replicas, 1):
        book.do(ScaleService(book.at, WORKBENCH, wanted, "ann"))
        book.settle()
        assert len(list_endpoints(book.queries)) == wanted
        assert len(list_scaled(book.queries)) == (wanted == 1)
        let_sleep(book)
        assert len(book.live) == (0 if wanted == 1 else wanted)
