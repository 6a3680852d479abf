"""Shows the state of a cluster and its servers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import ago, escape, print_json, print_table, short_duration
from grampus.cli.service.summary import describe_endpoints
from grampus.clock import SystemClock

if TYPE_CHECKING:
    from grampus.sdk.answers import ClusterInfo


def status(connect: Connect, output: Output = Format.text) -> None:
    """Show the leader, the servers, and any problems.

    `can lose` is the number of voters that may still fail before writes are refused or a stored
    file is at risk. BEHIND is the number of log entries that a server has yet to receive."""
    with connect() as client:
        found = client.cluster()
        is_counted = output is Format.text and found.leader is not None
        endpoints = describe_endpoints(client) if is_counted else ""
    if output is Format.json:
        print_json(found)
        return
    print(f"cluster   {found.cluster}, history {found.history}")
    if found.leader is None:
        print(f"leader    none for {short_duration(found.led)} (seen from {found.server})")
    else:
        # A single node reports 0, because it has led since its start.
        since = f" for {short_duration(found.led)}" if found.led else ""
        print(f"leader    {found.leader}{since}, term {found.term}")
    print(f"log       {found.commit:,} entries committed, {found.applied:,} applied")
    print(f"can lose  {_can_lose(found)}")
    if found.held_back:
        print(f"version   {found.apply_version}, held back by {', '.join(found.held_back)}")
    else:
        print(f"version   {found.apply_version}")
    if found.last_backup is not None:
        print(f"backup    {ago(found.last_backup, SystemClock().now())}")
    if endpoints:
        print(f"services  {endpoints}")
    print()
    _print_members(found)
    _print_conditions(found)
    # The advice repeats some conditions for older clients.
    kinds = {each.kind for each in found.conditions}
    advice = [text for text in found.advice if found.advice_kinds.get(text) not in kinds]
    for number, text in enumerate(advice):
        print(("\n" if not number else "") + f"→ {text}")


def members(connect: Connect, output: Output = Format.text) -> None:
    """List the servers of the cluster."""
    with connect() as client:
        found = client.cluster()
    if output is Format.json:
        print_json(found.members)
    else:
        _print_members(found)


def _can_lose(found: ClusterInfo) -> str:
    if found.can_lose is None:
        return "unknown to this server: use --server with the leader"
    voters = sum(1 for each in found.members if each.role != "learner")
    if found.can_lose < 0:
        return f"the majority of {voters} voters is gone: writes are refused"
    return f"{found.can_lose} of {voters} voter{'' if voters == 1 else 's'}"


def _print_conditions(found: ClusterInfo) -> None:
    now = SystemClock().now()
    for each in found.conditions:
        print(f"\n{each.severity}: {each.kind}, began {ago(each.since, now)}")
        print(f"  {escape(each.cause)}")
        print(f"  → {escape(each.remedy)}")


def _print_members(found: ClusterInfo) -> None:
    rows = []
    for each in found.members:
        behind = "" if each.behind is None else f"{each.behind:,}"
        cpu = "" if each.cpu is None else f"{each.cpu} %"
        free = "" if each.memory is None else f"{each.memory / 2**30:.1f} GiB"
        if each.state == "silent":
            cpu = free = ""  # Its last report may be old.
        rows.append(
            (each.name, each.role, each.state, behind, cpu, free, each.address, each.complaint)
        )
    head = ("NAME", "ROLE", "STATE", "BEHIND", "CPU", "FREE MEMORY", "ADDRESS", "PROBLEM")
    print_table(head, rows)
