"""A revision is rejected if the network can reach its port, unless it says so."""

import re

import pytest
from msgspec.structs import replace

from grampus.api.definitions.dropped_options import describe_dropped_options
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.service import WORKBENCH, ReplicaState
from grampus.domain.workflow import Endpoint, Shell, StepwiseUpdate
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.migrations.definitions import convert
from grampus.ledger.migrations.scripts import migrations
from grampus.ledger.services.commands import RestartService, RollBackService
from grampus.ledger.services.exposure import REFUSAL
from tests.support.worlds.services_book import ServiceBook, definition


class Book(ServiceBook):
    """Programs whose command begins with `open` listen on all addresses."""

    is_healthy = True

    def tell(self, key, ready=True, reason=""):
        action = self.queries.graph("web", self.version(self.live[key])).tasks[0].action
        if isinstance(action, Shell) and action.command.startswith("open"):
            return super().tell(key, self.is_healthy, ReasonCode.EXPOSED.text())
        return super().tell(key, ready, reason)

    def publish(self, text, **options):
        self.apply("web", text, 2, **options)
        self.settle()
        return self.service()

    def serving(self):
        return [each["version"] for each in self.keys().values()]


@pytest.mark.parametrize("is_healthy", [True, False])
@pytest.mark.parametrize("options", [{}, {"update": StepwiseUpdate((50, 100))}])
def test_a_new_revision_is_rejected_and_the_live_one_keeps_serving(options, is_healthy):
    book = Book()
    book.is_healthy = is_healthy
    book.publish("closed", **options)
    keys = book.keys()
    service = book.publish("open", **options)
    assert (service.rejected, service.live, service.stopped) == (REFUSAL, 1, False)
    assert (book.keys(), book.fewest, book.states()) == (keys, 2, [ReplicaState.READY] * 2)


def test_an_exclusive_service_returns_to_its_live_revision():
    book = Book()
    for text in ("closed", "open"):
        book.apply("web", text, exclusive=True)
        book.settle()
    assert (book.service().rejected, book.serving()) == (REFUSAL, [1])


def test_a_first_revision_stops_its_service_until_it_is_corrected():
    book = Book()
    for _ in range(2):
        service = book.publish("open")
        assert (service.stopped, service.rejected, book.live) == (True, REFUSAL, {})
        assert REFUSAL in service.note
    assert (book.publish("closed").rejected, book.serving()) == ("", [2, 2])


def test_a_service_that_says_it_is_exposed_runs_without_a_note():
    book = Book()
    service = book.publish("open", exposed=True)
    assert (service.ready, service.note) == (2, "")
    assert (book.publish("open").rejected, book.serving()) == (REFUSAL, [1, 1])


def test_the_notebook_server_is_never_rejected():
    book = ServiceBook()
    book.apply(WORKBENCH)
    book.settle(WORKBENCH)
    book.tell(next(iter(book.live)), True, ReasonCode.EXPOSED.text())
    service = book.service(WORKBENCH)
    assert (service.ready, service.stopped, service.note) == (1, False, "")


def test_a_service_from_before_08_gets_the_option_and_never_stops():
    book = Book(version=15)
    for text in ("open 1", "open 2"):
        book.apply("web", text, 2)
    database, script = book.ledger.database, migrations(15)[-1].script
    database.execute(re.search(r"INSERT INTO exposed_program[^;]*", script)[0])
    book.settle()
    book.apply("other", "open 1", 0)
    assert book.serving() == [2, 2]

    book.do(RaiseVersion(book.at, 16))
    assert not book.queries.workflow("other").definition.service.exposed
    for command, version in (RestartService, 2), (RollBackService, 3):
        book.do(command(book.at, "web", "ann"))
        book.settle()
        assert (book.serving(), book.service().rejected) == ([version] * 2, "")
    converted = book.queries.workflow("web").definition
    (note,) = describe_dropped_options(converted, definition("web", "open 3"))
    assert "drops `exposed`" in note
    assert describe_dropped_options(converted, converted) == []
    assert (book.publish("open 3").rejected, book.serving()) == (REFUSAL, [3, 3])


def test_the_conversion_leaves_a_service_alone_that_needs_no_such_option():
    plain = definition("web", "open")
    without_port = replace(plain, tasks=(replace(plain.tasks[0], endpoint=Endpoint(port=False)),))
    for each in without_port, definition(WORKBENCH, "open"):
        assert convert(each.content(), was_exposed=True) == each
