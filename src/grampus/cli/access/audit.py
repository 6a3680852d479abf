"""`grampus audit`: shows who has changed what."""

from __future__ import annotations

from datetime import datetime
from typing import Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.options import Connect, Format, Output, find_run
from grampus.cli.output import note, print_json, print_table
from grampus.cli.times import parse_time
from grampus.clock import SystemClock

app = CommandGroup("audit")
#: Number of rows in a table, unless `--limit` is given.
DEFAULT_ROWS = 50


@app.command("list")
def list_(
    connect: Connect,
    user: Annotated[
        str | None, typer.Option("--user", metavar="NAME", help="Only by this user.")
    ] = None,
    token: Annotated[
        str | None,
        typer.Option("--token", metavar="TOKEN", help="Only by the token with this ID or name."),
    ] = None,
    operation: Annotated[
        str | None,
        typer.Option(metavar="ID", help="Only this operation of the HTTP API, such as cancelRun."),
    ] = None,
    target: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="Only this workflow, run, service, user or other target; add * to match a prefix.",
        ),
    ] = None,
    since: Annotated[
        str | None, typer.Option(metavar="TIME", help="From this time on: 7d, 22:30, 2026-11-21.")
    ] = None,
    until: Annotated[str | None, typer.Option(metavar="TIME", help="Before this time.")] = None,
    limit: Annotated[
        int | None,
        typer.Option(
            min=1, metavar="N", help=f"Rows to show (default: {DEFAULT_ROWS}; all with -o json)."
        ),
    ] = None,
    output: Output = Format.text,
) -> None:
    """List who changed what, newest first.

    Repeated changes within an hour share one row. Rows are kept for 400 days, even if their run is
    deleted. Run starts are listed under the workflow: `grampus run history` shows who started one.

    \b
    Examples:
      grampus audit list --target k3v7x2m4q7ab    who cancelled this run?
      grampus audit list --token deploy           what did this token do?
      grampus audit list --user anna --since 7d
      grampus audit list -o json > audit.json
    """
    now = datetime.fromtimestamp(SystemClock().now() / 1000).astimezone()
    start = None if since is None else parse_time("--since", since, now)
    end = None if until is None else parse_time("--until", until, now)
    most = limit if output is Format.json else (limit or DEFAULT_ROWS) + 1
    with connect() as client:
        target = find_run(client, target).id if target == "last" else target
        found = list(
            client.audit.list(
                user=user, token=token, operation=operation, target=target, since=start, until=end,
                limit=most,
            )
        )  # fmt: skip
    if output is Format.json:
        print_json(found)
        return
    if not found:
        note("no row matches" + "; to match a prefix of a name or ID, add *" * bool(target))
        return
    rows = [
        (
            each.first.astimezone().strftime("%Y-%m-%d %H:%M:%S"), each.who,
            each.token_name or each.token, each.operation, each.outcome, f"{each.count:,}",
            each.target,
        )
        for each in found[: limit or DEFAULT_ROWS]
    ]  # fmt: skip
    print_table(("TIME", "WHO", "TOKEN", "OPERATION", "OUTCOME", "COUNT", "TARGET"), rows)
    if len(found) > len(rows):
        note("there are more rows: use --limit, or a filter")
