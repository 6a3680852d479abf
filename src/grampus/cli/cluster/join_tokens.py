"""Creates, lists and revokes join tokens."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

import typer

from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import note, print_json, print_table
from grampus.errors import UsageError

#: Limits of `--life` of a join token.
MIN_TOKEN_LIFE_MS, MAX_TOKEN_LIFE, MAX_REUSABLE_LIFE = 1_000, "7d", "3650d"


class Role(StrEnum):
    server = "server"
    worker = "worker"


def token(
    connect: Connect,
    role: Annotated[Role, typer.Option("--role", help="Role of the new node.")] = Role.server,
    name: Annotated[
        str, typer.Option("--name", metavar="NAME", help="Accept only a node with this name.")
    ] = "",
    life: Annotated[
        str | None,
        typer.Option(
            "--life",
            metavar="TIME",
            help="How long the token is valid: 1s to 7d (default: 1h). With --reusable, the"
            " default and the limit are 3650d.",
        ),
    ] = None,
    group: Annotated[
        str,
        typer.Option(
            "--group", metavar="GROUP", help="Bind the worker to this group; reserved ones need it."
        ),
    ] = "",
    reusable: Annotated[
        bool, typer.Option("--reusable", help="Let any number of workers join, under new names.")
    ] = False,
    output: Output = Format.text,
) -> None:
    """Create a token for a node to join with.

    Write it to a file that only you can read, and start the new node with --token-file.

    \b
    Example:
      (umask 077; grampus cluster token --role worker > token)
    """
    from grampus.config import load_config, read_duration

    if reusable and role is not Role.worker:
        raise UsageError("--reusable is for workers: add --role worker")
    if reusable and name:
        raise UsageError("a reusable token admits many workers, so it takes no --name")
    longest = MAX_REUSABLE_LIFE if reusable else MAX_TOKEN_LIFE
    if life is None:
        life = longest if reusable else "1h"
    try:
        milliseconds = read_duration(life)
    except ValueError as error:
        raise UsageError(f"--life {life}: {error}") from None
    if not MIN_TOKEN_LIFE_MS <= milliseconds <= read_duration(longest):
        raise UsageError(f"--life {life}: a join token lives for 1s to {longest}")
    if group and role is not Role.worker:
        raise UsageError("--group is for workers: add --role worker")
    if group:
        load_config({"group": group})
    if name:
        load_config({"name": name})  # Raises if this is not a valid name of a node.
    with connect() as client:
        if reusable:
            made = client.reusable_join_token(group, milliseconds)
        else:
            made = client.join_token(role.value, name, milliseconds, group)
    if output is Format.json:
        print_json(made)
        return
    print(made.token)
    who = "any number of workers" if reusable else f"one {role.value}"
    note(f"{who} may join with it until {made.expires:%Y-%m-%d %H:%M:%SZ}")
    if group:
        note(f"start {'them' if reusable else 'it'} with --group {group}")


def tokens(connect: Connect, output: Output = Format.text) -> None:
    """List join tokens and who used them, newest first."""
    from grampus.cli.output import ago
    from grampus.clock import SystemClock

    with connect() as client:
        found = client.join_tokens()
    if output is Format.json:
        print_json(found)
        return
    now = SystemClock().now()
    rows = []
    for each in found:
        if each.used is not None:
            state = f"used by {each.used_by} {ago(each.used, now)}"
        elif each.expires.timestamp() * 1000 <= now:
            state = "expired"
        else:
            kind = "reusable" if each.reusable else "open"
            state = f"{kind} until {each.expires:%Y-%m-%d %H:%M:%SZ}"
        role = f"{each.role} of {each.group}" if each.group else each.role
        rows.append((each.id, role, each.name or "any", state))
    print_table(("ID", "FOR", "NAME", "STATE"), rows)


def revoke(
    connect: Connect,
    id: Annotated[
        str, typer.Argument(metavar="ID", help="ID of a join token, from `grampus cluster tokens`.")
    ],
) -> None:
    """Revoke a join token.

    A node that already used it stays in the cluster."""
    with connect() as client:
        client.revoke_token(id)
    note(f"the join token {id} is revoked")
