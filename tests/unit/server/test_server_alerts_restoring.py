"""What a restored copy of a cluster sends, while the old one may still run."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from grampus.ledger.commands import encode_command
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.vault.commands import AddVaultKey, PutItem
from grampus.ledger.vault.queries import list_items
from grampus.server.alerts.restoring import drop_old_alerts

ITEMS = (
    ("connections.team", "*", "slack"),
    ("connections.watch", "*", "heartbeat"),
    ("connections.watch", "etl_*", "heartbeat"),
    ("secrets.crm", "*", "secret"),
)


@pytest.mark.parametrize("quiet", [False, True])
def test_a_quiet_copy_calls_no_heartbeat(tmp_path: Path, quiet: bool) -> None:
    path = tmp_path / "ledger.db"
    ledger = Ledger(path)
    commands: list[Any] = [AddVaultKey(1, "k", "root", b"", "")]
    commands += [
        PutItem(2, name, scope, kind, {}, "k", b"", None, "ann") for name, scope, kind in ITEMS
    ]
    ledger.apply(1, 1, [encode_command(command) for command in commands])
    ledger.close()
    deleted = drop_old_alerts(path, "ann", quiet=quiet)
    ledger = Ledger(path)
    left = [
        (item.name, item.scope, item.kind)
        for item in list_items(RunQueries(ledger.database, GraphCache()))
    ]
    ledger.close()
    assert deleted == (["watch"] if quiet else [])
    assert left == [item for item in ITEMS if not quiet or item[2] != "heartbeat"]
