"""Removes and replaces servers, and moves the leadership."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, Yes, confirm
from grampus.cli.output import note

if TYPE_CHECKING:
    from grampus.sdk.answers import ClusterInfo
    from grampus.sdk.client import Client

Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of a server.")]


#: Number of checks whether a server is silent before it is replaced, and seconds between them.
SILENCE_CHECKS, SILENCE_INTERVAL_S = 12, 0.5


def remove(connect: Connect, name: Name, yes: Yes = False) -> None:
    """Permanently remove a server from the cluster.

    Its process exits. To reuse the machine, empty its data folder first."""
    confirm(f"Remove server {name} for good?", yes)
    _change_member(connect, name, "remove")
    note(f"{name} is removed, and its process ends; empty its data folder before you use it again")


def replace(connect: Connect, name: Name, yes: Yes = False) -> None:
    """Replace a server whose data folder is lost.

    The next server that joins under this name takes its place. The command prints how to start
    it."""
    confirm(f"Is the data folder of server {name} permanently lost?", yes)
    with connect() as client:
        _wait_for_silence(client, name)
        found = client.change_member(name, "replace")
    was = next((m.address for m in found.members if m.name == name), "HOST:PORT")
    by = next((m.address for m in found.members if m.state == "leads"), "HOST:PORT")
    note(
        f"to start its successor: grampus cluster token > FILE, then grampus server start"
        f" --data EMPTY_DIR --name {name} --listen {was} --join {by} --token-file FILE"
    )


def transfer(connect: Connect, name: Name) -> None:
    """Make another voter the leader.

    Use this before maintenance on the leader's machine."""
    found = _change_member(connect, name, "transfer")
    if found.leader == name:
        note(f"{name} is the leader")
    else:
        note(f"{name} was asked to become the leader; see: grampus cluster status")


def _change_member(connect: Connect, name: str, action: str) -> ClusterInfo:
    with connect() as client:
        return client.change_member(name, action)


def _wait_for_silence(client: Client, name: str) -> None:
    """Waits some seconds while server `name` counts as active, as it does if it has just ended, or
    while there is no leader."""
    from time import sleep

    for number in range(SILENCE_CHECKS):
        found = client.cluster()
        heard = any(each.name == name and each.state != "silent" for each in found.members)
        if found.server == name or (found.leader and not heard):
            return
        if not number:
            why = f"{name} was still reachable a moment ago: waiting to confirm that it is gone"
            note(why if found.leader else "the cluster has no leader: waiting for one")
        sleep(SILENCE_INTERVAL_S)
