"""Secrets in the ledger: conditions, keys, limits, and ledgers from before there were any."""

from __future__ import annotations

from typing import Any

import pytest

from grampus.ledger.vault import apply, queries
from grampus.ledger.vault.commands import AddVaultKey, DeleteItem, PutItem, RecordKeyBackup
from tests.support.worlds.runs_book import refused
from tests.support.worlds.vault_book import VaultBook


def put_command(name: str = "secrets.a", **more: Any) -> PutItem:
    fields: dict[str, Any] = {
        "at": 5, "name": name, "scope": "*", "kind": "secret", "fields": {}, "key": "k1",
        "sealed": b"x", "if_stamp": None, "by": "ann",
    } | more  # fmt: skip
    return PutItem(**fields)


@pytest.fixture
def book() -> VaultBook:
    made = VaultBook()
    assert made.do(AddVaultKey(1, "k1", "r1", b"w", "")) == "added"  # type: ignore[arg-type]
    return made


def test_of_two_first_keys_one_is_accepted(book: VaultBook) -> None:
    refused(book.do(AddVaultKey(2, "k2", "r1", b"w", "")), "conflict")  # type: ignore[arg-type]
    assert book.do(AddVaultKey(2, "k1", "r2", b"v", "")) == "added"  # type: ignore[arg-type]
    assert book.do(AddVaultKey(3, "k2", "r1", b"w", "k1")) == "added"  # type: ignore[arg-type]
    found = queries.list_keys(book.queries)
    assert [(key.id, sorted(key.roots)) for key in found] == [("k1", ["r1", "r2"]), ("k2", ["r1"])]
    assert queries.wrapped_keys(book.queries, "k1") == {"r1": b"w", "r2": b"v"}


def test_an_item_needs_its_key_and_its_state(book: VaultBook) -> None:
    refused(book.do(put_command(key="k9")), "no-key")  # type: ignore[arg-type]
    refused(book.do(put_command(if_stamp=7)), "condition")  # type: ignore[arg-type]
    assert book.do(put_command(if_stamp=0)) is True  # type: ignore[arg-type]
    refused(book.do(put_command(if_stamp=0)), "condition")  # type: ignore[arg-type]
    (item,) = queries.list_items(book.queries)
    assert item.stamp == book.ledger.revision
    assert book.do(put_command(if_stamp=item.stamp)) is False  # type: ignore[arg-type]
    delete = DeleteItem(6, "secrets.a", "*", item.stamp, "ann")
    refused(book.do(delete), "condition")  # type: ignore[arg-type]
    assert book.do(DeleteItem(6, "secrets.a", "*", None, "ann")) == "deleted"  # type: ignore[arg-type]
    again = book.do(DeleteItem(6, "secrets.a", "*", None, "ann"))  # type: ignore[arg-type]
    assert refused(again, "not-found") == "there is no secret a for *"


def test_a_key_is_backed_up_when_somebody_says_so(book: VaultBook) -> None:
    book.do(put_command())  # type: ignore[arg-type]
    assert not queries.list_keys(book.queries)[0].is_backed_up
    refused(book.do(RecordKeyBackup(9, ("k1", "k9"), "ann")), "not-found")  # type: ignore[arg-type]
    assert not queries.list_keys(book.queries)[0].is_backed_up
    assert book.do(RecordKeyBackup(9, ("k1",), "ann")) == "recorded"  # type: ignore[arg-type]
    (key,) = queries.list_keys(book.queries)
    assert (key.is_used, key.is_backed_up) == (True, True)


def test_there_is_a_limit_for_new_items_only(
    book: VaultBook, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(apply, "MAX_ITEMS", 2)
    for name in ("secrets.a", "connections.a"):
        assert book.do(put_command(name)) is True  # type: ignore[arg-type]
    assert "delete some" in refused(book.do(put_command("secrets.b")), "too-many")  # type: ignore[arg-type]
    assert book.do(put_command("secrets.a")) is False  # type: ignore[arg-type]


def test_each_change_has_an_event_without_content(book: VaultBook) -> None:
    book.do(put_command(scope="etl_*"))  # type: ignore[arg-type]
    (event,) = book.events
    assert (event.change, event.name, event.scope, event.by) == (
        "put", "secrets.a", "etl_*", "ann"
    )  # fmt: skip
