"""Describes the status of a cluster for users: members, leader, missing entries, and advice.

Advice on what is wrong with a server comes from `conditions`. All functions are pure.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec import Struct

from grampus.consensus.health.member_health import MemberHealth
from grampus.consensus.members import Members
from grampus.consensus.membership.apply_version import KnownVersions
from grampus.consensus.membership.policy import Progress, spare_voters
from grampus.consensus.slow_disk import HANGING_S
from grampus.domain.health.files import count_files

#: The states of members that the leader hears.
RESPONDING = ("leads", "follows", "behind")


class MemberLoad(Struct, frozen=True):
    """Load of a member's machine, and problems of its folder, as the member reports them."""

    #: Use of the processors in percent, and free memory in bytes, averaged over the last minute.
    cpu: int
    memory: int
    #: Blobs that its ledger refers to and its folder lacks.
    lacks: int = 0
    #: True if its disk is too full for copies of logs.
    refuses_logs: bool = False
    #: True if it may have the only copy of some logs, because a server was removed.
    copies_logs: bool = False
    #: Why nodes have lately moved large blobs in pieces instead of streams, by node.
    detours: dict[str, str] = {}


class MemberStatus(Struct, frozen=True):
    """Status of one member. The field names are part of the JSON status."""

    name: str
    id: str
    address: str
    #: `voter`, `learner` or `lost` (to be replaced).
    role: str
    #: `leads`, `follows`, `behind`, `silent` (it does not answer), `waits` (for a leader) or
    #: `unknown`.
    state: str
    #: Entries that it lacks; None if the leader does not know it yet, or there is none.
    behind: int | None
    #: Problem of its disk, or why the server that reports cannot reach it; otherwise "".
    complaint: str
    #: The newest apply version that it supports; 0 if it does not answer.
    apply_version: int = 0
    #: See `MemberLoad`; None if it has not reported them.
    cpu: int | None = None
    memory: int | None = None
    lacks: int = 0
    #: State of its disk: see `SlowDiskDetector.report_ms`.
    disk: int = 0
    #: Free bytes of its disk, the median duration of its syncs, and how many ms its clock is ahead
    #: of the majority's. None if it has not reported them.
    free_disk: int | None = None
    sync_ms: float | None = None
    clock_offset: int | None = None
    #: True if it has checked that it lacks no stored file that another server has.
    complete: bool = True
    #: True while it has the only copies of some logs, and the others can take them.
    copies_logs: bool = False


class ClusterStatus(Struct, frozen=True):
    """Status of the cluster, as one server sees it. The field names are part of the JSON status."""

    cluster: str
    history: str
    #: Name of the server that reports.
    server: str
    #: Name of the leader; None when there is none.
    leader: str | None
    #: Milliseconds for which it has led, as seen by the server that reports.
    led: int
    term: int
    commit: int
    applied: int
    members: tuple[MemberStatus, ...]
    #: Number of voters that may still fail before no majority is complete; -1 if there is no
    #: majority at all, None if this is not known.
    can_lose: int | None
    #: Sentences that tell the user what to do, the most urgent first.
    advice: tuple[str, ...]
    #: Apply version of the ledger.
    apply_version: int = 0
    #: Names of the members that do not support a newer version which others support.
    held_back: tuple[str, ...] = ()
    #: Stored files with too few copies, and with none; None if this is not known.
    scarce_files: int | None = None
    lost_files: int | None = None
    #: The sentence of `advice` on adding a second server, or "".
    growth_advice: str = ""
    #: The sentences of `advice` that repeat a health condition, each with its kind.
    advice_kinds: dict[str, str] = {}
    #: True for the single node of `grampus up`.
    is_node: bool = False


#: Missing entries from which on the state of a member is `behind`.
BEHIND_ENTRIES = 1000
GROWTH_ADVICE = (
    "One voter tolerates no failure. Let two more servers join: grampus cluster token, then"
    " grampus server start --join HOST:PORT --token-file FILE"
)


def member_statuses(
    members: Members,
    leader: int,
    progress: Progress,
    last: int,
    last_errors: dict[int, str],
    me: int = 0,
    versions: KnownVersions | None = None,
    load: Callable[[str], MemberLoad | None] = lambda name: None,
    disks: Mapping[int, int] | None = None,
    health_of: Callable[[int], MemberHealth] = lambda id: MemberHealth(),
) -> tuple[MemberStatus, ...]:
    """Returns the members in the order of their names, as server `me` sees them.

    `progress` is empty unless `me` leads. `last` is its last index, `last_errors` the reasons why
    it is not connected to a member, and `disks` are reports of `SlowDiskDetector.report_ms`."""
    rows = []
    disks = disks or {}
    for member in sorted(members.servers, key=lambda m: (m.name, m.id)):
        # During a joint change, the voters are those from before it.
        votes = members.conf[2] if members.joint else members.conf[0]
        role = "voter" if member.id in votes else "learner"
        role = "lost" if member.id in members.lost else role
        peer = progress.get(member.id)
        # A new leader does not know the last entry of a member before it has heard it.
        not_heard = peer is None or not (peer[0] or peer[4])
        behind = None if peer is None or not_heard else max(0, last - peer[0])
        if member.id == leader:
            state, behind = "leads", 0
        elif peer is None and member.id == me:
            state = "follows" if leader else "waits"
        elif peer is None:
            state = "silent" if last_errors.get(member.id) else "unknown"
        elif not peer[4]:
            state = "silent"
        else:
            state = "behind" if (behind or 0) > BEHIND_ENTRIES else "follows"
        disk, apply_version = disks.get(member.id, 0), (versions or {}).get(member.id, 0)
        health = health_of(member.id)
        complaint = disk_problem(disk) or last_errors.get(member.id, "")
        if health.stop is not None and state == "silent":
            complaint = health.stop.reason or "it was shut down"
        # A lost member and its replacement have one name; the report comes from the replacement.
        report = None if role == "lost" else load(member.name)
        cpu, memory, lacks = (
            (report.cpu, report.memory, report.lacks) if report else (None, None, 0)
        )
        rows.append(
            MemberStatus(
                member.name, f"{member.id:x}", member.address, role, state, behind, complaint,
                apply_version, cpu, memory, lacks, disk,
                health.space.free if health.space else None, health.sync_ms, health.clock_offset,
            )
        )  # fmt: skip
    return tuple(rows)


