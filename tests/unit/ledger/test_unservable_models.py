"""A model that its library can't load fails once, with the cause."""

import pytest

from grampus.domain.run import AttemptState
from grampus.domain.workflow import StepwiseUpdate
from grampus.ledger.runs.commands import ReportAttempt
from grampus.ledger.services.commands import RestartService
from grampus.serving.opening import blaming_the_model
from grampus.tasks.failure import TaskFailure
from tests.support.worlds.alerts_book import HOUR, told
from tests.support.worlds.services_book import BROKEN
from tests.unit.ledger.test_ledger_alerts_services import services


def fail(book, error=None, version=1):
    """Ends a replica with an error of its library. Returns the time until its next start."""
    book.settle()
    with pytest.raises(Exception) as raised, blaming_the_model():  # noqa: PT011
        raise error or ValueError("no such architecture")
    key, run = next(each for each in book.live.items() if book.version(each[1]) == version)
    text, names, at = str(raised.value), getattr(raised.value, "names", ()), book.at
    book.do(ReportAttempt(at, *key, AttemptState.FAILED, at, 1, text, names, None, 0, 0, 5))
    return (book.ledger.database.value("SELECT due FROM task_run WHERE run = ?", (run,)) or at) - at


@pytest.mark.parametrize(
    ("error", "lasts"),
    [
        (ValueError("no such architecture"), True),
        (TaskFailure("no weights for `head`"), True),
        (OSError("there is no file named config.json"), True),
        (OSError(24, "Too many open files"), False),
        (MemoryError(), False),
        (ValueError("Could not load model: RuntimeError: CUDA error: device busy"), False),
        (TaskFailure("the chat server was killed by signal 9"), False),
    ],
)
def test_only_a_fault_of_the_model_is_reported_at_once_and_not_repeated(error, lasts):
    book = services()
    book.apply(text=BROKEN, replicas=1)
    assert fail(book, error) == (HOUR if lasts else 1000)
    assert [str(error) in text for _, text in told(book.ledger)] == [True] * lasts
    assert ("service restart web" in book.service().note) == lasts
    book.do(RestartService(book.at, "web", "ann"))
    book.settle()
    assert book.live


def test_a_canary_is_rejected_at_its_first_start():
    book = services()
    book.apply(replicas=1)
    book.settle()
    book.apply(text=BROKEN, update=StepwiseUpdate(steps=(10, 100)))
    fail(book, version=2)
    assert book.service().rejected.endswith("no such architecture")


def test_a_version_that_has_served_keeps_trying():
    served = services()
    served.apply(replicas=1)
    assert fail(served) == 1000
