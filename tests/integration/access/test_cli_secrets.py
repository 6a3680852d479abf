"""Secrets and connections on the command line and in the client."""

from __future__ import annotations

import io
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Protocol

import pytest

from grampus.errors import ConditionFailed, NotFound, Refused
from grampus.ledger.commands import encode_command
from grampus.ledger.vault.commands import AddVaultKey, PutItem
from grampus.sdk.client import Client
from tests.integration.cli_node import Call, Node, caller, found, published

TOKEN = "t0ken-of-the-crm"
DATABASE = "postgresql://etl@db.example.org/dw"


class Type(Protocol):
    """Runs a command with these bytes on stdin."""

    def __call__(self, data: bytes, *arguments: str) -> tuple[int, str, str]: ...


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def grampus(node: Node, capsys: pytest.CaptureFixture[str]) -> Call:
    return caller(capsys)


@pytest.fixture
def typed(grampus: Call, monkeypatch: pytest.MonkeyPatch) -> Type:
    def run(data: bytes, *arguments: str) -> tuple[int, str, str]:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(data)))
        return grampus(*arguments)

    return run


def stored(node: Node, name: str) -> str:
    """Returns what a task gets."""
    return node.vault.read("any", [name])[name]


@pytest.mark.parametrize(
    ("data", "value"),
    [
        (b"t0ken-of-the-crm", "t0ken-of-the-crm"),
        (b"t0ken-of-the-crm\n", "t0ken-of-the-crm"),
        (b"t0ken-of-the-crm\r\n", "t0ken-of-the-crm"),
        (b"\xef\xbb\xbft0ken-of-the-crm\n", "t0ken-of-the-crm"),
        (b"--- BEGIN\nabc\n--- END\n", "--- BEGIN\nabc\n--- END\n"),
        ("pässwörd\n".encode(), "pässwörd"),
        ("pässwörd\r\n".encode("utf-16"), "pässwörd"),
    ],
)
def test_a_secret_from_stdin(node: Node, typed: Type, data: bytes, value: str) -> None:
    assert typed(data, "secret", "put", "crm")[0] == 0
    assert stored(node, "secrets.crm") == value


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "stdin is empty"),
        (b" \n", "it is empty"),
        (b"x" * 32769, "it has 32769 bytes"),
        (b"0123456789\0", "zero byte"),
        (b"\xff012345678", "not UTF-8"),
        (b"7\x00 random bytes.", "base64"),
    ],
)
def test_what_cannot_be_a_secret_is_refused_and_not_repeated(
    typed: Type, data: bytes, why: str
) -> None:
    code, out, err = typed(data, "secret", "put", "crm")
    assert (code, out) == (2, "")
    assert why in err
    assert "0123" not in err
    assert typed(b"", "secret", "show", "crm")[0] == 6


def test_put_says_for_what_results_are_not_searched(typed: Type) -> None:
    for value, is_told in ((b"Wint3r!2026", False), (b"2026-12-24", True), (b"tiger7", True)):
        code, _, err = typed(value, "secret", "put", "crm")
        assert (code, "results of tasks are not searched for it" in err) == (0, is_told)
        code, _, err = typed(value, "connection", "put", "dw", DATABASE)
        assert (code, "results of tasks are not searched for it" in err) == (0, is_told)


def test_a_secret_is_never_an_argument(typed: Type) -> None:
    for command in (
        ("secret", "put", "crm", TOKEN),
        ("connection", "put", "dw", f"postgresql://etl:{TOKEN}@db.example.org/dw"),
        ("connection", "put", "dw", f"https://api.example.org/?api_key={TOKEN}"),
        ("connection", "put", "team", f"https://hooks.slack.com/services/{TOKEN}"),
        ("connection", "put", "dw", DATABASE, TOKEN),
    ):
        code, _, err = typed(b"", *command)
        assert code == 2
        assert "never an argument" in err
        assert TOKEN not in err
    assert json.loads(typed(b"", "connection", "list", "-o", "json")[1]) == []


def test_secrets_for_different_workflows(typed: Type) -> None:
    for pattern in ("*", "dev_*"):
        assert typed(TOKEN.encode(), "secret", "put", "crm", "--for", pattern)[0] == 0
    code, out, _ = typed(b"", "secret", "list")
    assert code == 0
    assert [line.split()[:2] for line in out.splitlines()[1:]] == [["crm", "*"], ["crm", "dev_*"]]
    code, _, err = typed(b"", "secret", "delete", "crm", "--yes")
    assert (code, "choose one with --for, of *, dev_*" in err) == (2, True)
    assert typed(b"", "secret", "delete", "crm", "--yes", "--for", "dev_*")[0] == 0
    assert typed(b"", "secret", "delete", "crm", "--yes")[0] == 0
    assert typed(b"", "secret", "delete", "crm", "--yes")[0] == 6
    code, _, err = typed(TOKEN.encode(), "secret", "put", "crm-token", "--for", "*_dev")
    assert code == 2
    assert "2 errors" in err


