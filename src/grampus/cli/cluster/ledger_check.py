"""Compares the ledgers of the servers, or has them check all their files."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.cluster import upkeep
from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import escape, note, print_json, print_table
from grampus.domain.health.files import TO_BRING_BACK, MissingFiles
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import LedgerCheck
    from grampus.sdk.client import Client


def check(
    connect: Connect,
    wait: Annotated[
        str,
        typer.Option(
            "--wait", metavar="TIME", help="How long to wait for the servers, for example 5m."
        ),
    ] = "1m",
    scrub: Annotated[
        bool,
        typer.Option("--scrub", help="Check every stored file instead, and show the progress."),
    ] = False,
    output: Output = Format.text,
) -> None:
    """Compare the servers' ledgers, or check all their files.

    The exit code is 1 unless all ledgers are equal, or all files are intact. It is also 1 if a
    stored file is lost. The servers also compare their ledgers every 10 minutes and scrub their
    files every week, and repair the damage that they find. A scrub continues when --wait has
    passed."""
    from grampus.config import read_duration

    try:
        timeout = read_duration(wait)
    except ValueError as error:
        raise UsageError(f"--wait {wait}: {error}") from None
    with connect() as client:
        if scrub:
            is_intact = upkeep.scrub(client, timeout, as_json=output is Format.json)
            if not _has_all_files(client) or not is_intact:
                raise typer.Exit(1)
            return
        has_all_files = _has_all_files(client)
        scrubs = _describe_scrubs(client) if output is Format.text else {}
        found = _compare(client, timeout)
    if output is Format.json:
        print_json(found)
    else:
        print(f"entry   {found.index:,}")
        rows = [(x.name, x.state, x.sum[:16], scrubs.get(x.name, "")) for x in found.servers]
        print_table(("NAME", "LEDGER", "SUM", "SCRUB"), rows)
    for each in found.servers:
        if each.state == "differs":
            note(
                f"the ledger of {each.name} is damaged, so that server fetches another's. Check"
                " its disk, and run this again in a moment"
            )
        elif each.state == "waits":
            note(
                f"{each.name} has not reported its checksum in time: see grampus cluster status, or"
                " use a longer --wait"
            )
    if any(each.state == "unclear" for each in found.servers):
        note("no majority has the same ledger, so it is unknown which one is correct")
    if not has_all_files or any(each.state != "same" for each in found.servers):
        raise typer.Exit(1)


def _has_all_files(client: Client) -> bool:
    """Says which stored files no server can supply."""
    found = client.check_files()
    lost, unreachable = (
        escape(str(MissingFiles(each.count, tuple(each.owners))))
        for each in (found.lost, found.unreachable)
    )
    if found.lost.count:
        note(f"no server has a copy of {lost}. {TO_BRING_BACK}")
    if found.unreachable.count:
        note(f"no server that responds has a copy of {unreachable}. Start those that are down")
    return not found.lost.count and not found.unreachable.count


def _describe_scrubs(client: Client) -> dict[str, str]:
    return {each.name: upkeep.describe_scrub(each.scrub) for each in client.upkeep().servers}


def _compare(client: Client, timeout: int) -> LedgerCheck:
    """Starts a comparison and returns its result, which is incomplete after `timeout` ms."""
    from time import sleep

    from grampus.clock import SystemClock

    clock = SystemClock()
    end = clock.ticks() + timeout
    found, pause = client.begin_check(), 0.05
    while not found.complete and clock.ticks() < end:
        sleep(pause)
        found, pause = client.ledger_check(found.index), min(2 * pause, 1.0)
    return found
