"""Forwards proposals and read barriers from any server to the leader.

A follower sends them to the leader over its own connection. A proposal that was certainly not
applied is tried again, if necessary with the next leader, until its timeout. In all other cases the
caller gets the result, or OutcomeUnknown, so no proposal is applied twice.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator, Sequence

from grampus.consensus.interfaces import Stopped
from grampus.consensus.members import cause_of_refusal
from grampus.consensus.raft.proposals import Proposals
from grampus.consensus.raft.read_index import ReadIndexRounds
from grampus.consensus.raft.ready_loop import TICK_MS, ReadyLoop
from grampus.consensus.raft.state import ReplicaState
from grampus.consensus.raft.transport import PeerTransport
from grampus.domain.cluster.pace import MAX_BUSY_S
from grampus.errors import NoQuorum, NotLeader, OutcomeUnknown, Overloaded

#: Maximum seconds for a proposal or a read barrier.
TIMEOUT_S = 10.0
#: Seconds that requests wait for an election, counted from the moment when the leader was lost.
#: After that time, a server without a majority refuses requests immediately.
NO_LEADER_TIMEOUT_S = 2.0
#: Seconds after which a read index request is first repeated. Later tries get longer.
READ_ROUND_TIMEOUT_S = 1.0
#: Maximum bytes of commands in one message to the leader.
MAX_MESSAGE_BYTES = 4 * 1024 * 1024


class ProposalForwarder:
    """Sends each request to the present leader, which may be this server. Used on the event loop
    only."""

    def __init__(
        self,
        state: ReplicaState,
        ready_loop: ReadyLoop,
        proposals: Proposals,
        read_rounds: ReadIndexRounds,
        transport: PeerTransport,
    ) -> None:
        self._state = state
        self._ready_loop = ready_loop
        self._proposals = proposals
        self._read_rounds = read_rounds
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        #: Requests to the leader that are not answered yet.
        self.pending_requests = 0
        #: See `RaftReplica.stamp_commands`.
        self.stamp: Callable[[Sequence[bytes]], Sequence[bytes]] = lambda same: same

    # --- proposals

    async def propose(self, commands: Sequence[bytes]) -> list[object]:
        """See `RaftReplica.propose`."""
        self._proposals.check_size(commands)
        deadline = self._loop.time() + TIMEOUT_S
        while True:
            leader = await self._wait_for_leader(deadline)
            try:
                if leader == self._state.id:
                    return await self._propose_here(commands, deadline)
                return await self._send_proposal(leader, commands, deadline)
            except NotLeader:
                if self._loop.time() >= deadline:
                    raise
            await self._wait_before_retry()

    async def propose_as_leader(self, commands: Sequence[bytes]) -> list[object]:
        """See `Replica.propose_as_leader`."""
        if not self._state.is_leader:
            raise NotLeader("this server does not lead")
        return await self._propose_here(commands, self._loop.time() + TIMEOUT_S)

    async def _propose_here(self, commands: Sequence[bytes], deadline: float) -> list[object]:
        self._state.check_running()
        proposal = self._proposals.admit(self.stamp(commands), deadline)
        self._ready_loop.wake()
        return await proposal.future

    async def _send_proposal(
        self, leader: int, commands: Sequence[bytes], deadline: float
    ) -> list[object]:
        """Sends the commands to the leader, in several messages if they are too large for one."""
        results: list[object] = []
        index = 0
        for part in _split(commands):
            try:
                timeout = deadline - self._loop.time()
                with self._counted_request():
                    answers, index = await self._transport.propose(leader, part, timeout)
            except (NotLeader, Overloaded) as error:
                if not results:
                    raise
                raise OutcomeUnknown(
                    f"a part of the commands was applied, and a part was not: {error}"
                ) from error
            results += answers
        await self._wait_briefly_until_applied(index)
        return results

    @contextlib.contextmanager
    def _counted_request(self) -> Iterator[None]:
        """Counts a request to the leader. While there are any, this server requests immediate
        notification of commits."""
        self.pending_requests += 1
        try:
            yield
        finally:
            self.pending_requests -= 1

    async def _wait_briefly_until_applied(self, index: int) -> None:
        """Waits until this server has applied the entry at `index`, so that the caller can read its
        own write here.

        Gives up after `READ_ROUND_TIMEOUT_S`, or if this server stops: the caller gets its result
        in any case."""
        with contextlib.suppress(TimeoutError, Stopped, NoQuorum):
            async with asyncio.timeout(READ_ROUND_TIMEOUT_S):
                await self._wait_until_applied(index)

    # --- reads

    async def read_barrier(self) -> None:
        """See `Replica.read_barrier`."""
        began = self._loop.time()
        deadline = began + TIMEOUT_S
        while True:
            leader = await self._wait_for_leader(deadline)
            try:
                within = min(READ_ROUND_TIMEOUT_S + self._loop.time() - began, MAX_BUSY_S)
                round_deadline = min(deadline, self._loop.time() + within)
                async with asyncio.timeout_at(round_deadline):
                    if leader == self._state.id:
                        index = await self.read_index()
                    else:
                        with self._counted_request():
                            index = await self._transport.read_index(leader, within)
                break
            except (NotLeader, TimeoutError):
                if self._loop.time() >= deadline:
                    raise NoQuorum("no majority has confirmed who leads: try again") from None
            await self._wait_before_retry()
        try:
            async with asyncio.timeout_at(deadline):
                await self._wait_until_applied(index)
        except TimeoutError:
            applied = self._state.applied_index
            raise NoQuorum(
                f"this server has applied {applied} of {index} entries: ask another one"
            ) from None

    async def read_index(self) -> int:
        """See `RaftReplica.read_index`."""
        self._state.check_running()
        if not self._state.is_leader:
            raise NotLeader("this server does not lead")
        future = self._read_rounds.request()
        self._ready_loop.wake()
        return await future

    async def _wait_until_applied(self, index: int) -> None:
        """Waits until this server has applied the entry at `index`. Raises NoQuorum if it is no
        longer a member, as it will not apply the entry then."""
        if reason := self._state.removal_reason():
            raise NoQuorum(f"{cause_of_refusal(reason)}: ask another server")
        await self._read_rounds.wait_until_applied(index)

    # --- the leader

    async def _wait_for_leader(self, deadline: float) -> int:
        """Returns the id of the leader. Raises NoQuorum if there is none in time."""
        state = self._state
        while True:
            state.check_running()
            if reason := state.removal_reason():
                # No server accepts requests from a removed one.
                raise NoQuorum(f"{cause_of_refusal(reason)}: ask another server")
            if state.doubts_leader:
                # If it never came back, the outcome of a proposal would be unknown.
                if self._loop.time() >= deadline:
                    raise NoQuorum("the leader does not respond: try again")
            elif leader := state.leader_id:
                return leader
            elif state.log_hangs:
                raise NoQuorum("the disk of this server does not respond: ask another server")
            elif self._loop.time() >= min(deadline, state.leader_since + NO_LEADER_TIMEOUT_S):
                voters = len(state.members.voters)
                raise NoQuorum(f"there is no leader: a majority of {voters} servers is needed")
            await self._wait_before_retry()

    async def _wait_before_retry(self) -> None:
        """Waits until leader or members change, but not longer than a tick."""
        self._state.check_running()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(TICK_MS / 1000):
                await self._state.changed.wait()


def _split(commands: Sequence[bytes]) -> Iterator[Sequence[bytes]]:
    """Yields the commands in order, in parts of at most `MAX_MESSAGE_BYTES` or one command."""
    first = size = 0
    for at, command in enumerate(commands):
        if at > first and size + len(command) > MAX_MESSAGE_BYTES:
            yield commands[first:at]
            first, size = at, 0
        size += len(command)
    yield commands[first:]