def test_connections_show_all_but_what_is_secret(node: Node, typed: Type) -> None:
    assert typed(b"a/secret@home\n", "connection", "put", "dw", DATABASE)[0] == 0
    hook = f"https://x.example.org/{TOKEN}\nX-Key: {TOKEN}\n".encode()
    assert typed(hook, "connection", "put", "hook", "webhook")[0] == 0
    assert typed(b"", "connection", "put", "file", "sqlite:////tmp/x.db")[0] == 0
    mail = ("smtp://bot@mail.example.org", "--from", "bot@example.org", "--to", "a@b.c, d@e.f")
    assert typed(b"short", "connection", "put", "ops", *mail)[0] == 0
    assert stored(node, "connections.dw.password") == "a/secret@home"
    assert stored(node, "connections.dw.url").endswith("etl:a%2Fsecret%40home@db.example.org/dw")
    code, out, _ = typed(b"", "connection", "list")
    assert code == 0
    assert "postgresql://etl:***@db.example.org/dw" in out
    assert "https://x.example.org/***, header X-Key: ***" in out
    assert "smtp://bot:***@mail.example.org, from bot@example.org, to a@b.c, d@e.f" in out
    assert "secret" not in out
    assert TOKEN not in out


def test_put_says_that_a_file_server_is_no_database(typed: Type) -> None:
    code, _, err = typed(b"pa55word", "connection", "put", "files", "ftp://u@files.example.org/")
    assert (code, "{{ connections.files.url }}" in err) == (0, True)
    code, _, err = typed(b"pa55word", "connection", "put", "dw", "exasol+x://u@db.example.org/")
    assert (code, "is not a database" in err) == (0, False)


def test_the_password_of_a_connection_is_needed_unless_there_is_none(typed: Type) -> None:
    code, _, err = typed(b"", "connection", "put", "dw", DATABASE)
    assert (code, "--no-password" in err) == (2, True)
    assert typed(b"", "connection", "put", "dw", DATABASE, "--no-password")[0] == 0
    code, _, err = typed(b"one\ntwo\n", "connection", "put", "dw", DATABASE)
    assert (code, "stdin has 2 lines, and 1 can be used" in err) == (2, True)


def test_a_connection_has_a_limit(typed: Type) -> None:
    url = b"https://x.example.org/" + 32768 * b"x"
    code, _, err = typed(url, "connection", "put", "hook", "webhook")
    assert (code, "at most 32768 are allowed" in err) == (2, True)


def lose_key(node: Node, *items: tuple[str, str, str, dict[str, str]]) -> None:
    """Stores items that this server cannot read."""
    newest = node.vault.key_ids()
    node.apply([encode_command(AddVaultKey(1, "lost", "root", b"", newest[-1] if newest else ""))])
    for name, scope, kind, fields in items:
        item = PutItem(1, name, scope, kind, fields, "lost", b"", None, "ann")
        node.apply([encode_command(item)])


def test_what_is_locked_for_good_is_deleted_at_once(node: Node, typed: Type) -> None:
    """A backup was restored whose key is lost."""
    url, slack = {"url": "postgresql://etl:***@db/dw"}, {"url": "https://hooks.slack.com/***"}
    lose_key(
        node,
        ("secrets.crm", "*", "secret", {}),
        ("secrets.crm", "dev_*", "secret", {}),
        ("connections.dw", "*", "sql", url),
        ("connections.team", "*", "slack", slack),
    )
    code, _, err = typed(TOKEN.encode(), "secret", "put", "other")
    assert (code, "grampus secret delete --locked" in err) == (4, True)
    code, out, err = typed(b"", "secret", "list")
    assert [line.split()[:3] for line in out.splitlines()] == [
        ["NAME", "STATE", "FOR"], ["crm", "locked", "*"], ["crm", "locked", "dev_*"]
    ]  # fmt: skip
    assert "locked" in typed(b"", "connection", "list")[1]
    code, out, err = typed(b"", "secret", "delete", "--locked")
    assert (code, out, "use --yes" in err) == (2, "", True)
    code, out, err = typed(b"", "secret", "delete", "--locked", "--yes")
    assert (code, "4 deleted" in err) == (0, True), err
    assert out.splitlines() == [
        "grampus secret put crm",
        "grampus secret put crm --for 'dev_*'",
        "grampus connection put dw postgresql://etl@db/dw",
        "grampus connection put team slack",
    ]
    assert typed(TOKEN.encode(), "secret", "put", "crm")[0] == 0
    code, out, err = typed(b"", "secret", "delete", "--locked", "--yes")
    assert (code, "nothing was changed" in err) == (0, True)
    assert stored(node, "secrets.crm") == TOKEN


