"""`grampus cluster isolation`: keeps the teams that share a worker apart."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, Format, Output, Yes

if TYPE_CHECKING:
    from grampus.sdk.answers.cluster import IsolationInfo, Worker

_CHANGES = (
    "Each team gets an empty home and its own temporary folder. To give it a path such as ~/.aws,"
    " use the workers' setting team_paths",
    "Locks, sockets and tickets in /tmp are no longer shared with programs outside the team",
    "Tasks can't use sudo, or install packages into the worker's Python. Each team builds its own"
    " environments",
    "Airflow projects get a new home, and their runs say where the old one is. Kernels get a new"
    " working copy: `grampus kernel clean --dry-run` lists the files that are only in the old one",
)


class Choice(StrEnum):
    on = "on"
    required = "required"
    off = "off"


def isolation(
    connect: Connect,
    mode: Annotated[Choice | None, typer.Argument(help="Default: show the setting.")] = None,
    yes: Yes = False,
    output: Output = Format.text,
) -> None:
    """Keep teams on one worker out of each other's files.

    Before it changes anything, it lists the effects and asks.

    \b
    Examples:
      grampus cluster isolation
      grampus cluster isolation on
    """
    from grampus.cli.access.common import confirm_notices
    from grampus.cli.output import note, print_data, print_json

    with connect() as client:
        if mode is not None:
            changes = list(_list_changes(client.isolation(), mode))
            confirm_notices("What changes:", changes, "Continue?", yes)
            client.set_isolation(mode.value)
        info, workers = client.isolation(), client.workers()
    if output is Format.json:
        print_json(info)
        return
    print_data(f"isolation is {info.mode}")
    for line in _list_gaps(info, workers) if info.mode != Choice.off else ():
        note(f"  {line}")


def _list_changes(info: IsolationInfo, mode: Choice) -> Iterator[str]:
    from grampus.ledger.runs.story import listed

    if mode is Choice.off:
        if info.mode != Choice.off:
            yield "Tasks get the account's home again, and can read and change all teams' files"
        return
    if info.mode == Choice.off:
        yield from _CHANGES
        yield (
            "The team that holds the fewest slots and GPUs goes first, and kernels count towards"
            " quotas. A priority above 0 only orders a team's own tasks, unless its quota"
            " grants more"
        )
    if mode is Choice.required and info.mode != mode:
        yield "Outside reserved groups, teams wait for a worker whose level is full"
    if mode is Choice.on and info.mode == Choice.required:
        yield "Teams no longer wait for the level full, and also run where they aren't isolated"
    if joining := [f"{name} ({team})" for name, team in info.trusted.items() if team]:
        yield f"These join a team for good, and can then use only its names: {listed(joining, 20)}"


def _list_gaps(info: IsolationInfo, workers: Sequence[Worker]) -> Iterator[str]:
    from grampus.ledger.runs.story import listed

    if joining := [name for name, team in info.trusted.items() if team]:
        yield (
            "these have versions that aren't isolated until you run `grampus cluster isolation"
            f" {info.mode}`: {listed(joining, 20)}"
        )
    if trusted := [name for name, team in info.trusted.items() if not team]:
        yield f"not isolated, because no author has their names: {listed(trusted, 20)}"
    if info.earlier:
        yield f"not isolated until their next run or restart: {listed(info.earlier, 20)}"
    for each in workers:
        if each.isolation_gap:
            yield f"worker {each.name} has the level {each.isolation}: {each.isolation_gap}"
