"""The checks of `grampus doctor` for automatic backups and their key."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.cli.doctor.finding import Finding
from grampus.cli.doctor.node_checks import checked_servers, open_client
from grampus.config import Config
from grampus.errors import GrampusError
from grampus.sdk.answers import UpkeepInfo


def check_backups(config: Config) -> list[Finding]:
    try:
        if not checked_servers(config):
            return []
        with open_client(config) as client:
            found, own = client.upkeep(), client.expiry()
    except (OSError, ValueError, GrampusError):  # The check `node` covers silent nodes.
        return []
    return list(judge_backups(found, bool(own.last_snapshot and own.snapshot_max_age)))


def judge_backups(found: UpkeepInfo, has_own_snapshots: bool) -> Iterator[Finding]:
    """`has_own_snapshots` is True if the user takes snapshots, and has an alert for them."""
    active = [each.backups for each in found.servers if each.backups.destination]
    text, advice = "automatic backups are off", "remove the setting `backups`"
    if active:
        text = f"no automatic backup leaves the machine: they go to {active[0].destination}"
        advice = (
            "set backup_dir to a network disk, or use a bucket: grampus cluster storage set URL"
        )
    if remote := [each.destination for each in active if each.leaves_machine]:
        yield Finding("backups", "ok", f"they go to {remote[0]}")
    elif has_own_snapshots:
        yield Finding("backups", "ok", f"you take your own snapshots; {text}")
    else:
        yield Finding("backups", "warn", text, advice)

    if found.is_key_saved is None:
        yield Finding("backup key", "ok", "none is needed until you add a secret or a password")
    elif found.is_key_saved:
        yield Finding("backup key", "ok", "you have saved it")
    else:
        yield Finding(
            "backup key",
            "warn",
            "you haven't saved it, and can't restore secrets or passwords without it",
            "save it, and keep it on another machine: grampus cluster snapshot --key backup.key",
        )
