"""Reports how the workers reach the leader."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.cli.doctor.finding import Finding
from grampus.cli.doctor.node_checks import checked_servers, open_client
from grampus.config import Config
from grampus.errors import GrampusError
from grampus.ledger.runs.story import listed
from grampus.sdk.answers.cluster import Worker


def check_connections(config: Config) -> list[Finding]:
    if not checked_servers(config):
        return []
    try:
        with open_client(config) as client:
            return judge_connections(client.workers())
    except GrampusError:  # The check `node` reports a node that doesn't answer.
        return []


def judge_connections(workers: Sequence[Worker]) -> list[Finding]:
    by_route: dict[str, list[str]] = {}
    for each in workers:
        if each.connection:
            route = "directly" if each.connection == "direct" else each.connection
            by_route.setdefault(route, []).append(each.name)
    return [
        Finding("workers", "ok", f"connected {route}: {listed(names)}")
        for route, names in sorted(by_route.items())
    ]
