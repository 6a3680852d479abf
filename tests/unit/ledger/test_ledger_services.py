"""Services on the real ledger: start, update, crash, loss of a worker; and who answers then."""

from __future__ import annotations

import pytest

from grampus.domain.run import AttemptState
from grampus.ledger.access.commands import AddPerson
from grampus.ledger.runs.commands import Retain
from grampus.ledger.runs.events import EndpointChanged
from grampus.ledger.services import reconcile
from grampus.ledger.services.commands import (
    DeleteService,
    RenewServiceToken,
    ReportHealth,
    RestartService,
    RollBackService,
    ScaleService,
    StopService,
)
from grampus.ledger.services.queries.page_scopes import list_scoped_endpoints
from grampus.ledger.services.queries.services import list_endpoints, list_wanted
from grampus.ledger.services.queries.story import read_service_story
from tests.support.worlds.runs_book import refused
from tests.support.worlds.services_book import BROKEN, ServiceBook


def test_a_service_starts_and_is_updated_one_by_one() -> None:
    book = ServiceBook()
    assert book.apply(replicas=3) == (1, True)
    book.settle()
    before = book.keys()
    assert len(before) == 3
    assert {key["worker"] for key in before.values()} == {"w1", "w2", "w3"}
    assert book.apply(text="serve 2") == (2, True)
    assert book.service().note == "revision 2: 0 of 3 ready: waits for a worker"
    book.settle()
    assert (len(book.keys()), book.fewest) == (3, 3)
    assert not set(before) & set(book.keys())
    view = book.service()
    assert (view.version, view.live, view.ready, view.note) == (2, 2, 3, "")
    assert (view.updating, view.failing) == (False, False)


def test_a_version_that_never_answers_stops_its_update() -> None:
    book = ServiceBook()
    book.apply(replicas=3)
    book.settle()
    before = book.keys()
    book.apply(text=BROKEN)
    book.settle()
    assert book.keys() == before
    (key,) = [key for key, run in book.live.items() if run not in before]
    book.end(key, AttemptState.FAILED)
    # Also when the old one loses a replica, it is kept complete.
    book.fall_silent(book.sessions[0])
    for _ in range(5):
        book.at += 60_000
        book.settle()
    assert len([key for key in book.keys().values() if key["worker"] != "w1"]) == 3
    view = book.service()
    assert (view.version, view.live, view.ready) == (2, 1, 3)
    assert (view.updating, view.failing) == (True, True)


def test_scaling() -> None:
    book = ServiceBook()
    book.apply(replicas=1)
    book.settle()
    assert book.do(ScaleService(book.at, "web", 5, "ann")) == 1
    book.settle()
    assert len(book.keys()) == 5
    book.do(ScaleService(book.at, "web", 2, "ann"))
    book.settle()
    assert (len(book.keys()), book.fewest) == (2, 2)


def test_a_service_says_that_a_restart_can_spread_its_replicas() -> None:
    book = ServiceBook(workers=2)
    book.apply(replicas=2)
    book.settle()
    assert book.service().note == ""
    book.drain(book.sessions[0])
    book.settle()
    # There is no other worker.
    assert (book.service().workers, book.service().note) == (("w2",), "")
    book.drain(book.sessions[0], False)
    book.settle()
    note = "all replicas are on w2: grampus service restart web can spread them"
    assert book.service().note == note
    book.fall_silent(book.sessions[0])
    assert book.service().note == ""


def test_how_many_replicas_services_want() -> None:
    book = ServiceBook()
    for name in ("on", "stopped", "zero"):
        book.apply(name, replicas=0 if name == "zero" else 1)
    book.do(StopService(book.at, "stopped", "ann"))
    assert list_wanted(book.queries) == {"on": 1, "stopped": None, "zero": 0}
    book.do(RestartService(book.at, "stopped", "ann"))
    assert list_wanted(book.queries) == {"on": 1, "stopped": 1, "zero": 0}


