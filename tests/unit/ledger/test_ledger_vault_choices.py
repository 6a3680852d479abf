"""Which items are limited, and which names they still reach."""

from __future__ import annotations

import pytest

from grampus.domain.access.roles import Grant, Role
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger.access.commands import AddPerson, GrantRole
from grampus.ledger.commands import Refusal
from grampus.ledger.notes.commands import ANY, DeleteNote, MoveNote, SaveNote
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    DeleteWorkflow,
    SubmitTrial,
    pack_definition,
)
from grampus.ledger.vault.commands import AddVaultKey, DeleteItem, PutForAll, PutItem
from grampus.ledger.vault.queries import is_earlier, is_earlier_note, list_items
from tests.support.worlds.runs_book import Book

USER, GROUP = AddPerson(1, "anna"), GrantRole(1, "group:etl", Grant(Role.AUTHOR, "etl_*"))
#: The commands with which the limits begin.
BEGINNINGS = {"first user": USER, "first group": GROUP}


def do(book, *commands):
    for command in commands:
        assert not isinstance(answer := book.do(command), Refusal), answer


def packed(name):
    return pack_definition(Workflow(name, (Task("a", Shell("true")),)).content())


def put(name, scope="*", kind="secret", command=PutItem):
    return command(1, name, scope, kind, {}, "k", b"x", None, "ann")


def save(path):
    return SaveNote(1, path, "hash", 1, ANY, "", "ann")


def limited(book):
    return [each.name for each in list_items(book.queries) if each.is_limited]


@pytest.fixture(params=BEGINNINGS)
def book(request):
    book = Book()
    do(
        book, AddVaultKey(1, "k", "r", b"w", ""), put("secrets.old"), put("secrets.etl", "etl_*"),
        put("connections.sso", kind="oidc"), put("connections.beat", kind="heartbeat"),
        ApplyWorkflow(1, "gone", packed("gone")), DeleteWorkflow(1, "gone"), save("old.ipynb"),
        SubmitTrial(1, "running", "job", 1, packed("job"), b"{}", "x", 0, 1),
    )  # fmt: skip
    assert (limited(book), is_earlier(book.queries, "any")) == ([], True)
    do(book, BEGINNINGS[request.param])
    return book


def test_only_names_that_existed_are_earlier(book):
    do(book, ApplyWorkflow(2, "new", packed("new")), ApplyWorkflow(2, "gone", packed("gone")))
    do(book, ApplyWorkflow(2, "w", packed("w")), AddPerson(2, "ben"))
    assert [x for x in ("w", "new", "gone", "job") if is_earlier(book.queries, x)] == ["w"]
    assert is_earlier(book.queries, "job", "running")


def test_a_name_that_is_taken_again_is_not_earlier(book):
    do(book, DeleteWorkflow(2, "w"), ApplyWorkflow(2, "w", packed("w")))
    assert not is_earlier(book.queries, "w")


def test_a_notebook_is_earlier_until_it_is_deleted(book):
    do(book, MoveNote(2, "old.ipynb", "moved.ipynb", "ann"), save("old.ipynb"))
    assert is_earlier_note(book.queries, "moved.ipynb")
    assert not is_earlier_note(book.queries, "old.ipynb")
    do(book, DeleteNote(2, "moved.ipynb", ANY, False, "ann"), save("moved.ipynb"))
    assert not is_earlier_note(book.queries, "moved.ipynb")


def test_a_new_value_keeps_the_reach_and_a_choice_ends_with_its_item(book):
    do(book, put("secrets.old"))
    assert limited(book) == ["secrets.old"]
    do(book, put("secrets.old", command=PutForAll), put("secrets.old"))
    assert limited(book) == []
    do(book, DeleteItem(2, "secrets.old", "*", None, "ann"), put("secrets.old"))
    assert limited(book) == ["secrets.old"]
