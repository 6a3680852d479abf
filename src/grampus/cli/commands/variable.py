"""`grampus variable`: manages the variables and connections of Airflow DAGs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.commands.secret import (
    Patterns,
    WhichWorkflows,
    Workflows,
    choose,
    describe_scope,
    print_items,
    report,
)
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.output import ago, escape, note, print_json
from grampus.cli.secret_input import AS_ARGUMENT, read_secret
from grampus.clock import SystemClock
from grampus.domain.airflow.requests import ItemKind
from grampus.domain.airflow.variables import secrets_in, stored_value
from grampus.errors import NotFound, UsageError

if TYPE_CHECKING:
    from grampus.sdk.client import Client

app = CommandGroup("variable")
Name = Annotated[str, typer.Argument(metavar="NAME", help="Its key or connection ID.")]
IsConnection = Annotated[bool, typer.Option("--connection", help="It is an Airflow connection.")]


@app.command()
def put(
    connect: Connect,
    name: Name,
    value: Annotated[
        str | None,
        typer.Argument(metavar="VALUE", help="Without it, the command prompts or reads stdin."),
    ] = None,
    workflows: Workflows = None,
    secret: Annotated[
        bool, typer.Option("--secret", help="Hide the value, whatever its name is.")
    ] = False,
    connection: IsConnection = False,
    output: Output = Format.text,
) -> None:
    """Create or replace a variable or an Airflow connection.

    Only Airflow DAGs read these. For other workflows, use a param, `grampus secret put` or
    `grampus connection put`.

    A connection is a URI or a JSON object, as in Airflow.

    \b
    Examples:
      grampus variable put region eu
      grampus variable put warehouse --connection --for 'etl_*' < warehouse.json
    """
    kind: ItemKind = "connection" if connection else "variable"
    text = stored_value(kind, name, read_secret(f"Value of {name}") if value is None else value)
    if value is not None and secrets_in(kind, name, text, secret):
        raise UsageError(AS_ARGUMENT)
    with connect() as client:
        created = client.variables.put(name, text, workflows=workflows, kind=kind, secret=secret)
    report(kind, name, workflows, created, output)
    if output is Format.text:
        instead = "grampus connection put" if connection else "a param, or grampus secret put"
        note(f"only Airflow DAGs read it. For other workflows, use {instead}")


@app.command()
def allow(
    connect: Connect, name: Name, workflows: Patterns, connection: IsConnection = False
) -> None:
    """Choose which DAGs get a variable or an Airflow connection.

    You don't have to enter it again. Its value for `*`, or its only value, is stored for each
    pattern instead. Other DAGs no longer get it."""
    kind = "connection" if connection else "variable"
    with connect() as client:
        client.variables.allow(name, workflows, kind=kind)
    note(f"{kind} {escape(name)} is now for {', '.join(workflows)}")


@app.command()
def get(connect: Connect, name: Name, workflows: WhichWorkflows = None) -> None:
    """Print a variable, unless it contains a secret."""
    with connect() as client:
        print(client.variables.get(name, workflows=_pattern(client, "variable", name, workflows)))


@app.command("list")
def list_(connect: Connect, output: Output = Format.text) -> None:
    """List variables and Airflow connections."""
    with connect() as client:
        found = client.variables.list()
    if output is Format.json:
        print_json(found)
    elif found:
        now = SystemClock().now()
        rows = [
            (
                escape(each.name),
                each.kind,
                describe_scope(each),
                ago(each.changed, now),
                escape(each.author),
            )
            for each in found
        ]
        print_items("variable", ("NAME", "KIND", "FOR", "CHANGED", "BY"), rows, found)
    else:
        note("there are no variables: store one with grampus variable put NAME VALUE")


@app.command()
def delete(
    connect: Connect,
    name: Name,
    workflows: WhichWorkflows = None,
    connection: IsConnection = False,
    yes: Yes = False,
) -> None:
    """Delete a variable or an Airflow connection."""
    kind = "connection" if connection else "variable"
    with connect() as client:
        pattern = _pattern(client, kind, name, workflows)
        confirm(f"Delete the {kind} {name} for {pattern}? It cannot be restored.", yes)
        client.variables.delete(name, workflows=pattern, kind=kind)
    note(f"the {kind} {name} for {pattern} is deleted")


def _pattern(client: Client, kind: str, name: str, workflows: str | None) -> str:
    found = [each for each in client.variables.list() if (each.kind, each.name) == (kind, name)]
    if not found:
        raise NotFound(f"there is no {kind} {name}: see grampus variable list")
    return choose(found, workflows)
