"""Renders the metrics of servers, elections and health conditions.

Rule: they come from this server's memory, so that they are there without a leader. What it doesn't
know is left out, and never reported as 0.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from prometheus_client import generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from grampus.api.backend import ServerView
from grampus.consensus.membership.status import ClusterStatus, MemberStatus
from grampus.domain.health.condition import Condition


def render_server(view: ServerView) -> bytes:
    status = view.status
    # A lost member has the same name as its replacement.
    members = [member for member in status.members if member.role != "lost"]
    families = [*_leadership(view), *_membership(status, members), *_files(status)]
    for member in members:
        if member.name == status.server:
            families += _machine(member)
    return _render(families)


def render_conditions(conditions: Sequence[Condition]) -> bytes:
    counts = GaugeMetricFamily(
        "grampus_conditions", "Health conditions by severity.", labels=["severity"]
    )
    for severity in ("error", "warning"):
        counts.add_metric([severity], sum(each.severity == severity for each in conditions))
    starts = GaugeMetricFamily(
        "grampus_condition_start_timestamp_seconds",
        "When a health condition began. The series ends with the condition.",
        labels=["kind", "subject", "severity"],
    )
    for each in conditions:
        starts.add_metric([each.kind, each.subject, each.severity], each.since / 1000)
    return _render([counts, starts])


def _leadership(view: ServerView) -> Iterator[Metric]:
    status = view.status
    leads = GaugeMetricFamily("grampus_is_leader", "1 if this server leads.", labels=["server"])
    leads.add_metric([status.server], status.leader == status.server)
    yield leads
    yield GaugeMetricFamily(
        "grampus_has_leader", "1 if this server knows a leader.", status.leader is not None
    )
    yield GaugeMetricFamily("grampus_term", "The Raft term.", status.term)
    yield CounterMetricFamily(
        "grampus_leader_changes", "New leaders that this server has seen.", view.leader_changes
    )
    yield GaugeMetricFamily(
        "grampus_apply_lag_entries",
        "Committed entries that this server has not applied yet.",
        max(0, status.commit - status.applied),
    )


def _membership(status: ClusterStatus, members: Sequence[MemberStatus]) -> Iterator[Metric]:
    roles = GaugeMetricFamily("grampus_members", "Servers by role.", labels=["role"])
    for role in ("voter", "learner", "lost"):
        roles.add_metric([role], sum(member.role == role for member in status.members))
    yield roles
    yield GaugeMetricFamily(
        "grampus_can_lose", "Voters that can still fail; -1 without a leader.", status.can_lose
    )
    if status.leader != status.server:
        return
    up = GaugeMetricFamily(
        "grampus_member_up", "1 if the server responds to the leader.", labels=["server"]
    )
    lag = GaugeMetricFamily(
        "grampus_member_lag_entries", "Entries that the server lacks.", labels=["server"]
    )
    lacks = GaugeMetricFamily(
        "grampus_member_missing_files", "Stored files that the server lacks.", labels=["server"]
    )
    for member in members:
        lacks.add_metric([member.name], member.lacks)
        up.add_metric([member.name], member.state in ("leads", "follows", "behind"))
        if member.behind is not None:
            lag.add_metric([member.name], member.behind)
    yield from (up, lag, lacks)


def _files(status: ClusterStatus) -> Iterator[Metric]:
    for name, text, value in (
        ("scarce", "Stored files with too few copies.", status.scarce_files),
        ("lost", "Stored files that no server has.", status.lost_files),
    ):
        yield GaugeMetricFamily(f"grampus_{name}_files", text, value)


def _machine(me: MemberStatus) -> Iterator[Metric]:
    for name, text, value, divisor in (
        ("disk_free_bytes", "Free space on the disk of the data folder.", me.free_disk, 1),
        ("disk_sync_seconds", "Median time of recent syncs of the log.", me.sync_ms, 1000),
        ("clock_offset_seconds", "How far the clock is ahead.", me.clock_offset, 1000),
    ):
        family = GaugeMetricFamily(f"grampus_{name}", text, labels=["server"])
        if value is not None:
            family.add_metric([me.name], value / divisor)
        yield family


def _render(families: Sequence[Metric]) -> bytes:
    return generate_latest(_Families(families))


class _Families(Collector):
    def __init__(self, families: Sequence[Metric]) -> None:
        self._families = families

    def collect(self) -> Iterable[Metric]:
        return self._families
