"""Secrets over the HTTP API: answers and errors without values, backup keys, restored clusters."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from grampus.cli.commands.recovery import restore_folder
from grampus.domain.secrets.backup_key import format_backup_key
from grampus.errors import Refused, UsageError
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.server.vault.vault_keys import BACKUP_ADVICE
from grampus.storage.generation import Generation
from tests.integration.api_node import Node, play, problem_of
from tests.support.worlds.vault_book import VaultBook

API = "/api/v1"
TOKEN = "t0ken-of-the-crm"


def test_no_answer_has_a_value(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        made = await api.put(f"{API}/secrets/crm", json={"value": TOKEN})
        assert (made.status_code, made.json()["created"]) == (200, True), made.text
        fields = {"url": f"postgresql://etl:{TOKEN}@db/dw"}
        made = await api.put(f"{API}/connections/dw", json={"kind": "sql", "fields": fields})
        assert made.status_code == 200, made.text
        for path in ("secrets", "secrets/crm", "connections", "connections/dw", "cluster"):
            got = await api.get(f"{API}/{path}")
            assert got.status_code == 200
            assert TOKEN not in got.text
        assert (await api.delete(f"{API}/secrets/crm")).status_code == 204
        problem_of(await api.get(f"{API}/secrets/crm"), 404, "not-found")

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    ("path", "body", "place"),
    [
        ("secrets/crm", {"value": 1234567890}, "value"),
        ("secrets/crm", {"value": "1234567\0"}, "value"),
        ("secrets/crm", {"valeu": "1234567890"}, "valeu"),
        ("connections/dw", {"kind": "sql", "fields": {"url": 1234567890}}, "fields.url"),
        ("connections/dw", {"kind": "sql", "fields": {"url": "etl:1234567890@db"}}, "url"),
        ("connections/dw", {"kind": "sql", "fields": {"header": "1234567890"}}, "header"),
        ("connections/dw", {"kind": "sqll", "fields": {"url": "1234567890"}}, "kind"),
        ("connections/dw", {"kind": "http", "fields": {"url": "https://a:1234567%00@b"}}, "url"),
    ],
)
def test_errors_name_the_field_and_not_its_content(
    tmp_path: Path, path: str, body: dict[str, Any], place: str
) -> None:
    async def scenario(node: Node) -> None:
        api = node.client
        answer = await api.put(f"{API}/{path}", json=body)
        problem = problem_of(answer, 422, "invalid-input")
        assert place in [each["field"] for each in problem["problems"]]
        assert "1234567" not in answer.text

    play(tmp_path, scenario)


def test_the_cluster_advises_to_store_the_backup_key_until_that_is_done(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        api = node.client

        async def advice() -> list[str]:
            found: list[str] = (await api.get(f"{API}/cluster")).json()["advice"]
            return found

        assert (await api.get(f"{API}/cluster/backup-key")).json() == {"keys": []}
        assert (await api.post(f"{API}/cluster/backup-key/stored")).status_code == 204
        await api.put(f"{API}/secrets/crm", json={"value": TOKEN})
        assert BACKUP_ADVICE in await advice()
        got = await api.get(f"{API}/cluster/backup-key")
        assert (len(got.json()["keys"]), got.headers["cache-control"]) == (1, "no-store")
        assert BACKUP_ADVICE in await advice(), "a read changes nothing"
        assert (await api.post(f"{API}/cluster/backup-key/stored")).status_code == 204
        assert BACKUP_ADVICE not in await advice()

    play(tmp_path, scenario)


def test_a_restored_cluster_has_its_secrets_if_the_key_is_there(tmp_path: Path) -> None:
    """With the key beside the snapshot, without one, and with those of other clusters."""
    file, keys = tmp_path / "snapshot", list[str]()

    async def scenario(node: Node) -> None:
        api = node.client
        await api.put(f"{API}/secrets/crm", json={"value": TOKEN})
        keys.extend((await api.get(f"{API}/cluster/backup-key")).json()["keys"])
        await api.put(f"{API}/secrets/later", json={"value": TOKEN})
        file.write_bytes((await api.get(f"{API}/cluster/snapshot")).content)

    (tmp_path / "node").mkdir()
    play(tmp_path / "node", scenario)

    def restored(folder: str, key: Path | None = None) -> bool:
        """Restores the snapshot, and returns True if its secrets can be read."""
        data = tmp_path / folder
        restore_folder(file, str(data), "r", "127.0.0.1:1", key)
        ledger = Ledger(Generation.current(data).ledger / "ledger.db")
        try:
            vault = VaultBook.open_vault(data, RunQueries(ledger.database, GraphCache()))
            if vault.is_locked():
                return False
            return vault.read("any", ["secrets.later"]) == {"secrets.later": TOKEN}
        finally:
            ledger.close()

    assert not restored("without")
    (tmp_path / "other").write_text(format_backup_key(["0" * 64]))
    with pytest.raises(Refused, match="nothing was restored"):
        restored("refused", tmp_path / "other")
    (tmp_path / "text").write_text("no key")
    with pytest.raises(UsageError, match="this is not a backup key"):
        restored("refused", tmp_path / "text")
    file.with_name("snapshot.key").write_text(format_backup_key(keys))
    assert restored("refused")
    assert restored("other-place", file.with_name("snapshot.key"))


def test_an_edit_keeps_the_secrets_that_it_names(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        async def put(fields: dict[str, str], *keep: str, kind: str = "webhook") -> Any:
            body = {"kind": kind, "fields": fields, "keep": keep}
            return await node.client.put(f"{API}/connections/crm", json=body)

        def stored() -> dict[str, str]:
            fields = node.app.state.shared.backend.vault.connection("crm").fields
            return {name: fields[name] for name in ("url", "header") if name in fields}

        url, header = "https://bot:p%40ss%2F@crm/hook", f"X-Key: {TOKEN}"
        assert (await put({}, "url")).status_code == 422
        await put({"url": url, "header": header})
        await put({"url": "https://bot@crm:81/hook"}, "password", "header")
        assert stored() == {"url": url.replace("crm", "crm:81"), "header": header}
        await put({"url": ""}, "url")
        assert stored() == {"url": url.replace("crm", "crm:81")}
        assert (await put({"url": "https://bot@[crm"}, "password")).status_code == 422
        # As another kind, tasks could read it.
        assert (await put({}, "url", kind="http")).status_code == 422

    play(tmp_path, scenario)
