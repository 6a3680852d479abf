"""Keeps the connections of a server to its peers.

Each server opens two connections to every peer (`link`), and sends its own messages over these
only. So each pair of servers has two connections of each lane.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from math import inf
from pathlib import Path

from grampus.clock import Clock, SystemClock
from grampus.consensus.health.peer_vitals import PeerVitals, stop_notice
from grampus.consensus.members import (
    LEFT_BEHIND,
    MAX_MEMBERS,
    Members,
    NotMember,
)
from grampus.consensus.peers.link import MAX_CONTROL_BYTES, PeerLink
from grampus.consensus.peers.rollback_detector import RollbackDetector
from grampus.consensus.raft.snapshots import CHUNK_BYTES, SnapshotRefused, check_copy
from grampus.domain.cluster.member import Member
from grampus.errors import (
    GrampusError,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    ProtocolError,
    Refused,
    ServerUnreachable,
)
from grampus.protocol import (
    Hello,
    Message,
    Propose,
    Proposed,
    PutSnapshot,
    PutSnapshotResponse,
    ReadIndex,
    ReadIndexed,
    Stamp,
)
from grampus.rpc.tls import Tls
from grampus.rpc.wire.remote_errors import RemoteError

#: Seconds after which the connection to a removed member is closed, so that it gets its answers.
CLOSE_DELAY_S = 2.0
#: Seconds that one chunk of a snapshot may take.
CHUNK_TIMEOUT_S = 20.0

DecodeResults = Callable[[bytes], list[object]]


class Peers:
    """Implements `PeerTransport`. It keeps a `PeerLink` to every other member."""

    def __init__(
        self,
        id: int,
        hello: Callable[[str], Hello],
        decode: DecodeResults,
        group: asyncio.TaskGroup,
        tls: Tls | None = None,
        rollback_detector: RollbackDetector | None = None,
        clock: Clock | None = None,
    ) -> None:
        """`hello` returns the Hello for a lane, `decode` the results of a forwarded proposal."""
        self.vitals = PeerVitals(id, clock or SystemClock())
        self._tls = tls
        self._rollback_detector = rollback_detector
        self._id = id
        self._hello = hello
        self._decode = decode
        self._group = group
        self._links: dict[int, PeerLink] = {}
        #: See `PeerTransport.removed`.
        self.removed: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        #: See `PeerTransport.on_reachable`.
        self.on_reachable: Callable[[int, bool], None] = lambda id, reachable: None
        self._members = Members()
        #: Servers that sent Hello and are not in `_members`. One of them may be a leader that has
        #: joined and was elected while this server was disconnected. It can only send the missing
        #: entries if this server connects to it and answers.
        self._contacts: dict[int, Member] = {}
        #: Members that have connected from a new address. Recording that takes a majority, which
        #: may only come together at the new addresses.
        self.moved: dict[int, Member] = {}
        #: Reads snapshots. Each chunk would have to wait behind the blobs for a common thread.
        self._snapshot_thread = ThreadPoolExecutor(1, thread_name_prefix="grampus-snapshots")

    def on_refused(self, error: NotMember) -> None:
        """Handles a permanent refusal of this server by a peer."""
        if str(error) == LEFT_BEHIND and self._rollback_detector is not None:
            # The servers without which the cluster was recovered must not elect a leader of their
            # own.
            self._rollback_detector.disable_folder(LEFT_BEHIND)
        if not self.removed.done():
            self.removed.set_result(str(error))

    def add_contact(self, member: Member) -> None:
        if link := self._links.get(member.id):
            link.on_peer_connected()
            has_left = member.id in self.moved or not self.is_connected(member.id)
            if has_left and member.address != link.member.address:
                self.moved[member.id] = member
                self.set_members(self._members)
        if member.id == self._id or self._members.find(member.id) or member.id in self._contacts:
            return
        if len(self._contacts) == MAX_MEMBERS:
            del self._contacts[next(iter(self._contacts))]
        self._contacts[member.id] = member
        self.set_members(self._members)

    def set_members(self, members: Members) -> None:
        self._members = members
        gone = (*members.removed, *members.lost)
        self._contacts = {
            id: member
            for id, member in self._contacts.items()
            if id not in gone and members.find(id) is None
        }
        # A lost member never returns, and its replacement may listen at the same address.
        wanted = {
            member.id: member
            for member in (*members.servers, *self._contacts.values())
            if member.id != self._id and member.id not in members.lost
        }
        self.moved = {
            id: member
            for id, member in self.moved.items()
            if id in wanted and wanted[id].address != member.address
        }
        wanted |= self.moved
        self.vitals.set_peers(wanted.keys())
        for id, link in list(self._links.items()):
            if wanted.get(id) != link.member:
                # Delayed, as a removed member may still wait for the answer to its own removal.
                asyncio.get_running_loop().call_later(CLOSE_DELAY_S, link.close)
                del self._links[id]
        for id, member in wanted.items():
            if id not in self._links:
                self._links[id] = PeerLink(
                    member,
                    self._hello,
                    self._group,
                    self._tls,
                    self.on_refused,
                    lambda id, reachable: self.on_reachable(id, reachable),
                    self._rollback_detector,
                    self.vitals,
                )

    def send(self, to: int, messages: Sequence[bytes], expects_commits: bool = False) -> bool:
        link = self._links.get(to)
        if link is None:
            return False
        if self._rollback_detector is not None and self._rollback_detector.disabled:
            return False
        if self.removed.done():
            # If two processes run under one id, messages of the refused one must not arrive.
            return False
        return link.send(messages, expects_commits)

    def probe(self, to: int, expects_commits: bool) -> float:
        link = self._links.get(to)
        return inf if link is None else link.probe(expects_commits)

    def send_disk_report(self, report_ms: int, expects_commits: bool) -> None:
        for link in self._links.values():
            link.send_disk_report(report_ms, expects_commits)

    def send_disk_report_from_thread(self, report_ms: int) -> None:
        async def send() -> None:
            async with asyncio.TaskGroup() as tasks:
                for link in list(self._links.values()):
                    tasks.create_task(link.send_disk_report_alone(report_ms, tasks))

        asyncio.run(send())

    def send_stopping(self, failure: BaseException | None) -> None:
        """Tells all peers that this server stops because of `failure`, or after a signal."""
        if notice := stop_notice(failure):
            for link in self._links.values():
                link.send_stopping(notice)

    def send_stamp(self, stamp: Stamp) -> None:
        """Sends a new stamp of this server's folder to all peers: see `RollbackDetector`."""
        for link in self._links.values():
            link.send_stamp(stamp)

    async def request(
        self, to: int, message: Message, within: float, *, bulk: bool = False
    ) -> Message:
        """Sends a request and returns the peer's response, with a timeout of `within` seconds.

        Raises NotLeader or Overloaded if the request was not sent, otherwise the errors of
        `Connection.request`."""
        link = self._links.get(to)
        if link is None:
            raise NotLeader("the leader is not connected")
        return await link.request(message, within, bulk)

    async def propose(
        self, to: int, commands: Sequence[bytes], within: float
    ) -> tuple[list[object], int]:
        bulk = sum(map(len, commands)) > MAX_CONTROL_BYTES
        try:
            answer = await self.request(to, Propose(list(commands)), within, bulk=bulk)
        except (NotLeader, Overloaded, ProtocolError, Refused):
            raise  # it was not sent, or not accepted
        except GrampusError as error:
            raise OutcomeUnknown(
                f"the leader has not responded; it may still be applied: {error}"
            ) from error
        if not isinstance(answer, Proposed):
            raise ProtocolError(f"Propose got the unexpected response {type(answer).__name__}")
        match answer.outcome:
            case "done":
                return self._decode(answer.results), answer.index
            case "not-leader":
                raise NotLeader(answer.reason)
            case "overloaded":
                raise Overloaded(answer.reason)
            case _:
                raise OutcomeUnknown(answer.reason)

    async def read_index(self, to: int, within: float) -> int:
        try:
            answer = await self.request(to, ReadIndex(), within)
        except (ServerUnreachable, RemoteError) as error:
            raise NotLeader(str(error)) from error
        if not isinstance(answer, ReadIndexed):
            raise ProtocolError(f"ReadIndex got the unexpected response {type(answer).__name__}")
        if not answer.index:
            raise NotLeader("the server that was asked does not lead any more")
        return answer.index

    async def send_snapshot(self, to: int, manifest: bytes, path: Path, message: bytes) -> None:
        offset, last, loop = 0, False, asyncio.get_running_loop()
        with await loop.run_in_executor(self._snapshot_thread, path.open, "rb") as file:
            size = os.fstat(file.fileno()).st_size
            while not last:
                data = await loop.run_in_executor(self._snapshot_thread, file.read, CHUNK_BYTES)
                last = not data or offset + len(data) >= size
                piece = PutSnapshot(manifest, offset, data, last, message if last else b"")
                try:
                    answer = await self.request(to, piece, CHUNK_TIMEOUT_S, bulk=True)
                except (NotLeader, Overloaded):
                    raise  # it was not sent
                except Refused as error:
                    if link := self._links.get(to):
                        link.last_error = str(error)
                    raise SnapshotRefused(str(error)) from error
                if not isinstance(answer, PutSnapshotResponse) or not answer.ok:
                    if last:
                        await loop.run_in_executor(
                            self._snapshot_thread, check_copy, path, manifest
                        )
                    raise Refused("the file arrived damaged")
                offset += len(data)

    def is_connected(self, id: int) -> bool:
        link = self._links.get(id)
        return link is not None and link.control is not None and not link.control.closed

    def apply_version_of(self, id: int) -> int:
        """Returns the newest apply version that a peer supports; 0 if it is not connected, or has
        not sent it."""
        link = self._links.get(id)
        return link.apply_version if link is not None and self.is_connected(id) else 0

    def last_error(self, id: int) -> str:
        """Returns the reason why a peer is not connected or not accepted, or ""."""
        link = self._links.get(id)
        detector = self._rollback_detector
        warning = "" if detector is None else detector.warning(id)
        return warning or ("" if link is None else link.last_error)

    def close(self) -> None:
        for link in self._links.values():
            link.close()
        self._links.clear()
