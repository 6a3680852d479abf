"""Removes and replaces servers, and moves the leadership."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.commands.safe_stop import Progress, read_deadline
from grampus.cli.options import Connect, Yes, confirm
from grampus.cli.output import escape, note
from grampus.domain.health.files import KEEP_FOLDER, NOT_YET, TO_ACCEPT_LOSS
from grampus.errors import NotFound, NotLeader, OutcomeUnknown, Refused, ServerUnreachable

if TYPE_CHECKING:
    from grampus.sdk.answers import ClusterInfo
    from grampus.sdk.client import Client

Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of a server.")]
AcceptLoss = Annotated[
    bool,
    typer.Option("--accept-loss", help="Go on even if it has the last copy of some files or logs."),
]

#: Number of checks whether a server is silent before it is replaced, and seconds between them.
SILENCE_CHECKS, SILENCE_INTERVAL_S = 12, 0.5
#: Seconds before a request is repeated for a new leader.
PAUSE_S = 1.0
#: For how many seconds a removal that has begun waits for the next leader.
NO_LEADER_S = 60.0


def remove(
    connect: Connect,
    name: Name,
    yes: Yes = False,
    accept_loss: AcceptLoss = False,
    timeout: Annotated[str, typer.Option(metavar="TIME", help="Give up after this long.")] = "1h",
) -> None:
    """Permanently remove a server from the cluster.

    It first waits until the other servers have every stored file. Then the server's process exits.
    For a planned replacement, let the new server join, and then remove the old one."""
    deadline = read_deadline(timeout)
    confirm(f"Remove server {name} for good?", yes)
    with connect() as client:
        _give_up(client, name, "remove", deadline, may_ask=not yes, accept_loss=accept_loss)
    note(f"{name} is removed, and its process ends; {KEEP_FOLDER}")


def replace(
    connect: Connect, name: Name, yes: Yes = False, accept_loss: AcceptLoss = False
) -> None:
    """Replace a server whose data folder is lost.

    The next server that joins under this name takes its place. The command prints how to start
    it. If the server had the last copy of some files, it says what would be lost, and asks.

    If the server still works, let a new one join under another name, and use `remove`."""
    confirm(f"Is the data folder of server {name} permanently lost?", yes)
    with connect() as client:
        _wait_for_silence(client, name)
        deadline = read_deadline("5m")
        found = _give_up(
            client, name, "replace", deadline, may_ask=not yes, accept_loss=accept_loss
        )
    was = next((m.address for m in found.members if m.name == name), "HOST:PORT")
    by = next((m.address for m in found.members if m.state == "leads"), "HOST:PORT")
    note(
        f"to start its successor: grampus cluster token > FILE, then grampus server start"
        f" --data EMPTY_DIR --name {name} --listen {was} --join {by} --token-file FILE"
    )
    note(f"if it still exists, {KEEP_FOLDER}")


def transfer(connect: Connect, name: Name) -> None:
    """Make another voter the leader.

    Use this before maintenance on the leader's machine."""
    with connect() as client:
        found = client.change_member(name, "transfer")
    if found.leader == name:
        note(f"{name} is the leader")
    else:
        note(f"{name} was asked to become the leader; see: grampus cluster status")


def _give_up(
    client: Client, name: str, action: str, deadline: float, *, may_ask: bool, accept_loss: bool
) -> ClusterInfo:
    """Removes or replaces a server. It waits for copies, and asks before it loses a file."""
    progress = Progress()
    answered_at: float | None = None
    may_be_done = False
    while True:
        try:
            return client.change_member(name, action, accept_loss=accept_loss)
        except ServerUnreachable as error:
            now = time.monotonic()
            if isinstance(error, OutcomeUnknown):
                may_be_done, answered_at = True, answered_at or now
            if answered_at is None or now >= min(deadline, answered_at + NO_LEADER_S):
                raise
            progress.show("waiting, because the leader doesn't respond")
            time.sleep(PAUSE_S)
        except NotFound:
            if not (may_be_done and action == "remove"):
                raise
            return client.cluster()
        except NotLeader:
            if time.monotonic() >= deadline:
                raise
            progress.show("waiting, because the leader is changing")
            time.sleep(PAUSE_S)
        except Refused as error:
            reason, answered_at = str(error), time.monotonic()
            if reason.startswith(NOT_YET) and time.monotonic() < deadline:
                # The leader has waited for some seconds before it refused.
                progress.show(f"waiting, because {reason.partition(': ')[2].partition('. ')[0]}")
            elif reason.endswith(TO_ACCEPT_LOSS) and may_ask:
                note(escape(reason.removesuffix(TO_ACCEPT_LOSS)))
                confirm("Lose these files for good?", yes=False)
                accept_loss = True
            else:
                raise


def _wait_for_silence(client: Client, name: str) -> None:
    """Waits some seconds while server `name` counts as active, as it does if it has just ended, or
    while there is no leader."""
    for number in range(SILENCE_CHECKS):
        found = client.cluster()
        heard = any(each.name == name and each.state != "silent" for each in found.members)
        if found.server == name or (found.leader and not heard):
            return
        if not number:
            why = f"{name} was still reachable a moment ago: waiting to confirm that it is gone"
            note(why if found.leader else "the cluster has no leader: waiting for one")
        time.sleep(SILENCE_INTERVAL_S)
