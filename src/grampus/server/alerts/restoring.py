"""Drops the old alerts in a ledger that is being restored, before a server runs with it."""

from __future__ import annotations

from pathlib import Path

from grampus.clock import SystemClock
from grampus.domain.secrets.connection import ConnectionKind
from grampus.domain.secrets.secret import CONNECTIONS
from grampus.ledger.alerts.commands import DropAlerts, MuteAlerts
from grampus.ledger.commands import Command, encode_command
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.vault.commands import DeleteItem
from grampus.ledger.vault.queries import list_items

#: How long `--quiet` mutes all workflows, in ms. Ten years stand for "until a user ends it".
QUIET_MS = 10 * 366 * 24 * 3_600_000


def drop_old_alerts(path: Path, by: str, *, quiet: bool = False) -> list[str]:
    """Drops the alerts that the old cluster had not sent yet.

    With `quiet`, no alerts are raised until a user ends that, and connections of the kind
    `heartbeat` are deleted: if a copy of the cluster made these calls, the external service would
    not notice that the original cluster is down. Returns the names of the deleted connections."""
    ledger = Ledger(path)
    try:
        now = SystemClock().now()
        commands: list[Command] = [DropAlerts(now, by)]
        names: list[str] = []
        if quiet:
            commands.append(MuteAlerts(now, "*", now + QUIET_MS, by))
            for item in list_items(RunQueries(ledger.database, GraphCache()), CONNECTIONS):
                if item.kind == ConnectionKind.HEARTBEAT:
                    commands.append(DeleteItem(now, item.name, item.scope, None, by))
                    names.append(item.name.removeprefix(CONNECTIONS))
        ledger.apply(
            ledger.applied_index + 1,
            ledger.applied_term,
            [encode_command(command) for command in commands],
        )
        return list(dict.fromkeys(names))
    finally:
        ledger.close()
