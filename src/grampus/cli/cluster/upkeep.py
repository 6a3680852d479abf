"""Starts and shows the automatic backups and the scrubs of the servers."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from grampus.cli.output import ago, escape, note, print_json, print_table, short_size
from grampus.clock import SystemClock
from grampus.errors import Refused, UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import ScrubInfo, ServerUpkeep, UpkeepInfo
    from grampus.sdk.client import Client

#: How long `snapshot --now` waits, and the time between two lines of progress, in ms.
BACKUP_TIMEOUT_MS, PROGRESS_MS = 3_600_000, 5_000
_SILENT = "doesn't respond"


def list_backups(client: Client) -> None:
    found, now = client.upkeep(), SystemClock().now()
    rows = [
        (server.name, ago(each.taken, now), each.location)
        for server in found.servers
        for each in reversed(server.backups.kept)
    ]
    print_table(("SERVER", "TAKEN", "BACKUP"), rows)
    for name in found.silent:
        note(f"{name} {_SILENT}")


def back_up_now(client: Client) -> None:
    """Prints where each server's new backup is. Raises Refused if one has none."""
    begun = client.begin_backup()
    *_, found = _follow(client, begun, lambda each: each.backups.is_running, BACKUP_TIMEOUT_MS)
    silent = sorted({*begun.silent, *found.silent})
    problems = [f"{name} {_SILENT}" for name in silent]
    before = {each.name: each.backups.kept for each in begun.servers}
    asked = [x for x in found.servers if x.backups.destination and x.name not in silent]
    for server in asked:
        name, backups = server.name, server.backups
        if backups.is_running:
            problems.append(f"{name} is still at it: see grampus cluster snapshot --list")
        elif backups.problem or backups.kept[-1:] == before.get(name, [])[-1:]:
            why = backups.problem or "the server has restarted"
            problems.append(f"the backup of {name} didn't succeed: {why}")
        else:
            print(escape(backups.kept[-1].location))
    if problems or not asked:
        raise Refused("; ".join(problems) or "the setting `backups` turns automatic backups off")


def save_key(client: Client, file: Path) -> None:
    found = client.upkeep()
    for server in found.servers:
        if (folder := Path(server.backups.destination.removeprefix("file://"))).is_absolute():
            # The parent is the data folder or `backup_dir`.
            if file.resolve().is_relative_to(folder.parent.resolve()):
                raise UsageError(f"{file} would be next to the backups: save the key elsewhere")
    if client.save_backup_key(file):
        note(f"{file} opens the secrets in every backup. Keep it on another machine, and private")
    elif found.is_key_saved is None:
        raise Refused("there is no key yet: it is created with the first secret or password")
    else:
        raise Refused("the cluster can't read some of its secrets: run grampus secret unlock first")


def scrub(client: Client, timeout: int, *, as_json: bool) -> bool:
    """Returns True if every server has read all its files in time, and found them intact."""
    clock = SystemClock()
    found = begun = client.begin_scrub()
    shown = clock.ticks()
    for found in _follow(client, begun, _is_scrubbing, timeout):
        if clock.ticks() - shown >= PROGRESS_MS:
            shown = clock.ticks()
            note("; ".join(f"{each.name}: {_progress(each.scrub)}" for each in found.servers))
    silent = sorted({*begun.silent, *found.silent})
    if as_json:
        print_json(found)
    else:
        rows = [
            (x.name, describe_scrub(x.scrub), _progress(x.scrub), str(x.scrub.damaged))
            for x in found.servers
        ]
        print_table(("NAME", "SCRUB", "READ", "DAMAGED"), rows)
    for name in silent:
        note(f"{name} {_SILENT}")
    if any(map(_is_scrubbing, found.servers)):
        note("the scrub continues in the background. To follow it, repeat this command")
    if any(each.scrub.damaged for each in found.servers):
        note("to see whether the damage is repaired: grampus cluster status")
    return not silent and all(x.scrub.finished and not x.scrub.damaged for x in found.servers)


def describe_scrub(scrub: ScrubInfo) -> str:
    if scrub.problem:
        return f"stuck: {scrub.problem}"
    if scrub.is_running:
        return f"running, {100 * scrub.read_bytes // max(scrub.total_bytes, 1)} %"
    return f"finished {ago(scrub.finished, SystemClock().now())}" if scrub.finished else "not yet"


def _progress(scrub: ScrubInfo) -> str:
    return f"{short_size(scrub.read_bytes)} of {short_size(scrub.total_bytes)}"


def _is_scrubbing(server: ServerUpkeep) -> bool:
    return server.scrub.is_running and not server.scrub.problem


def _follow(
    client: Client, begun: UpkeepInfo, is_busy: Callable[[ServerUpkeep], bool], timeout: int
) -> Iterator[UpkeepInfo]:
    """Also waits for a server that falls silent, because it may be repairing itself."""
    clock, pause = SystemClock(), 0.05
    end = clock.ticks() + timeout
    yield (found := begun)
    while clock.ticks() < end:
        if not any(map(is_busy, found.servers)) and set(found.silent) <= set(begun.silent):
            return
        time.sleep(pause := min(2 * pause, 1.0))
        yield (found := client.upkeep())
