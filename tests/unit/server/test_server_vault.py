"""Secrets and connections on servers: scopes, first keys, other folders, lost keys."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from grampus.domain.secrets.connection import ConnectionKind
from grampus.errors import InvalidInput, SecretMissing, TooLarge, VaultLocked
from grampus.ledger.vault.queries import list_keys
from tests.support.looped import looped
from tests.support.worlds.vault_book import VaultBook

TOKEN = "t0ken-of-the-crm"
DATABASE = {"url": "postgresql://etl:s%C3%BCrprise%21@db.example.org:5433/dw"}


@looped
async def test_a_workflow_reads_the_secret_with_the_longest_pattern(tmp_path: Path) -> None:
    vault = VaultBook().vault(tmp_path)
    for scope in ("*", "etl_*", "etl_nightly"):
        assert await vault.put_secret("crm", f"value for {scope}", scope=scope, by="user") is True
    name = "secrets.crm"
    assert vault.read("etl_nightly", [name]) == {name: "value for etl_nightly"}
    assert vault.read("etl_hourly", [name]) == {name: "value for etl_*"}
    assert vault.read("report", [name]) == {name: "value for *"}


@looped
async def test_a_missing_secret_says_for_which_workflows_there_is_one(tmp_path: Path) -> None:
    vault = VaultBook().vault(tmp_path)
    with pytest.raises(SecretMissing, match="there is no secret crm: grampus secret put crm"):
        vault.read("report", ["secrets.crm"])
    await vault.put_secret("crm", TOKEN, scope="etl_*", by="user")
    with pytest.raises(
        SecretMissing, match=r"only for etl_\*, not for report.*--for report"
    ) as caught:
        vault.read("report", ["secrets.crm"])
    assert caught.value.name == "secrets.crm"


@looped
async def test_a_connection_has_the_parts_of_its_url(tmp_path: Path) -> None:
    vault = VaultBook().vault(tmp_path)
    await vault.put_connection("dw", ConnectionKind.SQL, DATABASE, by="user")
    names = ["url", "user", "password", "host", "port", "database"]
    found = vault.read("etl", [f"connections.dw.{name}" for name in names])
    assert list(found.values()) == [
        DATABASE["url"], "etl", "sürprise!", "db.example.org", "5433", "dw"
    ]  # fmt: skip
    with pytest.raises(SecretMissing, match="has no `header`"):
        vault.read("etl", ["connections.dw.header"])


@looped
async def test_tasks_cannot_read_channels_but_servers_can(tmp_path: Path) -> None:
    vault = VaultBook().vault(tmp_path)
    fields = {"url": "https://chat.example.org/hooks/1234567890"}
    await vault.put_connection("team", ConnectionKind.SLACK, fields, by="user")
    assert vault.connection("team").fields["url"] == fields["url"]
    assert "1234567890" not in repr(vault.connection("team"))
    with pytest.raises(SecretMissing, match="only servers use"):
        vault.read("etl", ["connections.team.url"])


@looped
async def test_an_attempt_gets_a_limited_amount(tmp_path: Path) -> None:
    vault = VaultBook().vault(tmp_path)
    names = [f"secrets.large_{i}" for i in range(3)]
    for name in names:
        await vault.put_secret(name.removeprefix("secrets."), "x" * 32768, by="user")
    assert len(vault.read("etl", names[:2])) == 2
    with pytest.raises(TooLarge, match="98304 bytes together"):
        vault.read("etl", names)


@looped
async def test_two_servers_that_store_the_first_secret_at_once_use_one_key(tmp_path: Path) -> None:
    book = VaultBook()
    one, two = book.vault(tmp_path / "1", "shared"), book.vault(tmp_path / "2", "shared")
    await asyncio.gather(
        one.put_secret("a", TOKEN, by="user"), two.put_secret("b", TOKEN, by="user")
    )
    assert len(list_keys(book.queries)) == 1
    for vault in (one, two):
        assert vault.read("etl", ["secrets.a", "secrets.b"]).popitem()[1] == TOKEN


@looped
async def test_a_server_without_the_key_says_how_to_unlock(tmp_path: Path) -> None:
    book = VaultBook()
    old, new = book.vault(tmp_path / "1", "before"), book.vault(tmp_path / "2", "after")
    await old.put_secret("crm", TOKEN, by="user")
    with pytest.raises(VaultLocked, match="grampus secret unlock"):
        new.read("etl", ["secrets.crm"])
    with pytest.raises(VaultLocked):
        await new.put_secret("other", TOKEN, by="user")
    assert await new.unlock([64 * "0"], "user") == 0
    assert await new.unlock(old.backup_key(), "user") == 1
    assert book.vault(tmp_path / "2").read("etl", ["secrets.crm"]) == {"secrets.crm": TOKEN}


@looped
async def test_values_are_in_no_message_and_in_no_row(tmp_path: Path) -> None:
    book = VaultBook()
    vault = book.vault(tmp_path)
    await vault.put_secret("crm", TOKEN, by="user")
    await vault.put_connection("dw", ConnectionKind.SQL, DATABASE, by="user")
    await vault.put_connection(
        "api", ConnectionKind.HTTP,
        {"url": "https://api.example.org/v1?token=0123456789", "header": "X-Key: abcdefgh"},
        by="user",
    )  # fmt: skip
    rows = str(
        [
            book.ledger.database.query(f"SELECT * FROM {table}")
            for table in ("vault_item", "vault_key", "event")
        ]
    )
    assert "db.example.org" in rows
    for secret in (TOKEN, "rprise", "0123456789", "abcdefgh"):
        assert secret not in rows
    for bad in (TOKEN + "\0", TOKEN * 10_000):
        with pytest.raises(InvalidInput) as caught:
            await vault.put_secret("crm", bad, by="user")
        assert bad not in str(caught.value)
