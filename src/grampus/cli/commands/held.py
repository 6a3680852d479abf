"""`grampus cluster held`: decides about the work and the users that a restore has held."""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import note, print_json, print_table
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers.upkeep import HeldWork

CHECK_USERS = (
    "Repeat what has changed since the snapshot (grampus user disable, user revoke, token revoke,"
    " webhook delete), and let the others in: grampus cluster held release NAME. Use --all only"
    " when you have decided about the held work, because it releases that too."
)


class Action(StrEnum):
    list = "list"
    release = "release"
    cancel = "cancel"


def held(
    connect: Connect,
    action: Annotated[
        Action, typer.Argument(metavar="ACTION", help="list (the default), release or cancel.")
    ] = Action.list,
    ids: Annotated[
        list[str] | None,
        typer.Argument(metavar="ID", help="Runs, backfills, users or webhooks, as listed."),
    ] = None,
    everything: Annotated[
        bool, typer.Option("--all", help="Release everything that is held, or cancel all work.")
    ] = False,
    output: Output = Format.text,
) -> None:
    """List, release or cancel what is held after a restore.

    Cancel what the original cluster has finished, and release the rest. Cancelling runs no cleanup
    tasks. Before you release users, disable those who have left since the snapshot, and revoke the
    tokens and roles that they had lost.

    \b
    Examples:
      grampus cluster held cancel RUN_ID
      grampus cluster held release anna
      grampus cluster held release --all
    """
    if action is Action.list and (ids or everything):
        raise UsageError("`held list` shows everything: IDs and --all are for release and cancel")
    if action is not Action.list and bool(ids) == everything:
        raise UsageError(f"pass either the IDs to {action}, or --all")
    with connect() as client:
        if action is Action.list:
            found = client.held()
        else:
            decide = client.release_held if action is Action.release else client.cancel_held
            found = decide(ids or None)
            done = "released" if action is Action.release else "cancelled"
            note(f"{done} {len(found)}, {len(client.held())} still held")
    if output is Format.json:
        print_json(found)
    elif action is Action.list and not found:
        note("nothing is held")
    elif action is Action.list:
        _print_held(found)


def _print_held(found: list[HeldWork]) -> None:
    work = [
        (e.id, e.kind, e.workflow, f"{e.tick:%Y-%m-%d %H:%M:%SZ}" if e.tick else "")
        for e in found
        if not e.access
    ]
    if work:
        print_table(("ID", "KIND", "WORKFLOW", "TICK"), work)
        note("held runs count as active, so a schedule may skip its ticks until you decide")
    if users := [(each.id, each.access) for each in found if each.access]:
        print_table(("NAME", "ACCESS"), users)
        note(CHECK_USERS)