def test_what_another_server_can_read_is_not_deleted(
    node: Node, typed: Type, tmp_path: Path
) -> None:
    lose_key(node, ("secrets.crm", "*", "secret", {}))
    (tmp_path / "n2").mkdir()
    with published(tmp_path / "n2", tmp_path / "state") as other:
        server = ("--server", node.url)
        node.cluster.others.append(other.url.removeprefix("http://"))
        lose_key(other, ("secrets.crm", "*", "secret", {}))
        delete = ("secret", "delete", "--locked", "--yes", *server)
        with Client(other.url) as client:
            client.secrets.delete("crm")
            client.secrets.put("crm", TOKEN)
        code, _, err = typed(b"", *delete)
        assert (code, "n2 can read some of them" in err) == (4, True), err
    code, _, err = typed(b"", *delete)
    assert (code, "n2 may be able to read them, and does not respond" in err) == (4, True), err
    assert "locked" in typed(b"", "secret", "list", *server)[1]


def test_a_snapshot_says_whether_there_is_a_key_for_it(
    node: Node, typed: Type, tmp_path: Path
) -> None:
    file, key = tmp_path / "backup", tmp_path / "backup.key"
    key.write_text("of an earlier cluster")
    code, _, err = typed(b"", "cluster", "snapshot", str(file))
    assert (code, "backup.key" in err) == (0, False), "there are no secrets"
    typed(TOKEN.encode(), "secret", "put", "crm")
    code, _, err = typed(b"", "cluster", "snapshot", str(file))
    assert (code, "backup.key opens the secrets in it" in err) == (0, True)
    opens = key.read_text()
    assert "earlier" not in opens
    lose_key(node, ("secrets.lost", "*", "secret", {}))
    file.unlink()
    code, _, err = typed(b"", "cluster", "snapshot", str(file))
    assert (code, "opens the secrets in it" in err) == (4, False)
    assert "is written, but no key for it" in err
    assert "backup.key was there before, and may be that of other secrets" in err
    assert (file.exists(), key.read_text()) == (True, opens)


def test_only_what_is_locked_is_deleted_as_such(node: Node) -> None:
    with Client() as client:
        client.secrets.put("crm", TOKEN)
        with pytest.raises(Refused, match="is not locked"):
            client.secrets.delete("crm", if_locked=True)
    assert stored(node, "secrets.crm") == TOKEN


def test_the_client_changes_only_what_it_has_seen(node: Node) -> None:
    with Client() as client:
        assert client.secrets.put("crm", TOKEN, if_revision=0) is True
        (seen,) = client.secrets.show("crm")
        with pytest.raises(ConditionFailed):
            client.secrets.put("crm", "another token", if_revision=0)
        assert client.secrets.put("crm", "another token", if_revision=seen.revision) is False
        with pytest.raises(ConditionFailed):
            client.secrets.delete("crm", if_revision=seen.revision)
        client.secrets.delete("crm")
        with pytest.raises(NotFound):
            client.secrets.delete("crm")
        with pytest.raises(TypeError, match="a secret is a str, not bytes"):
            client.secrets.put("crm", TOKEN.encode())  # type: ignore[arg-type]
        with pytest.raises(Refused, match="opens none"):
            client.secrets.unlock("0" * 64)


def test_with_users_credentials_get_a_choice(
    node: Node, typed: Type, grampus: Call, tmp_path: Path
) -> None:
    puts = {"secret": ("crm",), "connection": ("dw", DATABASE), "variable": ("api_key",)}
    for noun, arguments in puts.items():
        assert typed(b"tiger7-of-the-crm", noun, "put", *arguments)[0] == 0
    assert grampus("user", "add", "anna", "--role", "author", "--for", "etl_*", "--yes")[0] == 0
    for noun, (name, *rest) in puts.items():
        code, _, errors = typed(b"tiger8-of-the-crm", noun, "put", f"{name}2", *rest)
        assert (code != 0, f"grampus {noun} put {name}2 " in errors) == (True, True), errors
        assert "same workflows" in typed(b"tiger8-of-the-crm", noun, "put", name, *rest)[2]
        _, listed, advice = grampus(noun, "list")
        assert "earlier names" in listed
        assert f"grampus {noun} allow NAME --for" in advice
        assert json.loads(grampus(noun, "list", "-o", "json")[1])[0]["limited"]
        assert grampus(noun, "allow", name, "--for", "etl_*")[0] == 0
        (item,) = json.loads(grampus(noun, "list", "-o", "json")[1])
        assert (item["workflows"], item["limited"]) == ("etl_*", False)
    (export := tmp_path / "variables.json").write_text('{"region": "eu", "token": "tiger7"}')
    assert "with --for PATTERN" in grampus("import", "airflow", str(export))[2]
    assert "region" not in grampus("variable", "list")[1]
    assert grampus("import", "airflow", str(export), "--for", "*")[0] == 0
