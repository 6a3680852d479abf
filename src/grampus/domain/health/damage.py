"""The conditions of damaged files, of comparisons and scrubs, and of backups."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import Struct

from grampus.domain.health.condition import Condition
from grampus.domain.health.settings import MISPLACED_SETTING

#: The kinds that each server decides for itself.
SERVER_KINDS = ("server_damage", "scrub_overdue", "backup_failed", MISPLACED_SETTING)
#: For how many ms damage is listed, and within how many the scrub has to read everything.
WEEK_MS = 7 * 86_400_000
#: How long the ledgers may go without a successful comparison, in ms.
UNCOMPARED_MS = 3_600_000
#: How many damaged files a node remembers.
MAX_NOTES = 50
_MAX_PATH = 200


class Damage(Struct, frozen=True):
    """One damaged file that a node has found."""

    at: int
    path: str
    #: The device and the mount point that hold it.
    disk: str
    #: True if a good copy has replaced it, or will when it is needed.
    is_repaired: bool


def recent(notes: Sequence[Damage], now: int) -> list[Damage]:
    return [each for each in notes if now - each.at < WEEK_MS or not each.is_repaired]


def judge_damage(role: str, name: str, notes: Sequence[Damage], now: int) -> Iterator[Condition]:
    """`role` is `server` or `worker`."""
    unrepaired = [each for each in notes if not each.is_repaired]
    listed = unrepaired or recent(notes, now)
    if not listed:
        return
    last = listed[-1]
    files = "a damaged file" if len(listed) == 1 else f"{len(listed)} damaged files"
    verb = "has no good copy of" if unrepaired else "has recovered from"
    path = last.path if len(last.path) <= _MAX_PATH else f"…{last.path[-_MAX_PATH:]}"
    remedy = "check that disk (dmesg, smartctl), and replace it if this happens again. "
    if unrepaired:
        remedy += (
            "Unless another server has the data, store it again or restore a backup from another"
            " disk (local backups share their files with the node). "
        )
    yield Condition(
        f"{role}_damage",
        name,
        f"{role} {name} {verb} {files} on its disk ({last.disk}): {path}",
        f"{remedy}To dismiss this, delete damage.json in its data folder",
        "error" if unrepaired else "warning",
    )


def judge_backup(server: str, problem: str, oversized: str = "") -> Iterator[Condition]:
    if oversized:
        yield Condition(
            "backup_failed",
            server,
            f"the last backup of server {server} takes too much of its disk, because it keeps"
            " files that were deleted since, and backups are off",
            f"turn the setting backups on to replace it, or move or delete {oversized}",
            "warning",
        )
    elif problem:
        yield Condition(
            "backup_failed",
            server,
            f"the last backup of server {server} didn't succeed: {problem}",
            "fix that, or choose another folder with the setting backup_dir. To try again right"
            " away: grampus cluster snapshot --now",
            "warning",
        )


def judge_scrub(server: str, running_ms: int, problem: str) -> Iterator[Condition]:
    if problem or running_ms > WEEK_MS:
        why = problem or "it has been reading them for over a week"
        yield Condition(
            "scrub_overdue",
            server,
            f"server {server} can't finish checking its files: {why}",
            "check its disk and its load, and run grampus cluster check --scrub",
            "warning",
        )


def judge_ledgers(groups: Sequence[Sequence[str]], unconfirmed_ms: int) -> Iterator[Condition]:
    """If the ledgers differ, `groups` has the names of the servers that agree with each other."""
    if groups:
        sides = " against ".join(sorted(", ".join(sorted(names)) for names in groups))
        yield Condition(
            "ledgers_differ",
            "",
            f"the ledgers of the servers differ: {sides}",
            "start any server that is down, so that a majority can decide, and run grampus cluster"
            " check. If there is still no majority, copy every server's data folder before you"
            " replace the one that you distrust",
        )
    elif unconfirmed_ms >= UNCOMPARED_MS:
        yield Condition(
            "ledgers_uncompared",
            "",
            "the servers haven't been able to compare their ledgers for over an hour",
            "to see which server doesn't report, run grampus cluster check",
            "warning",
        )
