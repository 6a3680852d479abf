"""Decides which conditions the servers of a cluster have. All functions are pure.

The advice of the status shows each of them at once. The list of conditions, which raises alerts,
waits until a restart or an election would be over.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from msgspec import Struct

from grampus.consensus.health.member_health import MemberHealth
from grampus.consensus.membership.status import MemberStatus, advice_on_members
from grampus.consensus.slow_disk import HANGING_S
from grampus.domain.health.clocks import SET_CLOCK, describe_gap, describe_offset
from grampus.domain.health.condition import Condition, Unknown
from grampus.domain.health.disks import hanging_disk, low_disk, slow_disk
from grampus.domain.health.files import FEW_COPIES, FILES_LOST, judge_files
from grampus.protocol.vitals import DAMAGED, PLANNED

#: How long a server may be silent before it counts as down, and how long after a planned stop.
DOWN_AFTER_MS, RESTART_MS = 10_000, 120_000
#: How long an election may take before the cluster counts as having no leader.
NO_LEADER_MS = 5_000
#: So many elections in so many seconds are more than a rolling restart causes.
FREQUENT_ELECTIONS, ELECTIONS_WINDOW_S = 5, 600


class ClusterView(Struct, frozen=True):
    """The servers as one of them sees them."""

    rows: tuple[MemberStatus, ...]
    voters: int
    leader: str | None
    can_lose: int | None
    #: The names of the outgoing voters while a joint change of members is under way.
    outgoing: tuple[str, ...] = ()
    #: By name, without lost members.
    health: Mapping[str, MemberHealth] = {}
    #: See `Verdict.dispute`.
    clock_dispute: int = 0
    #: See `ClusterStatus`.
    scarce_files: int | None = None
    lost_files: int | None = None
    #: See `FileReport.unreachable`.
    unreachable_files: int = 0
    #: The learners that have yet to confirm an entry, because they install their first snapshot.
    newcomers: frozenset[str] = frozenset()

    def health_of(self, name: str) -> MemberHealth:
        return self.health.get(name, MemberHealth())


def server_conditions(view: ClusterView) -> list[Condition]:
    """Returns what is wrong at this moment, the most urgent first."""
    found = list(disk_conditions({row.name: row.disk for row in view.rows}))
    # A server whose own disk hangs doesn't learn of elections, so it can't tell.
    is_deaf = any(row.state == "waits" and _hangs(row.disk) for row in view.rows)
    if view.leader is None and not is_deaf:
        found.append(_no_leader(view))
    for row in view.rows:
        found += _member_conditions(view, row)
    if view.clock_dispute:
        found.append(_clock_dispute(view))
    lacking = [row.name for row in view.rows if row.lacks]
    found += judge_files(
        view.lost_files or 0, view.scarce_files or 0, lacking, view.unreachable_files
    )
    return found


def lasting_conditions(
    view: ClusterView, silent_ms: Mapping[str, int]
) -> Iterator[Condition | Unknown]:
    """Leaves out servers that may just be restarting. `silent_ms` has the silent ones by name."""
    for condition in server_conditions(view):
        name = condition.subject
        health = view.health_of(name)
        if health.stop is None:
            # A newcomer opens all its parts again after the snapshot.
            patience = RESTART_MS if name in view.newcomers else DOWN_AFTER_MS
            may_return = silent_ms.get(name, patience) < patience
        else:
            may_return = health.stop.kind == PLANNED and health.stopped_ms < RESTART_MS
        is_early = condition.kind == "server_down" and may_return
        yield Unknown(condition.kind, name) if is_early else condition
    if view.lost_files is None:
        yield from (Unknown(FILES_LOST), Unknown(FEW_COPIES))
    for name in silent_ms:
        if view.health_of(name).space is None:  # Going down has repaired neither of these.
            yield Unknown("low_disk", name)
            yield Unknown("clock_skew", name)


def condition_advice(view: ClusterView) -> dict[str, str]:
    """Returns the conditions as sentences, each with its kind."""
    return {
        f"{_capitalize(each.cause)}. {_capitalize(each.remedy)}": each.kind
        for each in server_conditions(view)
    }


def advice(view: ClusterView) -> list[str]:
    """Returns the conditions as sentences, followed by remarks that are worth no alert."""
    conditions = server_conditions(view)
    explained = {each.subject for each in conditions if each.kind not in ("low_disk", "clock_skew")}
    rest = [row for row in view.rows if row.name not in explained]
    return [*condition_advice(view), *advice_on_members(rest, view.voters, view.can_lose)]


def election_conditions(count: int) -> Iterator[Condition]:
    """`count` is the number of elections within ELECTIONS_WINDOW_S."""
    if count >= FREQUENT_ELECTIONS:
        yield Condition(
            "frequent_elections",
            "",
            f"the cluster has had {FREQUENT_ELECTIONS} or more elections in the last"
            f" {ELECTIONS_WINDOW_S // 60} minutes",
            'to find the cause, search the servers\' logs for "asks for votes" and "held up"',
            severity="warning",
        )


def disk_conditions(reports: Mapping[str, int]) -> Iterator[Condition]:
    """`reports` has each server's `SlowDiskDetector.report_ms`."""
    for server, report_ms in reports.items():
        if report_ms:
            yield hanging_disk(server) if _hangs(report_ms) else slow_disk(server, report_ms)


