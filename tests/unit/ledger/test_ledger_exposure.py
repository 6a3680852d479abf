"""A revision is rejected if the network can reach its port, unless it says so or is older."""

import pytest

from grampus.domain.service import EXPOSED, WORKBENCH, ReplicaState
from grampus.domain.workflow import Shell, StepwiseUpdate
from grampus.ledger.services.exposure import REFUSAL
from grampus.ledger.services.queries.exposure import list_exposed
from tests.support.worlds.services_book import ServiceBook


class Book(ServiceBook):
    """Programs whose command begins with `open` listen on all addresses."""

    is_healthy = True

    def tell(self, key, ready=True, reason=""):
        action = self.queries.graph("web", self.version(self.live[key])).tasks[0].action
        if isinstance(action, Shell) and action.command.startswith("open"):
            return super().tell(key, self.is_healthy, EXPOSED)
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
    assert (service.ready, service.note, list_exposed(book.queries)) == (2, "", [])
    assert (book.publish("open").rejected, book.serving()) == (REFUSAL, [1, 1])


def test_the_notebook_server_is_never_rejected():
    book = ServiceBook()
    book.apply(WORKBENCH)
    book.settle(WORKBENCH)
    book.tell(next(iter(book.live)), True, EXPOSED)
    service = book.service(WORKBENCH)
    assert (service.ready, service.stopped, service.note) == (1, False, "")
