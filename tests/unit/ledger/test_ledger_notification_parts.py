"""Messages that arrive in part, or are refused for good."""

from __future__ import annotations

from grampus.ledger.alerts import notifications
from grampus.ledger.alerts.commands import MAX_OPEN, BeginTry, Part
from grampus.ledger.alerts.queries import list_troubled, list_waiting, read_notification
from grampus.ledger.vault.commands import AddVaultKey, PutItem
from grampus.scheduler.core.notifications import TryResult, end_try
from tests.support.worlds.alerts_book import Alerts

OK, LATER = Part("a@x", "accepted"), Part("b@x", "deferred", "450")
DEFERRED = TryResult("b@x was refused: 450", parts=(OK, LATER))


def ledger(version=None):
    book = Alerts(version=version)
    book.rule("failed")
    return book


def send(book, result, id=None):
    """Ends a try with the result, and returns the notification."""
    if id is None:
        book.fail(f"r{book.index}")
        id = book.open()
    else:
        book.do(BeginTry(60, book.epoch, id, read_notification(book.queries, id, 0)[0].tries))
    view, _ = read_notification(book.queries, id, 0)
    book.do(end_try(60, view, view.tries, result))
    return read_notification(book.queries, id, 0)[0]


def test_parts_are_kept_until_all_have_arrived():
    book = ledger()
    view = send(book, DEFERRED)
    assert (view.state, view.parts) == ("waiting", (OK, LATER))
    assert send(book, TryResult("Connection refused"), view.id).parts == (OK, LATER)
    view = send(book, TryResult(), view.id)
    assert (view.state, view.error, view.parts) == ("sent", "", ())


def test_a_message_that_is_over_names_who_has_not_got_it():
    book = ledger()
    view = send(book, TryResult(DEFERRED.error, is_final=True, parts=DEFERRED.parts))
    assert (view.state, view.error) == ("sent", DEFERRED.error)
    assert list_troubled(book.queries) == [("team", DEFERRED.error)]


def test_a_full_mailbox_does_not_hold_back_the_others(monkeypatch):
    monkeypatch.setattr(notifications, "MAX_PARTIAL", MAX_OPEN + 1)
    book = ledger()
    states = [send(book, DEFERRED).state for _ in range(MAX_OPEN + 2)]
    assert states == ["waiting"] * (MAX_OPEN + 1) + ["sent"]
    book.fail("next")
    assert [channel.open for channel in list_waiting(book.queries)[0]] == [0]


def test_a_refused_message_is_sent_again_only_after_its_connection_has_changed():
    book = ledger()
    view = send(book, TryResult("550", is_final=True, parts=(Part("a@x", "refused", "550"),)))
    assert view.state == "undeliverable"
    book.do(AddVaultKey(1, "k", "root", b"x", ""))
    book.do(PutItem(70, "connections.team", "*", "mail", {}, "k", b"x", None, "ann"))
    view, _ = read_notification(book.queries, view.id, 0)
    assert (view.state, view.next, view.parts) == ("waiting", 70, ())
