"""Reports the status of the cluster, and changes its members.

The leader makes the changes that `policy` suggests, and those that users request. Other servers
forward requests to the leader's controller.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Sequence

import msgspec

from grampus.consensus.interfaces import Stopped
from grampus.consensus.members import MemberChange
from grampus.consensus.membership.apply_version import KnownVersions, common_version, held_back
from grampus.consensus.membership.completeness import with_files
from grampus.consensus.membership.conditions import ClusterView, advice, condition_advice
from grampus.consensus.membership.file_guard import StoredFiles, require_dispensable
from grampus.consensus.membership.policy import (
    LEARNER,
    REMOVE,
    VOTER,
    WAS_REMOVED,
    keeps_majority,
    newcomer_refusal,
    next_step,
)
from grampus.consensus.membership.status import (
    GROWTH_ADVICE,
    ClusterStatus,
    MemberLoad,
    advice_on_clock,
    advice_on_logs,
    advice_on_streams,
    advice_on_version,
    disk_problem,
    member_statuses,
    spare_voters_of_leader,
)
from grampus.consensus.peers.connections import Peers
from grampus.consensus.peers.identity_check import key_refusal
from grampus.consensus.raft.peer_activity import ACTIVE_WITHIN_S
from grampus.consensus.raft.replica import RaftReplica
from grampus.consensus.slow_disk import SLOW_SYNC_S
from grampus.domain.cluster.member import Member
from grampus.errors import (
    GrampusError,
    NoQuorum,
    NotFound,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    ProtocolError,
    Refused,
    ServerUnreachable,
)
from grampus.protocol import ClusterRequest, ClusterResponse
from grampus.protocol.vitals import DAMAGED

log = logging.getLogger("grampus.cluster")

#: Seconds between checks for a change that is due, and seconds that a change may take.
CHECK_INTERVAL_S, CHANGE_TIMEOUT_S = 0.5, 15.0
#: Seconds that the leader has to report the status. After that, the server that got the request
#: reports the status as far as it knows it.
STATUS_TIMEOUT_S = 1.0
#: Number of times that a new leader checks, within `ACTIVE_WITHIN_S`, whether it has heard all
#: members.
PEER_CHECKS = 15
#: Number of times that a change is tried while an earlier one is under way, and the seconds in
#: between.
MAX_TRIES, RETRY_INTERVAL_S = 40, 0.2
#: Number of times that a transfer of leadership is tried, and the seconds that each may take.
MAX_TRANSFERS, TRANSFER_TIMEOUT_S = 5, 1.5
#: Seconds that a transfer waits for its target, which may only be busy, as after its start.
SILENT_TARGET_S = 5.0
#: Checks in a row with a slow disk before leadership is transferred. Meanwhile the reports of the
#: other servers about their disks arrive.
SLOW_CHECKS = 5
#: Minimum seconds between two transfers because of a disk that is only somewhat slow. The leader's
#: own load may be the cause, and then the next leader would hand the lead straight back.
SLOW_TRANSFER_INTERVAL_S = 600.0
#: A server that joins again recognizes this text.
REPLACED_MEANWHILE = "was replaced or has moved meanwhile"
_MAYBE = "it may still be done: see grampus cluster status"
_JSON = msgspec.json.Encoder()


class MembershipController:
    """Implements `LeaderService`: `run` is called on the leader only. The other methods work on
    every server."""

    def __init__(
        self,
        replica: RaftReplica,
        peers: Peers,
        me: Member,
        cluster: str,
        history: str,
        *,
        apply_version: Callable[[], int],
        newest: int,
        files: StoredFiles,
        load: Callable[[str], MemberLoad | None] = lambda name: None,
        doubt: Callable[[], str] = lambda: "",
        more_advice: Callable[[], list[str]] = list,
    ) -> None:
        """`me` is this server. `apply_version` returns the apply version of the ledger, `newest` is
        the newest one that this program supports. `load` returns the newest `MemberLoad` of the
        member with that name. `doubt` returns why this server's clock holds schedules back, or
        "". `more_advice` returns sentences for the status about workers."""
        self._more_advice = more_advice
        self._load = load
        self._files = files
        self._doubt = doubt
        self._replica = replica
        self._peers = peers
        self._server = me
        self._cluster = cluster
        self._history = history
        self._apply_version = apply_version
        self._newest = newest
        self._stopping = False
        #: Checks in a row at which the disk of this server was slow.
        self._slow_checks = 0
        #: Loop time until which this server keeps the lead although its disk is somewhat slow.
        self._bears_slow_until = 0.0

    # --- LeaderService

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        return

    def stop(self) -> None:
        self._stopping = True

    async def run(self, epoch: int) -> None:
        """Makes the changes that are due, until cancelled or stopped."""
        while not self._stopping:
            await asyncio.sleep(CHECK_INTERVAL_S)
            replica = self._replica
            await self._check_clock()
            await self._check_disk()
            step = next_step(replica.members, replica.peer_progress, replica.commit_index)
            if step is None or not replica.is_leader:
                continue
            log.info("the members are changed: %s", step.why)
            try:
                await replica.change_members(list(step.changes), MemberChange(), joint=step.joint)
            except Stopped:
                return
            except (GrampusError, TimeoutError) as error:
                log.warning("the members were not changed: %s", error)

    # --- requests

    async def request_action(
        self, action: str, name: str = "", accepts_loss: bool = False
    ) -> bytes:
        """Executes `status`, `remove`, `replace` or `transfer`. Returns the status of the cluster
        afterwards, as JSON.

        Raises NotFound, Refused, NotLeader, NoQuorum, OutcomeUnknown."""
        return (await self.forward(ClusterRequest(action, name, None, accepts_loss))).body

    async def forward(self, request: ClusterRequest) -> ClusterResponse:
        """Handles the request on this server if it leads, otherwise on the leader. Raises the same
        errors as `request_action`."""
        if self._replica.is_leader:
            return await self.handle_request(request)
        leader = self._replica.leader_id
        if request.action == "status" and not self._peers.is_connected(leader):
            return self._make_answer()
        if not leader:
            raise NoQuorum("there is no leader, so the members cannot change: see cluster status")
        try:
            within = STATUS_TIMEOUT_S if request.action == "status" else CHANGE_TIMEOUT_S + 1.0
            response = await self._peers.request(leader, request, within)
        except (ServerUnreachable, Refused) as error:
            if request.action == "status":
                return self._make_answer()
            if isinstance(error, ServerUnreachable) and _MAYBE not in str(error):
                raise OutcomeUnknown(f"{error}; {_MAYBE}") from error
            raise
        if not isinstance(response, ClusterResponse):
            raise ProtocolError(
                f"ClusterRequest got the unexpected response {type(response).__name__}"
            )
        return response

    async def handle_request(self, request: ClusterRequest) -> ClusterResponse:
        """Handles a request on the leader."""
        if not self._replica.is_leader:
            raise NotLeader("this server is no longer the leader: try again")
        try:
            return await self._handle(request)
        except TimeoutError:
            raise OutcomeUnknown(
                f"a majority of the servers has not agreed within {CHANGE_TIMEOUT_S:g} s; {_MAYBE}"
            ) from None

    async def _handle(self, request: ClusterRequest) -> ClusterResponse:
        async with asyncio.timeout(CHANGE_TIMEOUT_S):
            if request.action in ("remove", "replace", "transfer"):
                await self._wait_for_peers()
            for left in reversed(range(MAX_TRIES)):
                try:
                    return await self._execute(request)
                except Overloaded:
                    # An earlier change is not applied yet. The next try uses its result.
                    if not left:
                        raise
                await asyncio.sleep(RETRY_INTERVAL_S)
        raise AssertionError

    async def _execute(self, request: ClusterRequest) -> ClusterResponse:
        match request.action:
            case "status":
                pass
            case "remove":
                member = self._find_member(request.name)
                if member.id == self._replica.id and self._replica.members.voters != (member.id,):
                    return await self._remove_self(request)
                await self._remove(member, request.accepts_loss)
            case "replace":
                member = self._find_member(request.name)
                if request.member not in (None, member):
                    raise Refused(f"{member.name} {REPLACED_MEANWHILE}")
                await self._replace(member, request.accepts_loss)
            case "transfer":
                await self._transfer(self._find_member(request.name))
            case "admit" if request.member is not None:
                await self._admit(request.member)
            case _:
                raise ProtocolError(f"{request.action!r} is not an action on a cluster")
        return self._make_answer(request.action == "admit")

    async def _wait_for_peers(self) -> None:
        """Waits until a new leader has heard all members, for at most `ACTIVE_WITHIN_S`. Earlier
        it would treat some of them as unreachable."""
        replica = self._replica
        for _ in range(PEER_CHECKS):
            heard = {id for id, peer in replica.peer_progress.items() if peer[4]} | {replica.id}
            if replica.leader_age_ms >= 1000 * ACTIVE_WITHIN_S or heard.issuperset(
                m.id for m in replica.members.servers
            ):
                return
            await asyncio.sleep(ACTIVE_WITHIN_S / PEER_CHECKS)

    def _make_answer(self, admitted: bool = False) -> ClusterResponse:
        members = self._replica.members.encode() if admitted else b""
        return ClusterResponse(_JSON.encode(self.status()), members)

    def _find_member(self, name: str) -> Member:
        found = self._replica.members.named(name)
        if not found:
            names = ", ".join(sorted(member.name for member in self._replica.members.servers))
            raise NotFound(f"no server is named {name}; there are: {names}")
        lost = self._replica.members.lost
        return next((member for member in found if member.id not in lost), found[0])

    async def _remove(self, member: Member, accepts_loss: bool) -> None:
        await self._check_leaving(member, accepts_loss, self._check_removal)
        await self._replica.change_members([(REMOVE, member.id)], MemberChange())
        log.info("server %s is removed", member.name)

    async def _check_leaving(
        self, member: Member, accepts_loss: bool, check: Callable[[Member], None]
    ) -> None:
        """Raises Refused if `check` does, or if stored files depend on the member."""
        check(member)
        if accepts_loss or member.id in self._replica.members.lost:
            return
        term, members = self._replica.term, self._replica.members
        await require_dispensable(member, self._files, lambda: self.view().rows)
        if not self._replica.is_leader or self._replica.term != term:
            raise NotLeader("this server is no longer the leader: try again")
        if self._replica.members != members:
            raise Overloaded("the members have changed meanwhile: try again")
        check(member)

    def _check_removal(self, member: Member) -> None:
        members = self._replica.members
        if members.voters == (member.id,):
            raise Refused(f"{member.name} is the only voter: a cluster cannot be without one")
        replica = self._replica
        answer = [peer for peer, of in replica.peer_progress.items() if peer == replica.id or of[4]]
        if member.id in members.voters and not keeps_majority(members, member.id, answer):
            raise Refused(
                f"without {member.name} too few voters for a majority would respond: start the"
                " others first, or replace them; see grampus cluster status"
            )

    async def _check_clock(self) -> None:
        """Transfers leadership if the other servers outvote this leader's clock. Until then,
        `TrustedClock` holds whatever depends on the time."""
        clock = self._peers.vitals.clock
        if clock.is_outvoted and self.transfer_candidates():
            await self._hand_over(clock.objection)

    async def _check_disk(self) -> None:
        """Transfers leadership if the disk of this leader is slow and that of another server is
        not.

        Every write waits for the leader's disk, and Raft alone would never replace the leader."""
        replica = self._replica
        report_ms = replica.slow_disks.get(replica.id)
        self._slow_checks = self._slow_checks + 1 if report_ms else 0
        candidates = self.transfer_candidates()
        if report_ms is None or self._slow_checks < SLOW_CHECKS or not replica.is_leader:
            return
        if not candidates or candidates[0] in replica.slow_disks:
            if self._slow_checks == SLOW_CHECKS:
                log.warning(
                    "no other server has a better disk, so this one still leads: %s",
                    disk_problem(report_ms),
                )
            return
        now = asyncio.get_running_loop().time()
        if report_ms >= 1000 * SLOW_SYNC_S or now >= self._bears_slow_until:
            self._bears_slow_until = now + SLOW_TRANSFER_INTERVAL_S
            await self._hand_over(disk_problem(report_ms), candidates[0])

    async def _hand_over(self, reason: str, to: int = 0) -> None:
        log.warning("leadership is transferred to another server: %s", reason)
        try:
            await self.transfer_leadership(self._replica.term, to)
        except GrampusError as error:
            log.warning("leadership was not transferred: %s", error)

    async def transfer_leadership(self, term: int, to: int = 0) -> None:
        """Transfers leadership to the voter `to`, or to the best candidate if it is 0. Returns when
        this server does not lead in `term` any more. Raises Refused.

        raft-rs aborts a transfer silently if it takes longer than an election, so it is
        repeated."""
        replica = self._replica
        for _ in range(MAX_TRANSFERS):
            if not replica.is_leader or replica.term != term:
                return
            await replica.transfer_leadership(to or self._best_candidate())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(TRANSFER_TIMEOUT_S):
                    return await replica.wait_until_leadership_lost(term)
        raise Refused("no other server has taken over leadership in time: try again")

    async def _remove_self(self, request: ClusterRequest) -> ClusterResponse:
        """Transfers leadership, and forwards the request to the next leader, which removes this
        server."""
        replica, term = self._replica, self._replica.term
        await self.transfer_leadership(term)
        await replica.wait_for_leader()
        if replica.is_leader:
            raise NotLeader(
                "this server leads again, because no other one could take over: try again"
            )
        return await self.forward(request)

    def _check_replacement(self, member: Member) -> None:
        if member.id == self._replica.id:
            raise Refused(f"{member.name} cannot be replaced: it handles this request")
        peer = self._replica.peer_progress.get(member.id)
        if peer is not None and peer[4]:
            raise Refused(
                f"{member.name} cannot be replaced while it responds, which it did a moment ago:"
                " stop it first; if it has just ended, try again in some seconds"
            )

    async def _replace(self, member: Member, accepts_loss: bool) -> None:
        await self._check_leaving(member, accepts_loss, self._check_replacement)
        members = self._replica.members
        await self._replica.change_members(
            # Nothing changes for Raft: the member keeps its vote until its replacement has caught
            # up.
            [(LEARNER if member.id in members.learners else VOTER, member.id)],
            MemberChange(lost=(member.id,)),
        )
        log.info("server %s is marked as lost: its replacement may join", member.name)

    async def _transfer(self, member: Member) -> None:
        if member.id not in self._replica.members.voters:
            raise Refused(f"{member.name} is not a voter, and cannot lead")
        if member.id != self._replica.id:
            await self._wait_for_target(member)
        if self._peers.vitals.has_wrong_clock(member.id):
            raise Refused(
                f"{member.name} cannot lead, because its clock disagrees with the other"
                " servers: correct it first"
            )
        if member.id != self._replica.id:
            await self.transfer_leadership(self._replica.term, member.id)
            await self._replica.wait_for_leader()

    async def _wait_for_target(self, member: Member) -> None:
        """Returns once the server that should lead responds. Raises Refused, NotLeader."""
        for _ in range(round(SILENT_TARGET_S / RETRY_INTERVAL_S)):
            if not self._replica.is_leader:
                raise NotLeader("this server is no longer the leader: try again")
            peer = self._replica.peer_progress.get(member.id)
            if peer is not None and peer[4]:
                return
            await asyncio.sleep(RETRY_INTERVAL_S)
        raise Refused(f"{member.name} does not respond, and cannot lead")

    async def _admit(self, member: Member) -> None:
        members = self._replica.members
        known = members.find(member.id)
        if known == member:
            return
        if known is not None:
            # Only its address has changed; nothing changes for Raft.
            kind = LEARNER if member.id in members.learners else VOTER
            await self._replica.change_members([(kind, member.id)], MemberChange((member,)))
            return
        if key_refusal(members, member.key):
            raise Refused(WAS_REMOVED)
        if reason := newcomer_refusal(members, member.id, member.name):
            raise Refused(reason)
        await self._replica.change_members([(LEARNER, member.id)], MemberChange((member,)))
        log.info("server %s joins as a learner", member.name)

    def _best_candidate(self) -> int:
        """Returns the first of `transfer_candidates`. Raises Refused if there is none."""
        candidates = self.transfer_candidates()
        if not candidates:
            raise Refused("no other voter responds that could lead instead: start one first")
        return candidates[0]

    def transfer_candidates(self) -> list[int]:
        """Returns the other voters that are active and have the right time: those with a good
        disk first, then by the length of their log."""
        peers, disks = self._replica.peer_progress, self._replica.slow_disks
        others = [id for id in self._replica.members.conf[0] if id != self._replica.id]
        heard = [id for id in others if id in peers and peers[id][4]]
        vitals = self._peers.vitals
        fit = [
            id for id in heard if not vitals.has_wrong_clock(id) and vitals.ledger_of(id) != DAMAGED
        ]
        return sorted(fit, key=lambda id: (disks.get(id, 0), -peers[id][0]))

    @property
    def apply_versions(self) -> KnownVersions:
        """The newest apply version that each member supports, by id, this server included; 0 if it
        is not known."""
        ids = [member.id for member in self._replica.members.servers]
        return {
            id: self._newest if id == self._server.id else self._peers.apply_version_of(id)
            for id in ids
        }

    def common_version(self) -> int:
        """Returns the newest apply version that every member supports; 0 if one does not answer."""
        return common_version(self._replica.members, self.apply_versions)

    def view(self) -> ClusterView:
        replica, peers = self._replica, self._peers
        members = replica.members
        leader = members.find(replica.leader_id)
        complaints = {m.id: peers.last_error(m.id) for m in members.servers if m.id != replica.id}
        progress = replica.peer_progress if replica.is_leader else {}
        rows = member_statuses(
            members,
            replica.leader_id,
            progress,
            replica.last_index,
            complaints,
            replica.id,
            self.apply_versions,
            self._load,
            replica.slow_disks,
            peers.vitals.health_of,
        )
        present = [m for m in members.servers if m.id not in members.lost]
        health = {m.name: peers.vitals.health_of(m.id) for m in present}
        reports = {name: each.files for name, each in health.items()}
        rows = with_files(rows, members, reports, {name: self._load(name) for name in health})
        left = None if replica.leader_id else -1
        if replica.is_leader:
            incomplete = [int(row.id, 16) for row in rows if not row.complete]
            left = spare_voters_of_leader(members, replica.id, progress, incomplete)
        own = self._files.report()
        scarce = max((report.scarce for report in reports.values() if report), default=0)
        return ClusterView(
            rows=rows,
            voters=len(members.conf[0]),
            leader=None if leader is None else leader.name,
            can_lose=left,
            outgoing=tuple(m.name for m in members.servers if m.id in members.conf[2]),
            health=health,
            clock_dispute=peers.vitals.clock.verdict.dispute,
            scarce_files=scarce if own.voters else None,
            lost_files=own.lost if own.voters else None,
            unreachable_files=own.unreachable,
            newcomers=frozenset(
                m.name
                for m in present
                if m.id in members.learners and m.id in progress and not progress[m.id][0]
            ),
        )

    def status(self) -> ClusterStatus:
        """Returns the status as this server sees it, without asking the leader."""
        replica, view = self._replica, self.view()
        rows, version = view.rows, self._apply_version()
        held = held_back(replica.members, self.apply_versions, version)
        todo = self._more_advice() + advice(view)
        todo += advice_on_logs(rows, self._load)
        todo += advice_on_streams(rows, self._load)
        clock = advice_on_clock(self._doubt() if replica.is_leader else "")
        return ClusterStatus(
            cluster=self._cluster,
            history=self._history,
            server=self._server.name,
            leader=view.leader,
            led=replica.leader_age_ms,
            term=replica.term,
            commit=replica.commit_index,
            applied=replica.applied_index,
            members=rows,
            can_lose=view.can_lose,
            advice=(*todo, *clock, *advice_on_version(rows, version, held)),
            advice_kinds=condition_advice(view) | clock,
            growth_advice=GROWTH_ADVICE if len(rows) == 1 else "",
            apply_version=version,
            held_back=held,
            scarce_files=view.scarce_files,
            lost_files=view.lost_files,
        )
