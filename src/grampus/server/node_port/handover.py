"""Moves the lead away from a server that workers cannot reach.

A follower reports the workers that complain to it. If the leader answers that this follower shall
lead, the follower requests the transfer. `consensus.membership.handover` has the rules.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection
from typing import NamedTuple

from grampus.clock import Clock
from grampus.consensus.membership.controller import MembershipController
from grampus.consensus.membership.handover import (
    MENTIONED_MS,
    TRANSFER_MS,
    CoolDown,
    CutOffWorkers,
    advice_on_cut_off,
    advice_on_handover,
    name_workers,
    what_to_check,
)
from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft.replica import RaftReplica
from grampus.domain.cluster.member import Member
from grampus.errors import GrampusError, NotLeader
from grampus.protocol import Register, TakeOver, WorkersCutOff
from grampus.protocol.leader_questions import MAX_CUT_OFF
from grampus.rpc.address import address

log = logging.getLogger("grampus.cluster")

#: Shortest time between two reports, and the time that the leader has to answer, in seconds.
REPORT_INTERVAL_S, REPORT_TIMEOUT_S = 0.2, 2.0


class _Takeover(NamedTuple):
    #: The leader that has handed over.
    leader: Member
    workers: list[str]
    at: int
    is_overloaded: bool


class Handover:
    """Both sides of a handover. All methods run on the event loop."""

    def __init__(
        self,
        replica: RaftReplica,
        peers: Peers,
        controller: MembershipController,
        me: Member,
        connected: Callable[[], Collection[str]],
        clock: Clock,
    ) -> None:
        """`connected` returns the names of the workers that are registered at this server."""
        self._replica = replica
        self._peers = peers
        self._controller = controller
        self._me = me
        self._connected = connected
        self._clock = clock
        self._cool_down = CoolDown()
        self._term, self._known = 0, CutOffWorkers()
        #: Workers that are not reported yet, and the term of the leader that they cannot reach.
        self._unreported: dict[str, int] = {}
        #: Those of them whose connections the leader's port has accepted.
        self._not_greeted: set[str] = set()
        self._has_unreported = asyncio.Event()
        self._takeover: _Takeover | None = None

    # -- on a follower

    def on_redirected(self, worker: Register) -> None:
        leader = self._replica.members.find(self._replica.leader_id)
        if leader is not None and _node_address(leader) in worker.unreachable:
            self._cool_down.on_complaint(self._clock.ticks())
            if len(self._unreported) < MAX_CUT_OFF:
                self._unreported[worker.name] = self._replica.term
                if _node_address(leader) in worker.overloaded:
                    self._not_greeted.add(worker.name)
            self._has_unreported.set()

    async def run(self) -> None:
        """Reports the complaints of workers to the leader, until it is cancelled."""
        while True:
            await self._has_unreported.wait()
            self._has_unreported.clear()
            unreported, self._unreported = self._unreported, {}
            try:
                await self._report([w for w, t in unreported.items() if t == self._replica.term])
            except GrampusError as error:
                # The workers repeat their complaints.
                log.debug("workers that cannot reach the leader were not reported: %s", error)
            await asyncio.sleep(REPORT_INTERVAL_S)

    async def _report(self, workers: list[str]) -> None:
        replica = self._replica
        is_overloaded = 2 * len(self._not_greeted.intersection(workers)) > len(workers)
        self._not_greeted.clear()
        leader, term = replica.members.find(replica.leader_id), replica.term
        if not workers or not leader or not self._peers.is_connected(leader.id):
            return
        offers = self._cool_down.offers(self._clock.ticks(), replica.is_starved)
        report = WorkersCutOff(replica.id, workers, offers, is_overloaded)
        answer = await self._peers.request(leader.id, report, REPORT_TIMEOUT_S)
        if not isinstance(answer, TakeOver) or not answer.workers or replica.term != term:
            return
        self._takeover = _Takeover(leader, answer.workers, self._clock.ticks(), is_overloaded)
        log.warning(
            "this server takes the lead from %s, which %s cannot reach",
            leader.name, name_workers(answer.workers),
        )  # fmt: skip
        try:
            await self._controller.request_action("transfer", self._me.name)
        except GrampusError as error:
            if not replica.is_leader:
                log.warning("leadership was not transferred: %s", error)

    # -- on the leader

    @property
    def _cut_off(self) -> CutOffWorkers:
        if self._term != self._replica.term:
            self._term, self._known = self._replica.term, CutOffWorkers()
        return self._known

    def on_registered(self, worker: Register) -> None:
        self._cut_off.on_registered(worker.name, self._clock.ticks())

    def answer(self, report: WorkersCutOff) -> TakeOver:
        """Answers the report of a follower. Raises NotLeader."""
        if not self._replica.is_leader:
            raise NotLeader("this server is no longer the leader")
        now = self._clock.ticks()
        self._cut_off.on_complaints(report.server, report.workers, now)
        self._cut_off.is_overloaded = report.is_overloaded
        # A server with a slow disk would pass the lead on at once.
        is_fit = not self._replica.slow_disks.get(report.server)
        if not (
            report.offers and is_fit and report.server in self._controller.transfer_candidates()
        ):
            return TakeOver([])
        workers = self._cut_off.hands_over(report.server, self._connected(), now)
        if workers:
            self._cool_down.on_handed_over(now)
            log.warning(
                "this server hands over the lead, because %s cannot reach it at %s. %s",
                name_workers(workers), _node_address(self._me), what_to_check(report.is_overloaded),
            )  # fmt: skip
        return TakeOver(workers[:MAX_CUT_OFF])

    def advice(self) -> list[str]:
        """Returns sentences for the status of the cluster, which only the leader knows."""
        replica, now, sentences = self._replica, self._clock.ticks(), []
        if not replica.is_leader:
            return []
        heard = [
            (self._cut_off.cut_off(now, member.id), member.name)
            for member in replica.members.servers
            if member.id in replica.members.voters
        ]
        workers, follower = max(heard, key=lambda each: len(each[0]), default=([], ""))
        if workers:
            at, is_overloaded = _node_address(self._me), self._cut_off.is_overloaded
            sentences.append(advice_on_cut_off(workers, self._me.name, at, follower, is_overloaded))
        last = self._takeover
        began = now - replica.leader_age_ms
        if last is not None and began - last.at < TRANSFER_MS and now - last.at < MENTIONED_MS:
            at = _node_address(last.leader)
            sentences.append(
                advice_on_handover(
                    last.workers, last.leader.name, at, now - last.at, last.is_overloaded
                )
            )
        return sentences


def _node_address(member: Member) -> str:
    return address(member.host, member.node_port)
