"""The ledger keeps the warnings and the image of an attempt."""

from grampus.ledger.run_warnings.commands import AnnotateAttempt
from grampus.ledger.runs.commands import DeleteRun
from tests.unit.runs_book import Book


def test_a_repeated_report_counts_once_and_warnings_end_with_their_run():
    book = Book()
    book.submit("r1")
    book.start("r1")
    db = book.queries.database
    session, n = db.one("SELECT session, n FROM attempt")
    annotation = AnnotateAttempt(11, session, n, ("second", "first"), "app@sha256:1")
    book.do(annotation)
    book.end(n)
    book.do(annotation)
    warnings = book.queries.run("r1").warnings
    assert [(each.text, each.count) for each in warnings] == [("second", 1), ("first", 1)]
    assert db.value("SELECT image FROM attempt") == "app@sha256:1"
    book.do(DeleteRun(99, "r1"))
    assert db.value("SELECT count(*) FROM run_warning") == 0
