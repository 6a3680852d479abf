"""Compares the ledgers of the servers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import note, print_json, print_table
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
    output: Output = Format.text,
) -> None:
    """Compare the ledgers of all servers now.

    The exit code is 1 unless all are equal. The servers also do this every 10 minutes; a server
    whose ledger differs stops permanently."""
    with connect() as client:
        found = _compare(client, wait)
    if output is Format.json:
        print_json(found)
    else:
        print(f"entry   {found.index:,}")
        rows = [(each.name, each.state, each.sum[:16]) for each in found.servers]
        print_table(("NAME", "LEDGER", "SUM"), rows)
    for each in found.servers:
        if each.state == "differs":
            note(
                f"the ledger of {each.name} is damaged, and the server stops. To replace it:"
                f" grampus cluster replace {each.name}, then empty its data folder and let it join"
                " again"
            )
        elif each.state == "waits":
            note(
                f"{each.name} has not reported its checksum in time: see grampus cluster status, or"
                " use a longer --wait"
            )
    if any(each.state == "unclear" for each in found.servers):
        note("no majority has the same ledger, so it is unknown which one is correct")
    if any(each.state != "same" for each in found.servers):
        raise typer.Exit(1)


def _compare(client: Client, wait: str) -> LedgerCheck:
    """Starts a comparison and returns its result, which is incomplete if `wait` has passed."""
    from time import sleep

    from grampus.clock import SystemClock
    from grampus.config import read_duration

    try:
        timeout = read_duration(wait)
    except ValueError as error:
        raise UsageError(f"--wait {wait}: {error}") from None
    clock = SystemClock()
    end = clock.ticks() + timeout
    found, pause = client.begin_check(), 0.05
    while not found.complete and clock.ticks() < end:
        sleep(pause)
        found, pause = client.ledger_check(found.index), min(2 * pause, 1.0)
    return found
