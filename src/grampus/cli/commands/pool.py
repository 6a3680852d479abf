"""`grampus pool`: limits how many tasks use something at once."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.output import ago, count_text, note, print_json, print_line, print_table

if TYPE_CHECKING:
    from grampus.sdk.answers import PoolInfo

app = CommandGroup("pool")
Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of the pool.")]
#: Maximum number of attempts that `pool list` names for each pool.
MAX_HOLDERS = 3


@app.command("set")
def set_(
    connect: Connect,
    name: Name,
    places: Annotated[
        int,
        typer.Argument(
            metavar="PLACES", min=0, help="How many tasks can use it at once. 0 blocks them all."
        ),
    ],
    rate: Annotated[
        str | None,
        typer.Option(
            metavar="N/PERIOD",
            help="A rate limit: start at most N attempts per period, evenly spaced. It stays until"
            " you set it to `none`.",
        ),
    ] = None,
    output: Output = Format.text,
) -> None:
    """Create a pool or change its size or rate limit.

    Each attempt of a task with `pool: NAME` takes a place, on any worker. If you shrink a pool,
    running tasks continue.

    \b
    Examples:
      grampus pool set warehouse 3
      grampus pool set crm 5 --rate 60/1m
      grampus pool set warehouse 0    nothing more starts: for a maintenance
    """
    with connect() as client:
        pool = client.pools.set(name, places, rate=rate)
    if output is Format.json:
        print_json(pool)
        return
    note(f"pool {name} has {count_text(places, 'place')}{_with_rate(pool)}")
    if pool.used > places:
        note(
            f"{pool.used} are in use: these attempts continue, and no others start until they"
            " finish"
        )
    elif not pool.workflows:
        note(f"no workflow uses it yet; for each task that should: pool: {name}")


@app.command("list")
def list_(connect: Connect, output: Output = Format.text) -> None:
    """List pools with their usage and waiting tasks."""
    with connect() as client:
        found = client.pools.list()
    if output is Format.json:
        print_json(found)
        return
    if not found:
        note("there is no pool; to create one with three places: grampus pool set NAME 3")
        return
    rows = [
        (
            each.name,
            f"{each.used} of {each.places}{_with_rate(each)}",
            f"{each.waiting:,}",
            _holders(each),
        )
        for each in found
    ]
    print_table(("NAME", "IN USE", "WAITING", "BY"), rows)


def _with_rate(pool: PoolInfo) -> str:
    return f", at a rate of {pool.rate}" if pool.rate else ""


def _holders(pool: PoolInfo) -> str:
    names = [f"{each.run}/{each.task}" for each in pool.holders[:MAX_HOLDERS]]
    more = len(pool.holders) - MAX_HOLDERS
    return ", ".join(names) + (f" and {more} more" if more > 0 else "")


@app.command()
def show(connect: Connect, name: Name, output: Output = Format.text) -> None:
    """Show a pool and the attempts that are using it."""
    from grampus.clock import SystemClock

    with connect() as client:
        pool = client.pools.show(name)
    if output is Format.json:
        print_json(pool)
        return
    now = SystemClock().now()
    print(
        f"{pool.name}: {pool.used} of {count_text(pool.places, 'place')} in use{_with_rate(pool)}"
    )
    print(f"waiting:   {count_text(pool.waiting, 'task')}")
    print(f"used by:   {', '.join(pool.workflows) or 'no workflow'}")
    print_line(f"changed:   {ago(pool.changed, now)} by {pool.author}")
    if pool.holders:
        print()
        rows = [
            (each.run, f"{each.task}/{each.attempt}", each.worker, str(each.places),
             ago(each.started, now))
            for each in pool.holders
        ]  # fmt: skip
        print_table(("RUN", "TASK", "WORKER", "PLACES", "SINCE"), rows)


@app.command()
def delete(connect: Connect, name: Name, yes: Yes = False) -> None:
    """Delete a pool that no task uses."""
    confirm(f"Delete the pool {name}?", yes)
    with connect() as client:
        client.pools.delete(name)
    note(f"the pool {name} is deleted")
