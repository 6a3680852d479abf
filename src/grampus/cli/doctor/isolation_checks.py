"""Checks whether the teams of a cluster are kept apart."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.cli.doctor.finding import Finding
from grampus.cli.doctor.node_checks import checked_servers, open_client
from grampus.config import Config
from grampus.errors import GrampusError
from grampus.ledger.runs.story import listed
from grampus.sdk.answers.cluster import IsolationInfo, Worker

_TURN_ON = "run grampus cluster isolation {mode}, which first lists what changes"


def check_isolation(config: Config) -> list[Finding]:
    if not checked_servers(config):
        return []
    try:
        with open_client(config) as client:
            return judge_isolation(client.isolation(), client.workers())
    except GrampusError:  # The check `node` reports a node that doesn't answer.
        return []


def judge_isolation(info: IsolationInfo, workers: Sequence[Worker]) -> list[Finding]:
    if info.mode == "off":
        found = "it is off, so teams on one worker can read and change each other's files"
        advice = _TURN_ON.format(mode="on")
        return [Finding("isolation", "warn", found, advice)] if len(info.teams) > 1 else []
    findings, by_gap = [], dict[tuple[str | None, str], list[str]]()
    if joining := [name for name, team in info.trusted.items() if team]:
        found = f"these workflows have versions without a team: {listed(joining)}"
        findings.append(Finding("isolation", "warn", found, _TURN_ON.format(mode=info.mode)))
    for each in workers:
        if each.isolation_gap:
            by_gap.setdefault((each.isolation, each.isolation_gap), []).append(each.name)
    for (level, gap), names in by_gap.items():
        findings.append(
            Finding("isolation", "warn", f"the level is {level} on {listed(names)}", gap)
        )
    return findings or [Finding("isolation", "ok", "all connected workers isolate teams fully")]