def _hangs(report_ms: int) -> bool:
    return report_ms >= 1000 * HANGING_S


def _capitalize(text: str) -> str:
    return text[:1].upper() + text[1:]


def _member_conditions(view: ClusterView, row: MemberStatus) -> Iterator[Condition]:
    name, health = row.name, view.health_of(row.name)
    if row.role == "lost":
        if sum(other.name == name for other in view.rows) == 1:
            yield Condition(
                "server_down",
                name,
                f"server {name} is being replaced",
                f"start the new server in an empty folder with --name {name} --join HOST:PORT"
                " --token-file FILE",
            )
        return
    if row.state == "silent" and not row.disk:
        yield Condition("server_down", name, *_why_down(row, health, view.leader is not None))
    elif health.is_repairing:
        yield Condition(
            "server_down",
            name,
            f"server {name} serves no clients, because its ledger is damaged or awaits a migration",
            "it is fetching another server's. Keep the others running. Unless you have just"
            " upgraded with --migrate, check its disk and log",
        )
    elif health.lags and not row.disk and (row.complaint or name not in view.newcomers):
        why = f": {row.complaint}" if row.complaint else ""
        yield Condition(
            "server_lagging",
            name,
            f"server {name} doesn't keep up with the leader{why}",
            "check its disk, its CPU load and its network connection to the leader. Don't stop"
            " another server until it has caught up",
        )
    yield from low_disk(name, health.space)
    if health.is_outvoted and health.clock_offset is not None:
        yield Condition(
            "clock_skew",
            name,
            f"the clock of server {name} is {describe_offset(health.clock_offset)} the"
            " other servers, so it uses their time and doesn't lead",
            f"correct the clock of its machine, {SET_CLOCK}",
        )


def _why_down(row: MemberStatus, health: MemberHealth, has_leader: bool) -> tuple[str, str]:
    """Returns the cause and the remedy for a silent server."""
    name, stop = row.name, health.stop
    replace = f"grampus cluster replace {name}"
    if stop is None:
        why = f": {row.complaint}" if row.complaint else ""
        # Only a refused connection proves that the process has ended.
        remedy = (
            "start it again"
            if "connection refused" in why.lower()
            else "check its machine, its network and its log, and start it if it isn't running"
        )
        if has_leader:
            remedy += f"; if its folder is lost: {replace}"
        why = re.sub(r"no server responds at \S+: ", "", why)
        return f"server {name} does not respond at {row.address}{why}", remedy
    if stop.kind == PLANNED:
        remove = f"; if you no longer need it: grampus cluster remove {name}" if has_leader else ""
        return f"server {name} was shut down", f"start it again{remove}"
    if stop.kind == DAMAGED:
        return (
            f"server {name} has stopped because its data is damaged: {stop.reason}",
            "check its disk, and keep its folder. If it doesn't repair itself, let it join with a"
            f" new one after you run: {replace}",
        )
    return (
        f"server {name} has stopped: {stop.reason}",
        "fix that on its machine, and start it again",
    )


def _no_leader(view: ClusterView) -> Condition:
    voters, outgoing = view.voters, view.outgoing
    also = f", and {len(outgoing) // 2 + 1} of {', '.join(outgoing)}" if outgoing else ""
    return Condition(
        "no_leader",
        "",
        f"there is no leader: writes are refused until {voters // 2 + 1} of {voters} voters{also}"
        " can reach each other",
        "start the others; if most of them are lost for good, stop this server and run: grampus"
        " cluster recover --data DIR",
    )


def _clock_dispute(view: ClusterView) -> Condition:
    names = sorted(name for name, each in view.health.items() if each.clock_offset is not None)
    return Condition(
        "clock_skew",
        "",
        f"the clocks of servers {', '.join(names)} are {describe_gap(view.clock_dispute)} apart,"
        " and no majority says which is right",
        f"compare date -u on their machines, and correct the wrong clock, {SET_CLOCK}",
    )