def test_a_replica_that_crashes_starts_again_later_each_time_also_after_exit_code_0() -> None:
    book = ServiceBook()
    book.apply(replicas=1)
    waits, ends = [], []
    for count in range(9):
        book.settle()
        (key,) = book.live
        state = AttemptState.SUCCEEDED if count % 2 else AttemptState.FAILED
        assert book.end(key, state, exit=count % 2) == "done"
        assert book.keys() == {}
        (due,) = book.ready.values()
        waits.append(due - book.at + 10)
        ends.append(book.at - 10)
        book.at = due
    assert waits == [1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000, 60_000]
    (replica,) = book.service().members
    assert replica.reason == "it ended 9 times in a row: exit code 0"
    assert replica.down_since == ends[0]
    book.settle()
    (replica,) = book.service().members
    assert (replica.state, replica.down_since) == ("READY", None)
    assert book.service().restarts == 9
    book.settle()
    book.at += 600_000  # it was ready for so long
    (key,) = book.live
    book.end(key)
    (due,) = book.ready.values()
    assert due - book.at + 10 == 1_000


def test_only_the_newest_attempts_and_events_of_a_replica_stay() -> None:
    book = ServiceBook()
    book.apply(replicas=1)
    for _ in range(120):
        book.settle()
        (key,) = book.live
        for ready in (False, True, False):
            book.tell(key, ready, "no answer")
        book.end(key)
        book.at += 60_000
    (replica,) = book.service().members
    assert replica.attempt == 120
    assert book.ledger.database.value("SELECT count(*) FROM attempt") == 50
    assert book.ledger.database.value("SELECT count(*) FROM event WHERE run != ''") < 400
    story = book.queries.story(replica.run, None, None, 1_000)
    assert story is not None
    assert story.lines[0].text == "submitted: web version 1"
    # Retention does not delete it: it has not ended.
    assert book.do(Retain(book.at, book.at + 1, 100)) == []


def test_a_worker_that_is_unreachable_is_replaced_and_what_comes_back_ends() -> None:
    book = ServiceBook()
    book.apply(replicas=3)
    book.settle()
    lost = next(run for run, key in book.keys().items() if key["worker"] == "w1")
    book.fall_silent(book.sessions[0])
    assert book.states() == ["MOVING", "READY", "READY", "STARTING"]
    assert [each.run for each in list_endpoints(book.queries) if each.unreachable] == [lost]
    book.settle()
    assert (len(book.keys()), lost in book.keys()) == (3, False)
    assert book.queries.tasks(lost)[0].attempts[0].state == AttemptState.LOST
    book.open("w1")
    book.settle()
    assert len(book.live) == 3
    # One that is back before its substitute answers is kept.
    book.fall_silent(book.sessions[1])
    before = set(book.keys())
    book.open("w2")
    book.settle()
    assert set(book.keys()) == before == set(book.live.values())


def test_a_worker_that_drains_keeps_its_replicas_until_others_answer() -> None:
    book = ServiceBook(workers=2)
    book.apply(replicas=4)
    book.settle()
    book.drain(book.sessions[0])
    book.settle()
    assert (book.fewest, {key["worker"] for key in book.keys().values()}) == (4, {"w2"})
    book.drain(book.sessions[1])  # nobody is left to take them
    book.settle()
    assert book.states() == ["MOVING"] * 4 + ["STARTING"]
    assert len(book.keys()) == 4


def test_a_replica_on_a_machine_that_never_returns_can_be_stopped() -> None:
    book = ServiceBook()
    book.apply(replicas=2)
    book.settle()
    for session in book.sessions:
        book.fall_silent(session)
    assert book.do(StopService(book.at, "web", "ann")) == "stopped"
    assert (book.keys(), book.live, book.service().members) == ({}, {}, ())
    assert book.service().note == "stopped"
    assert book.do(RestartService(book.at, "web", "ann")) == "restarted"
    book.open("w1")
    book.settle()
    assert len(book.keys()) == 2


def test_a_replica_that_ends_while_its_worker_disappears_is_lost_at_once() -> None:
    book = ServiceBook()
    book.apply(replicas=1)
    book.settle()
    book.do(StopService(book.at, "web", "ann"))
    assert book.states() == ["STOPPING"]
    ((session, _),) = book.live
    book.fall_silent(session)
    assert (book.live, book.service().members) == ({}, ())
    # Also if it has never answered.
    book.apply(text=BROKEN)
    book.settle()
    book.do(StopService(book.at, "web", "ann"))
    ((session, _),) = book.live
    book.fall_silent(session)
    assert (book.live, book.service().members) == ({}, ())


