"""`grampus kv register`: lists an address as a member of a service while a command runs."""

from __future__ import annotations

from typing import Annotated

import typer

from grampus.cli.kv.arguments import Command, command_after, seconds_of
from grampus.cli.options import Connect
from grampus.cli.output import note
from grampus.errors import UsageError


def register(
    connect: Connect,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the service.")],
    address: Annotated[
        str, typer.Argument(metavar="ADDRESS", help="Where others can connect, such as HOST:PORT.")
    ],
    command: Command = None,
    ttl: Annotated[
        str,
        typer.Option(
            "--ttl",
            metavar="TIME",
            help="The entry disappears after this time without a connection.",
        ),
    ] = "10s",
    wait: Annotated[
        bool, typer.Option(help="With --no-wait, start even during an outage, and register later.")
    ] = True,
) -> None:
    """Register an address for service discovery.

    The address stays registered while COMMAND runs, or until Ctrl-C.

    COMMAND keeps running during an outage, and is registered again afterwards. The exit code is
    that of COMMAND. Options come before NAME. To see who is registered, run `grampus kv
    registrations`.

    \b
    Example:
      grampus kv register search 10.0.0.7:8000 -- ./search-server
    """
    from grampus.cli.kv.foreground import exit_code, running, until_signal

    if address.startswith("-"):
        raise UsageError(
            f"{address} is not an address: put options before NAME, and ADDRESS after it"
        )
    command = command_after("ADDRESS", command)
    seconds = seconds_of("--ttl", ttl)

    def report_loss() -> None:
        note(f"{address} has lost its entry in {name}; registering again")

    with (
        connect() as client,
        client.kv.register(name, address, ttl=seconds, on_lost=report_loss, wait=wait) as entry,
    ):
        state = "is registered" if entry.registered else "will be registered"
        if not command:
            until_signal(lambda: note(f"{address} {state} as {name}; to stop, press Ctrl-C"))
            return
        note(f"{address} {state} as {name}")
        with running(command, {}) as process:
            code = exit_code(process)
    if code:
        raise typer.Exit(code)
