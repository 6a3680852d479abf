"""A new version is held back until it has been tried, and embedding models never mix."""

import msgspec
import pytest

from grampus.domain.service import (
    REJECT_DIFFERENT,
    REJECT_FAILED,
    finish_command,
)
from grampus.domain.workflow import Recording, Scaling, StepwiseUpdate
from grampus.ledger.models.commands import RollBackModelAlias
from grampus.ledger.services.commands import (
    ControlUpdate,
    EndProbation,
    FollowLoad,
    MarkEmbeddings,
    RestartService,
    RetireReplica,
    RollBackService,
    StopService,
)
from grampus.ledger.services.queries.preflights import list_live_models, list_preflights
from grampus.ledger.services.queries.requests import list_retiring
from grampus.ledger.services.queries.services import list_endpoints, list_updates
from tests.support.worlds.model_services_book import ModelServices
from tests.support.worlds.runs_book import refused

STEPS = StepwiseUpdate(steps=(10, 100))
ANY_UPDATE = pytest.mark.parametrize("steps", [None, STEPS, StepwiseUpdate(steps=(100,))])


class Book(ModelServices):
    repeat = True

    def __init__(self, steps=None, replicas=2, version=0, **settings):
        super().__init__(steps, version)
        vars(self).update(settings)
        self.serve(replicas=replicas, alias="prod")
        self.settle()

    def served(self):
        return {each.model for each in list_endpoints(self.queries) if not each.is_held}

    def phases(self):
        """Settles, and returns the successive sets of the versions that get callers' requests."""
        found = [self.served()]
        while self.step():
            if self.served() != found[-1]:
                found.append(self.served())
        return found

    def verdict(self, action):
        (each,) = list_preflights(self.queries)
        version = each.following.number
        return ControlUpdate(
            self.at, "web", version, each.step, each.since, action, finish_command("web"), ""
        )

    def by_hand(self, action):
        return self.do(ControlUpdate(self.at, "web", 0, 0, 0, action, "", "ann"))


@ANY_UPDATE
def test_a_version_gets_no_requests_until_it_is_admitted(steps):
    book = Book(steps)
    book.set(2)
    assert book.phases() == [{1}]
    assert (book.answering(), list_updates(book.queries)) == ([1, 1, 2], [])
    assert book.service().note == "revision 2 (m@2) is being tried before it gets requests"
    admit = book.verdict("admit")
    book.do(admit)
    refused(book.do(admit), "conflict")
    assert book.phases()[-1] == ({1, 2} if steps is STEPS else {2})


@ANY_UPDATE
@pytest.mark.parametrize("is_rejected", [False, True])
def test_finishing_overrides_the_preflight(steps, is_rejected):
    book = Book(steps)
    book.set(2)
    book.settle()
    reject = book.verdict(REJECT_FAILED)
    if is_rejected:
        book.do(reject)
        assert book.phases() == [{1}]
    book.at += 1
    book.by_hand("finish")
    refused(book.do(reject), "conflict")
    assert book.phases()[-1] == {2}
    book.do(RollBackService(book.at, "web", "ann"))
    assert book.phases()[-1] == {1}


def test_finishing_does_not_override_other_rejections():
    book = Book()
    book.set(2)
    book.settle()
    book.do(book.verdict("reject"))
    assert finish_command("web") in book.service().rejected
    assert book.service().actions == ("retry",)
    refused(book.by_hand("finish"), "conflict")


@pytest.mark.parametrize("kind", [REJECT_FAILED, REJECT_DIFFERENT])
def test_a_rejection_needs_no_certain_words_to_be_overridden(kind):
    book = Book()
    book.set(2)
    book.settle()
    assert book.service().actions == ()
    assert book.do(msgspec.structs.replace(book.verdict(kind), reason="no")) == 0
    assert book.service().actions == ("retry", "finish")
    book.by_hand("finish")
    assert (book.phases()[-1], book.service().actions) == ({2}, ())


@pytest.mark.parametrize(("gate", "served"), [(None, {2}), ("evaluate", {1})])
def test_a_stopped_service_keeps_its_gate(gate, served):
    book = Book(gate=gate)
    book.do(StopService(book.at, "web", "ann"))
    book.settle()
    book.set(2)
    book.do(RestartService(book.at, "web", "ann"))
    assert book.phases() == [set(), served]


def test_finishing_the_steps_ends_the_comparison_of_answers():
    book = Book(STEPS)
    book.set(2)
    book.settle()
    book.do(book.verdict("admit"))
    assert any(each.compares_answers for each in list_endpoints(book.queries))
    book.by_hand("finish")
    assert not any(each.compares_answers for each in list_endpoints(book.queries))
    assert [each.compares_answers for each in list_updates(book.queries)] == [False]


@pytest.mark.parametrize("settings", [{"repeat": False}, {"checks_answers": False}])
def test_some_services_are_never_replayed(settings):
    book = Book(**settings)
    book.set(2)
    assert book.phases()[-1] == {2}
    book = Book(**settings, gate="evaluate")
    book.set(2)
    assert book.phases() == [{1}]
    assert [each.is_replayed for each in list_preflights(book.queries)] == [False]


def test_an_alias_that_keeps_moving_does_not_interrupt_a_preflight():
    book = Book()
    book.set(2)
    book.settle()
    book.set(3)
    book.do(book.verdict("admit"))
    assert book.phases()[-1] == {2}
    assert [each.following.model for each in list_preflights(book.queries)] == ["m@3"]


