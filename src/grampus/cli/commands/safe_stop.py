"""`grampus cluster wait-to-stop`: waits until the cluster can do without one of its servers."""

from __future__ import annotations

import time
from contextlib import ExitStack
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect
from grampus.cli.output import note
from grampus.domain.health.files import count_files
from grampus.errors import NotFound, ServerUnreachable, UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import ClusterInfo
    from grampus.sdk.client import Client

#: Each waiting server has an ephemeral key below this prefix.
WAITING_KEYS = "/stopping-servers/"
CHECK_INTERVAL_S, PROGRESS_S = 2.0, 10.0
#: A cluster that has no leader for this many seconds has no majority, rather than an election.
ELECTION_S = 10.0


def wait_to_stop(
    connect: Connect,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the server.")],
    timeout: Annotated[str, typer.Option(metavar="TIME", help="Give up after this long.")] = "1h",
) -> None:
    """Wait until a server can stop without losing the majority or a file.

    It waits until a majority of the other voters is up to date and has every stored file. Run it
    before each step of a rolling restart. It also returns if the cluster has no majority to lose.
    If another server is waiting too, you are stopping the whole cluster, so it only waits for
    files. The exit code is 1 after --timeout."""
    deadline = read_deadline(timeout)
    with connect() as client:
        if missing := _wait(client, name, deadline):
            note(f"don't stop {name} yet: the cluster is still waiting for {', '.join(missing)}")
            raise typer.Exit(1)
    print(f"you can stop {name}")


def read_deadline(timeout: str) -> float:
    """Returns the monotonic time at which the option --timeout runs out."""
    from grampus.config import read_duration

    try:
        return time.monotonic() + read_duration(timeout) / 1000
    except ValueError as error:
        raise UsageError(f"--timeout {timeout}: expected {error}") from None


class Progress:
    """Says what a command waits for: at once, and then when that changes, but not too often."""

    def __init__(self) -> None:
        self._text, self._due = "", 0.0

    def show(self, text: str) -> None:
        if text != self._text and time.monotonic() >= self._due:
            self._text, self._due = text, time.monotonic() + PROGRESS_S
            note(text)


def _wait(client: Client, name: str, deadline: float) -> list[str]:
    """Returns what is still missing at the deadline."""
    with ExitStack() as stack:
        is_announced, progress = False, Progress()
        while True:
            cluster = _read_cluster(client)
            voters, copies = missing_voters(cluster, name), missing_copies(cluster, name)
            if not (missing := voters + copies):
                return []
            progress.show(f"waiting for {', '.join(missing)}, because the cluster needs {name}")
            try:
                if not is_announced:
                    session = stack.enter_context(client.kv.session(f"stopping {name}"))
                    client.kv.put(WAITING_KEYS + name, "", session=session)
                    is_announced = True
                if not copies and len(list(client.kv.range(WAITING_KEYS, limit=2))) > 1:
                    note("another server is waiting to stop too, so the cluster is shutting down")
                    return []
            except ServerUnreachable as error:  # The next round shows if the majority is lost.
                note(str(error))
            if time.monotonic() >= deadline:
                return missing
            time.sleep(CHECK_INTERVAL_S)


def _read_cluster(client: Client) -> ClusterInfo:
    """Waits for the end of an election."""
    deadline = time.monotonic() + ELECTION_S
    while True:
        is_last_try = time.monotonic() >= deadline
        try:
            cluster = client.cluster()
            if cluster.leader is not None or is_last_try:
                return cluster
        except ServerUnreachable:
            if is_last_try:
                raise
        time.sleep(CHECK_INTERVAL_S)


def missing_voters(cluster: ClusterInfo, name: str) -> list[str]:
    """Returns the voters that aren't up to date, if the majority depends on the server `name`."""
    if name not in {member.name for member in cluster.members}:
        raise NotFound(f"the cluster has no server {name}: see grampus cluster members")
    voters = [member for member in cluster.members if member.role != "learner"]
    working = [v for v in voters if v.role == "voter" and v.state in ("leads", "follows")]
    others = [voter for voter in working if voter.name != name]
    majority = len(voters) // 2 + 1
    if cluster.leader is None or len(others) >= majority or len(others) == len(working):
        return []
    return [voter.name for voter in voters if voter not in working]


def missing_copies(cluster: ClusterInfo, name: str) -> list[str]:
    """Returns what has to be copied before the files and logs can do without the server `name`."""
    running = [m for m in cluster.members if m.state in ("leads", "follows", "behind")]
    leaving = next((member for member in running if member.name == name), None)
    if cluster.leader is None or leaving is None:
        return []
    missing = [f"the copying of task logs from {name}"] if leaving.copies_logs else []
    majority = sum(member.role != "learner" for member in cluster.members) // 2 + 1
    others = [member for member in running if member is not leaving]
    complete = [member for member in others if member.role == "voter" and member.complete]
    # A learner has no part in the majority, so one complete voter can stand in for it.
    if len(complete) < (1 if leaving.role == "learner" else majority):
        missing += [
            f"{m.name} to fetch {count_files(m.lacks)}"
            if m.lacks
            else f"{m.name} to check its files"
            for m in others
            if not m.complete
        ]
    return missing
