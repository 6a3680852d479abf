"""`grampus worker reserve | unreserve | reservations`: keep a group of workers for one team."""

from __future__ import annotations

from typing import Annotated

import typer

from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.errors import UsageError

Groups = Annotated[list[str], typer.Argument(metavar="GROUP", help="Names of worker groups.")]
Patterns = Annotated[
    list[str] | None,
    typer.Option(
        "--for", metavar="PATTERN", help="Workflows and services, such as 'hr_*'. Repeatable."
    ),
]


def reserve(
    connect: Connect, groups: Groups, patterns: Patterns = None, output: Output = Format.text
) -> None:
    """Reserve a worker group for one team's workflows.

    Only workflows and services that match the pattern run in the group, along with the notebooks of
    their authors, and they run nowhere else. Its workers need a join token that names the group.
    Without --for, the group `workbench` is reserved for notebook servers.

    \b
    Examples:
      grampus worker reserve hr --for 'hr_*'
      grampus cluster token --role worker --group hr
    """
    from grampus.cli.output import note, print_json
    from grampus.domain.access.reservations import WORKBENCH_GROUP
    from grampus.domain.service import WORKBENCH

    if not patterns and groups != [WORKBENCH_GROUP]:
        raise UsageError(f"specify what the group is for, for example: --for '{groups[0]}_*'")
    with connect() as client:
        made = client.reserve_groups(groups, patterns or WORKBENCH)
    if output is Format.json:
        print_json(made)
        return
    for each in made.items:
        note(f"the worker group {each.group} is reserved for {each.pattern}")
    for notice in made.notices:
        note(f"  {notice}")


def unreserve(
    connect: Connect, groups: Groups, patterns: Patterns = None, yes: Yes = False
) -> None:
    """End the reservation of a worker group.

    Without --for, it ends for all patterns of the group."""
    from grampus.cli.output import note

    names = ", ".join(groups)
    with connect() as client:
        confirm(f"Let other authors run code on the workers of {names}?", yes or bool(patterns))
        client.unreserve_groups(groups, patterns or ())
    note(f"no longer reserved: {names}" + (f" for {', '.join(patterns)}" if patterns else ""))


def reservations(connect: Connect, output: Output = Format.text) -> None:
    """List reserved worker groups."""
    from grampus.cli.output import ago, note, print_json, print_table
    from grampus.clock import SystemClock

    with connect() as client:
        found = client.reservations()
        live = [each for each in client.workers() if each.state == "LIVE"]
    if output is Format.json:
        print_json(found)
    elif not found:
        note("no group is reserved; to reserve one: grampus worker reserve GROUP --for PATTERN")
    else:
        now = SystemClock().now()
        rows = [
            (
                r.group,
                r.pattern,
                str(sum(w.group == r.group for w in live)),
                r.author,
                ago(r.created, now),
            )
            for r in found
        ]
        print_table(("GROUP", "FOR", "WORKERS", "BY", "SINCE"), rows)
