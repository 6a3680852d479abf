"""`grampus cluster drill`: describes the drill, asks for confirmation, and prints what was
interrupted and for how long."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import (
    Connect,
    Format,
    Output,
    Yes,
    confirm,
)
from grampus.cli.output import note, print_json, print_table

if TYPE_CHECKING:
    from grampus.cli.drill.measurement import DrillReport
    from grampus.sdk.answers import ClusterInfo
    from grampus.sdk.client import Client

#: Timeouts in seconds: until a new leader has heard all servers, and of one request to the gateway.
SETTLE_S, GATEWAY_TIMEOUT_S = 5, 10.0


def drill(
    connect: Connect,
    no_tasks: Annotated[
        bool, typer.Option("--no-tasks", help="Run no test tasks on the workers.")
    ] = False,
    yes: Yes = False,
    output: Output = Format.text,
) -> None:
    """Test a failover and measure the interruption.

    You can run it on a live cluster: runs, services and locks continue. The command writes and
    reads test keys and runs short test tasks, and deletes both. It refuses while a server is
    missing or an update is under way. The exit code is 1 if anything was lost or did not come
    back."""
    from grampus.cli.drill.measurement import measure
    from grampus.cli.drill.readiness import choose_successor

    with connect() as client:
        found = _settled(client)
        successor = choose_successor(found).name
        leader = found.leader or ""
        workers = client.workers()
        note(
            f"{leader} leads, and will hand over to {successor}. For up to a second or two, writes"
            " wait and no task starts; running tasks continue. Meanwhile this command writes test"
            f" keys{'' if no_tasks else ' and runs short test tasks'}, and deletes them."
        )
        confirm("Change the leader now?", yes)
        report = measure(
            connect,
            leader,
            workers,
            _gateway_request(connect, client),
            has_tasks=not no_tasks,
        )
    if output is Format.json:
        print_json(report)
    else:
        _print(report)
    if report.problems:
        raise typer.Exit(1)


def _settled(client: Client) -> ClusterInfo:
    """Returns the cluster as soon as its leader has heard every server, or after SETTLE_S."""
    from grampus.cli.drill.readiness import is_settled

    for _ in range(SETTLE_S * 5):
        if is_settled(found := client.cluster()):
            break
        time.sleep(0.2)
    return found


def _print(report: DrillReport) -> None:
    rows = [
        (each.what, f"{each.stood_still / 1000:.2f} s", f"{each.usually} ms", f"{each.succeeded:,}")
        for each in report.pauses
    ]
    print(f"{report.leader or 'no server'} leads in place of {report.leader_before}\n")
    print_table(("", "PAUSE", "NORMAL", "MEASURED"), rows)
    for text in report.not_measured:
        print(f"not measured: {text}")
    print()
    for text in report.problems:
        print(f"PROBLEM: {text}")
    if not report.problems:
        print("Nothing was lost: all confirmed writes are there, and no task ran twice.")
    note(
        "After a crash, the others take up to a second longer to notice that the leader is gone."
        f" To make {report.leader_before} lead again: grampus cluster transfer"
        f" {report.leader_before}"
    )


def _gateway_request(connect: Connect, client: Client) -> Callable[[], None] | None:
    """Returns a function that asks the gateway for a page of a service, or None if there is none.

    It sends no token, so the gateway answers by itself, and the service gets no request."""
    from contextlib import closing
    from urllib.parse import urlsplit

    from grampus.errors import ServerUnreachable
    from grampus.http_client.address import Address
    from grampus.http_client.connections import ConnectionPool, ExchangeFailed

    url = next((each.url for each in client.services() if each.url and not each.url_problem), None)
    if url is None:
        return None
    known = connect.addresses()
    parts = urlsplit(url)
    gateway = Address(f"{parts.scheme}://{parts.netloc}", None, known[0].ca)
    connections = ConnectionPool()

    def ask() -> None:
        try:
            with closing(
                connections.send(
                    gateway, "GET", parts.path, None, {}, connect_timeout=GATEWAY_TIMEOUT_S,
                    read_timeout=GATEWAY_TIMEOUT_S,
                )
            ) as answer:  # fmt: skip
                status = answer.read().status_code
        except ExchangeFailed as error:
            raise ServerUnreachable(str(error)) from error
        if status >= 500:
            raise ServerUnreachable(f"the gateway returns {status}")

    return ask
