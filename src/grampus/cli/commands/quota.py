"""`grampus quota`: limits the slots, GPUs and priority of a team."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.output import note, print_json, print_table

if TYPE_CHECKING:
    from grampus.sdk.answers import QuotaInfo

app = CommandGroup("quota")
Pattern = Annotated[
    str, typer.Argument(metavar="PATTERN", help="The team's names, such as 'ml_*'.")
]


@app.command("set")
def set_(
    connect: Connect,
    pattern: Pattern,
    slots: Annotated[
        int | None, typer.Option(metavar="N", min=0, help="How many slots it can use at once.")
    ] = None,
    gpus: Annotated[
        int | None, typer.Option(metavar="N", min=0, help="How many GPUs it can use at once.")
    ] = None,
    priority: Annotated[
        int | None, typer.Option(metavar="N", help="Treat any higher priority as this one.")
    ] = None,
    output: Output = Format.text,
) -> None:
    """Create or change a team's quota.

    Limits that you leave out stay as they are, and running tasks continue. A team without limits
    still takes turns with the others.

    \b
    Examples:
      grampus quota set 'ml_*' --slots 16 --gpus 4
      grampus quota set 'ml_*' --priority 0
    """
    with connect() as client:
        quota = client.quotas.set(pattern, slots=slots, gpus=gpus, priority=priority)
    if output is Format.json:
        print_json(quota)
    else:
        _print_quotas([quota])


@app.command("list")
def list_(connect: Connect, output: Output = Format.text) -> None:
    """List the quotas of teams."""
    with connect() as client:
        found = client.quotas.list()
    if output is Format.json:
        print_json(found)
    elif found:
        _print_quotas(found)
    else:
        note("there are no quotas; to create one: grampus quota set 'ml_*' --gpus 4")


def _print_quotas(quotas: list[QuotaInfo]) -> None:
    rows = []
    for quota in quotas:
        limits = quota.slots, quota.gpus, quota.priority
        rows.append((quota.pattern, *("any" if each is None else str(each) for each in limits)))
    print_table(("TEAM", "SLOTS", "GPUS", "PRIORITY"), rows)


@app.command()
def delete(connect: Connect, pattern: Pattern, yes: Yes = False) -> None:
    """Lift all limits of a team."""
    confirm(f"Delete the quota of {pattern}?", yes)
    with connect() as client:
        client.quotas.delete(pattern)
    note(f"deleted the quota of {pattern}")
