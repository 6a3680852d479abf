"""A restore holds users, their logins and their tokens, until an admin releases them."""

import pytest

from grampus.domain.access.people import TokenKind
from grampus.ledger.access.commands import AddPerson, CreateApiToken, DisablePerson, RevokeApiToken
from grampus.ledger.access.logins import LogIn, LogInByProvider, SetPassword, UseCode
from grampus.ledger.access.queries import read_table
from grampus.ledger.restores.commands import DecideHeld, MarkRestored
from grampus.ledger.restores.queries import count_held_users, list_held_users
from grampus.ledger.topics.commands import DeleteHook, PutHook
from grampus.ledger.topics.queries import list_hooks
from tests.unit.ledger.test_ledger_logins import BROWSER, CLI, CODE, row, team


def restored(hold=True):
    book = team()
    book.do(SetPassword(2, "anna", b"one", "k", "i", login=row("browser")))
    book.do(LogInByProvider(2, "iss", "1", ("g",), row("sso", person="bo")))
    book.do(AddPerson(2, "left"), DisablePerson(2, "left", True))
    tokens = [row(name, TokenKind.TOKEN, label=name) for name in ("ci", "lost")]
    others = row("cli", CLI), row("code", CODE), row("invited", TokenKind.INVITATION)
    book.do(*(CreateApiToken(3, each) for each in (*tokens, *others, row("n", BROWSER, "user"))))
    book.do(MarkRestored(4, hold))
    return book


def working(book):
    table = read_table(book.queries)
    return {id for id, token in table.tokens.items() if table.state_of(token, 5) == "valid"}


def held(book):
    found = list_held_users(read_table(book.queries), list_hooks(book.queries), 5)
    assert count_held_users(book.queries) == len(found)
    return {each.id: each.access for each in found}


def test_nothing_works_until_its_user_is_released():
    book = restored()
    assert held(book) == {
        "anna": "admin; browser login; invitation; terminal login; token ci; token lost",
        "bo": "admin; browser login",
        "group:g": "admin",
    }
    assert not working(book)
    book.do(RevokeApiToken(5, "lost"), DisablePerson(5, "bo", True))
    assert book.do(DecideHeld(5, "anna", False, "admin")) is False
    assert book.do(DecideHeld(5, "anna", True, "admin")) is True
    assert working(book) == {"browser", "ci", "cli", "code", "invited"}
    assert list(held(book)) == ["group:g"]


@pytest.mark.parametrize(
    ("who", "command"),
    [
        ("anna", LogIn(5, row("new"), b"one")),
        ("anna", UseCode(5, "code", row("new"))),
        ("anna", SetPassword(5, "anna", b"two", "k", "invited", login=row("new"))),
        ("bo", LogInByProvider(5, "iss", "1", ("g",), row("new", person="bo"))),
        ("group:g", LogInByProvider(5, "iss", "2", ("g",), row("new", person="later"))),
    ],
)
def test_no_way_to_log_in_works_before_the_release(who, command):
    book = restored()
    assert book.do(command).reason.endswith(f"grampus cluster held release {who}")
    book.do(DecideHeld(5, who, True, "admin"), command)
    assert "new" in working(book)


def test_a_restore_without_a_hold_lets_everybody_in():
    book = restored(hold=False)
    assert not held(book)
    assert {"ci", "sso", "n"} <= working(book)


def test_webhooks_are_held_until_they_are_released_or_deleted():
    book = restored(hold=False)
    hooks = [PutHook(4, name, "token", b"t", "", "anna") for name in ("anna", "gone", "orders")]
    book.do(*hooks, MarkRestored(4, True))
    assert held(book)["hook/orders"] == "webhook of anna"
    book.do(DecideHeld(5, "hook/anna", True, "admin"), DeleteHook(5, "gone", "admin"), hooks[1])
    assert set(held(book)) == {"anna", "bo", "group:g", "hook/orders"}