def test_two_exclusive_replicas_never_run_at_once() -> None:
    book = ServiceBook()
    refused(book.apply(replicas=2, exclusive=True), "conflict")
    book.apply(exclusive=True)
    book.settle()
    book.apply(text="serve 2", exclusive=True)
    assert (len(book.live), book.states()) == (1, ["STOPPING"])
    book.settle()
    assert len(book.keys()) == 1
    # On a worker that is unreachable it is replaced when its lease is over, not before.
    ((session, _),) = book.live
    book.fall_silent(session)
    book.settle()
    assert book.states() == ["MOVING"]
    book.lease_is_over(session)
    book.at += 1_000
    book.settle()
    assert [key[0] for key in book.live] != [session]
    assert len(book.keys()) == 1
    # A service of the same name waits until the deleted one has ended.
    assert book.do(DeleteService(book.at, "web", "ann")) == "deleted"
    book.apply(exclusive=True)
    assert book.states() == ["STOPPING"]
    book.settle()
    assert book.states() == ["READY"]


def test_an_exclusive_replica_without_a_lease_is_never_replaced_while_it_may_run() -> None:
    book = ServiceBook(leased=False)
    book.apply(exclusive=True)
    book.settle()
    ((session, _),) = book.live
    book.fall_silent(session)
    book.lease_is_over(session)
    book.apply(text="serve 2", exclusive=True)
    book.settle()
    assert (len(book.live), book.states()) == (1, ["STOPPING"])
    book.open(f"w{book.sessions.index(session) + 1}")
    book.settle()
    assert (len(book.keys()), book.service().live) == (1, 2)


def test_a_rollback_keeps_the_replicas_with_the_same_content() -> None:
    book = ServiceBook()
    refused(book.do(RollBackService(book.at, "web", "ann")), "not-found")
    book.apply(replicas=2)
    refused(book.do(RollBackService(book.at, "web", "ann")), "conflict")
    book.settle()
    before = book.keys()
    book.apply(text=BROKEN)
    book.settle()
    assert book.do(RollBackService(book.at, "web", "ann")) == (3, True)
    book.settle()
    assert book.keys() == before
    assert (book.service().version, book.service().live, book.service().note) == (3, 3, "")
    book.apply(text="serve 2")
    book.settle()
    assert book.do(RollBackService(book.at, "web", "ann")) == (5, True)
    book.settle()
    assert len(book.keys()) == 2
    assert not set(book.keys()) & set(before)


def test_a_rollback_does_not_return_to_a_deleted_service() -> None:
    book = ServiceBook()
    book.apply(text="serve the deleted one")
    book.settle()
    book.do(DeleteService(book.at, "web", "ann"))
    book.settle()
    assert book.apply(text="serve 1") == (2, True)
    book.settle()
    refused(book.do(RollBackService(book.at, "web", "ann")), "conflict")
    assert book.apply(text="serve 2") == (3, True)
    book.settle()
    assert book.do(RollBackService(book.at, "web", "ann")) == (4, True)


def test_a_replica_that_answers_may_have_a_warning() -> None:
    book = ServiceBook()
    book.apply()
    book.settle()
    (key,) = book.live
    book.tell(key, reason="the network reaches it")
    view = book.service()
    assert (view.ready, view.note, view.members[0].state) == (1, "the network reaches it", "READY")


def test_equal_content_changes_nothing() -> None:
    book = ServiceBook()
    book.apply(replicas=2)
    book.settle()
    checksum = book.ledger.checksum()
    assert book.apply() == (1, False)
    assert book.events == []
    assert book.ledger.checksum() != checksum  # only the index of the entry
    assert len(book.live) == 2
    # But it starts a service that was stopped.
    book.do(StopService(book.at, "web", "ann"))
    book.settle()
    assert book.apply() == (1, False)
    assert book.service().note == "revision 1: 0 of 2 ready: waits for a worker"
    book.settle()
    assert (len(book.live), book.service().updating) == (2, False)


def test_a_late_report_of_an_ended_attempt_changes_nothing() -> None:
    book = ServiceBook()
    book.apply(replicas=1)
    book.settle()
    (key,) = book.live
    late = ReportHealth(book.at, *key, 9_999, True, 1, "h:1", "")
    book.end(key)
    assert (book.do(late), book.events, book.keys()) == ("stale", [], {})
    book.at += 1_000
    book.settle()
    (key,) = book.live
    older = ReportHealth(book.at, *key, 0, False, 1, "h:1", "")
    assert (book.do(older), book.events, len(book.keys())) == ("done", [], 1)