def test_a_sleeping_service_starts_the_new_version_first():
    book = Book(replicas=None, scaling=Scaling(min=0, max=2))
    book.do(FollowLoad(book.at, "web", 0, "idle"))
    for each in list_retiring(book.queries):
        book.do(RetireReplica(book.at, "web", each.run, each.since))
    book.settle()
    book.set(2)
    assert [each.model for each in book.service().members] == ["m@2"]
    assert book.phases() == [set(), {1}]
    book.do(book.verdict("admit"))
    assert book.phases()[-1] == {2}


@pytest.mark.parametrize(("steps", "is_known"), [(None, True), (None, False), (STEPS, True)])
def test_two_embedding_models_never_serve_at_once(steps, is_known):
    book = Book(steps, replicas=3)
    assert book.do(MarkEmbeddings(book.at, "web", 7, True)) == "stale"
    if not is_known:
        book.set(2)
    book.do(MarkEmbeddings(book.at, "web", 1, True))
    assert [each.embeds for each in list_live_models(book.queries)] == [True]
    book.set(2)
    assert book.phases() == [{1}]
    assert "rollout web finish" in book.service().rejected
    book.by_hand("finish")
    assert book.phases() == [{1}, {2}]
    assert book.answering() == [2, 2, 2]
    book.set(1)
    assert book.phases() == [{2}]
    book.do(
        RollBackModelAlias(
            at=book.at, model="m", alias="prod", version=1, if_version=None, by="ann"
        )
    )
    assert book.phases() == [{2}, {1}]


def test_a_rollback_returns_to_a_version_that_was_rejected_and_then_confirmed():
    book = Book()
    book.do(MarkEmbeddings(book.at, "web", 1, True))
    for version in (2, 3):
        book.set(version)
        book.by_hand("finish")
        book.settle()
    book.do(RollBackService(book.at, "web", "ann"))
    assert book.phases() == [{3}, {2}]


@pytest.mark.parametrize("way", ["service", "alias", "probation"])
@pytest.mark.parametrize(
    ("old", "new"),
    [(None, Recording()), (Recording(), None), (Recording(keep=60_000), Recording())],
)
def test_a_rollback_leaves_the_recording_as_it_is(way, old, new):
    book = Book(StepwiseUpdate(steps=(100,)), record=old)
    book.set(2)
    if way != "alias":
        book.do(book.verdict("admit"))
    book.settle()
    book.record = new
    book.serve(alias="prod")
    commands = {
        "service": RollBackService(book.at, "web", "ann"),
        "alias": RollBackModelAlias(book.at, "m", "prod", 1, None, "ann"),
        "probation": EndProbation(book.at, "web", 3, False, "why"),
    }
    book.do(commands[way])
    book.settle()
    assert {(each.model, each.record) for each in list_endpoints(book.queries)} == {(1, new)}
    refused(book.do(commands["service"]), "conflict")


@pytest.mark.parametrize("state", ["pending", "paused", "rejected", "rolled back"])
def test_changing_the_recording_changes_nothing_else(state):
    book = Book(StepwiseUpdate(steps=(10, 50, 100)))
    book.set(2)
    book.settle()
    if state != "pending":
        book.do(book.verdict("reject" if state == "rejected" else "admit"))
    if state == "paused":
        book.by_hand("continue")
        book.by_hand("pause")
    if state == "rolled back":
        book.by_hand("finish")
        book.settle()
        book.do(EndProbation(book.at, "web", 2, False, "why"))

    def look():
        book.settle()
        endpoints = list_endpoints(book.queries)
        assert {each.record for each in endpoints} == {book.record}
        steps = [(each.step, each.paused) for each in list_updates(book.queries)]
        probations = book.ledger.database.query("SELECT previous FROM service_probation")
        return [(x.run, x.is_held) for x in endpoints], steps, probations, book.service().rejected

    before = look()
    for book.record in (Recording(), None):
        for is_new in (True, False):
            assert book.serve(alias="prod")[1] == is_new
            assert look() == before


def test_the_end_of_a_probation_names_the_live_version_during_a_rollout():
    book = Book(StepwiseUpdate(steps=(100,)))
    book.set(2)
    book.do(book.verdict("admit"))
    book.settle()
    book.set(3)
    book.do(EndProbation(book.at, "web", 2, True, "why"))
    data = book.ledger.database.value("SELECT data FROM service_event ORDER BY revision DESC")
    assert msgspec.json.decode(data).items() >= {("change", "probation-passed"), ("version", 2)}


def test_a_change_that_keeps_the_replicas_needs_no_preflight():
    book = Book()
    book.gate = "evaluate"
    book.serve(alias="prod")
    assert list_preflights(book.queries) == []


def test_finish_ends_a_probation_before_it_overrides_a_later_rejection():
    book = Book(STEPS)
    book.set(2)
    book.settle()
    book.do(book.verdict("admit"))
    book.settle()
    (update,) = list_updates(book.queries)
    step = update.version, update.step, update.since
    book.do(ControlUpdate(book.at, "web", *step, "continue", "", ""))
    book.settle()
    book.set(3)
    book.settle()
    book.do(book.verdict(REJECT_FAILED))
    book.settle()
    for expected in (2, 3):
        book.by_hand("finish")
        book.settle()
        assert book.ledger.database.value("SELECT live FROM service") == expected