def disk_problem(disk: int) -> str:
    """Returns a description of a `SlowDiskDetector.report_ms`; "" if the disk has no problem."""
    if not disk:
        return ""
    if disk >= 1000 * HANGING_S:
        return f"its disk has not responded for {disk // 1000} s"
    return f"its disk is slow: a write takes {disk / 1000:.1f} s"


def spare_voters_of_leader(
    members: Members, leader: int, progress: Progress, incomplete: Collection[int] = ()
) -> int:
    """Returns `spare_voters` as the leader sees its peers. An `incomplete` one is no spare."""
    active = {leader, *(id for id, peer in progress.items() if peer[4])}
    if spare_voters(members, active) < 0:
        return -1
    return max(0, spare_voters(members, active.difference(incomplete)))


def advice_on_members(rows: Sequence[MemberStatus], voters: int, can_lose: int | None) -> list[str]:
    """Returns remarks on members that have no condition, and on the number of voters."""
    sentences = []
    for row in rows:
        if row.role == "lost":
            sentences.append(f"{row.name} is being replaced, and the new server is catching up.")
        elif row.complaint:
            sentences.append(f"{row.name}: {row.complaint}.")
        elif row.state == "behind":
            sentences.append(f"{row.name} is {row.behind:,} entries behind, and is catching up.")
        elif row.lacks:
            sentences.append(
                f"{row.name} still lacks {count_files(row.lacks)}. Keep the other servers running"
                " until it has fetched them."
            )
        elif not row.complete and row.state in RESPONDING:
            sentences.append(f"{row.name} is checking its files.")
    waiting = [row.name for row in rows if row.role == "learner" and row.state == "follows"]
    if voters == 1 and waiting:
        sentences.append(
            f"{', '.join(waiting)} has all entries, and becomes a voter when a third server has"
            " joined: two voters would tolerate no failure."
        )
    elif voters == 2:
        sentences.append(
            "Two voters tolerate no failure. Let a third server join: grampus cluster token"
        )
    elif voters == 1:
        sentences.append(GROWTH_ADVICE)
    elif can_lose == 0 and all(row.complete for row in rows if row.state in RESPONDING):
        sentences.append("If one more voter fails, no writes are possible.")
    return sentences


def advice_on_logs(
    rows: tuple[MemberStatus, ...], load: Callable[[str], MemberLoad | None]
) -> list[str]:
    """Returns sentences for users if copies of logs are missing, or will be."""
    reports = [(row.name, load(row.name)) for row in rows if row.role != "lost"]
    sentences = []
    if full := [name for name, report in reports if report is not None and report.refuses_logs]:
        sentences.append(
            f"{', '.join(full)} cannot keep copies of logs: less than 5 GiB, or a tenth of a"
            " smaller disk, are free. Free some space there, or let the setting log_dir name"
            " another disk."
        )
    if copying := [name for name, report in reports if report is not None and report.copies_logs]:
        sentences.append(
            "Some logs have only one copy, because a server was removed."
            f" {' and '.join(copying)} will copy them when all servers respond."
        )
    return sentences


def advice_on_streams(
    rows: tuple[MemberStatus, ...], load: Callable[[str], MemberLoad | None]
) -> list[str]:
    """Returns a sentence for users if large blobs take the slow path."""
    detours = [
        f"{node} with {row.name} ({reason})"
        for row in rows
        if row.role != "lost" and (report := load(row.name)) is not None
        for node, reason in report.detours.items()
    ]
    if not detours:
        return []
    return [
        "In the last hour, large data took a slower path, because these nodes couldn't stream:"
        f" {', '.join(detours)}."
        " Streams need this release on both sides, and any proxy in front of the node port must"
        " pass plain TCP."
    ]


def advice_on_clock(doubt: str) -> dict[str, str]:
    """Returns a sentence, with its kind of condition, while schedules are held back because of the
    leader's clock. `doubt` is the reason, or ""."""
    text = (
        f"Schedules are held back: {doubt}. Set the clock of the leader; or, if it is right:"
        " grampus schedule trust-clock"
    )
    return {text: "clock_held"} if doubt else {}


def advice_on_version(
    rows: tuple[MemberStatus, ...], version: int, held_back: tuple[str, ...]
) -> list[str]:
    """Returns sentences for users while some members run an older program."""
    sentences = []
    best = max((row.apply_version for row in rows), default=0)
    stays = f"until then the cluster stays at apply version {version}"
    for row in rows:
        if row.name not in held_back or row.apply_version >= best or row.role == "lost":
            continue
        if row.apply_version:
            sentences.append(
                f"{row.name} runs an older Grampus (apply version {row.apply_version}, others"
                f" support {best}). Install the new one there and start it again; {stays}."
            )
        else:
            sentences.append(
                f"{row.name} has not reported whether it supports apply version {best}. Start it"
                f" with the new Grampus; {stays}."
            )
    return sentences