@pytest.mark.parametrize(("pattern", "expected"), [("w*", "w*"), ("*", "")])
def test_gateways_learn_the_team_of_a_replica(pattern, expected) -> None:
    book = ServiceBook(workers=1)
    book.apply()
    book.settle()
    assert [each.scope for each in list_scoped_endpoints(book.queries)] == [""]
    book.do(AddPerson(book.at, "anna"))
    book.ledger.database.execute(
        "INSERT INTO version_scope (workflow, version, pattern, user) VALUES ('web', 1, ?, 'anna')",
        (pattern,),
    )
    assert [each.scope for each in list_scoped_endpoints(book.queries)] == [expected]


def test_the_key_of_a_replica_says_where_it_is() -> None:
    book = ServiceBook(workers=1)
    book.apply()
    book.settle()
    ((run, key),) = book.keys().items()
    (endpoint,) = list_endpoints(book.queries)
    assert key == {"worker": "w1", "port": 20_001, "version": 1, "token": endpoint.token}
    assert (endpoint.run, endpoint.name, endpoint.workflow) == (run, run, "web")
    assert (endpoint.port, endpoint.relay, endpoint.unreachable) == (20_001, "h1:1", False)
    # The worker has another relay after it was started anew.
    (where,) = book.live
    book.do(ReportHealth(book.at, *where, book.change, True, 20_001, "h1:2", ""))
    assert [each.relay for each in list_endpoints(book.queries)] == ["h1:2"]
    (change,) = book.events
    assert isinstance(change, EndpointChanged)


def test_the_story_of_a_service() -> None:
    book = ServiceBook(workers=1)
    book.apply()
    book.settle()
    (key,) = book.live
    book.tell(key, False, "HTTP 500")
    book.end(key)
    book.at += 1_000
    book.settle()
    book.do(ScaleService(book.at, "web", 0, "bob"))
    book.settle()
    lines = read_service_story(book.queries, "web", 100)
    assert lines is not None
    assert [line.text for line in lines] == [
        "revision 1 applied by ann: 1 replica wanted",
        "attempt 1 starts on w1, revision 1",
        "replica responds on w1",
        "update complete: 1 replica of revision 1 answers",
        "replica does not respond on w1: HTTP 500",
        "attempt 1 FAILED on w1 after 0.005s: exit code 1",
        "attempt 2 starts on w1, revision 1",
        "replica responds on w1",
        "scaled to 0 replicas by bob",
        "replica is stopping: 0 replicas are wanted",
        "replica stopped on w1 after 0.005s",
    ]
    assert read_service_story(book.queries, "web", 2) == lines[-2:]


def test_services_and_replicas_have_limits() -> None:
    book = ServiceBook()
    book.apply()
    refused(book.do(ScaleService(book.at, "web", 101, "ann")), "conflict")
    refused(book.do(ScaleService(book.at, "web", -1, "ann")), "conflict")
    refused(book.do(ScaleService(book.at, "other", 1, "ann")), "not-found")
    for number in range(20):
        book.apply(f"s{number}", replicas=0)
        book.do(ScaleService(book.at, f"s{number}", 100 if number < 19 else 0, "ann"))
    refused(book.do(ScaleService(book.at, "web", 101, "ann")), "conflict")
    assert "scale some down" in refused(
        book.do(ScaleService(book.at, "s19", 100, "ann")), "too-many"
    )


def test_a_replica_gets_an_id_that_no_other_run_has(monkeypatch: pytest.MonkeyPatch) -> None:
    book = ServiceBook()
    ids = iter(["a" * 12, "a" * 12, "b" * 12])
    monkeypatch.setattr(reconcile, "run_id", lambda seed: next(ids))
    book.apply(replicas=2)
    assert [member.run[0] for member in book.service().members] == ["b", "a"]


def test_the_story_has_no_replicas_of_a_deleted_service_with_the_same_name() -> None:
    book = ServiceBook()
    book.apply()
    book.settle()
    (before,) = book.keys()
    book.do(DeleteService(book.at, "web", "ann"))
    book.settle()
    book.apply()
    book.settle()
    (now,) = book.keys()
    lines = read_service_story(book.queries, "web", 100)
    assert lines is not None
    assert {line.run for line in lines} == {"", now}
    assert before != now


def test_a_new_token_replaces_the_old_one() -> None:
    book = ServiceBook()
    refused(book.do(RenewServiceToken(book.at, "web", "ann")), "not-found")
    book.apply()
    before = book.service().token_number
    number = book.do(RenewServiceToken(book.at, "web", "ann"))
    assert book.service().token_number == number != before
