"""Defines the interface between a `RaftReplica` and the connections to its peers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from grampus.consensus.members import Members
from grampus.domain.cluster.member import Member


class PeerTransport(Protocol):
    """The connections of a server to its peers, as its replica uses them."""

    #: Completed with the reason when a peer reports that this server is no longer a member.
    removed: asyncio.Future[str]
    #: Set by the replica. Called with the id of a peer and True when this server has connected to
    #: it, and with False when no process listens at its address.
    on_reachable: Callable[[int, bool], None]

    def set_members(self, members: Members) -> None:
        """Connects to these members, and disconnects from all others."""
        ...

    def add_contact(self, member: Member) -> None:
        """Connects to a server that sent Hello and may not be among the known members."""
        ...

    def send(self, to: int, messages: Sequence[bytes], expects_commits: bool = False) -> bool:
        """Sends Raft messages, in order. Returns False if they would have to wait, or are too many.
        Then it drops them, or the last of them.

        `expects_commits` tells the peer that a client of this server waits for the next commit."""
        ...

    def probe(self, to: int, expects_commits: bool) -> float:
        """Sends a peer something for its machine to acknowledge. Returns the seconds since that
        machine last acknowledged anything, or infinity if it isn't connected."""
        ...

    def send_disk_report(self, report_ms: int, expects_commits: bool) -> None:
        """Sends the state of this server's disk to all peers: see `SlowDiskDetector.report_ms`."""
        ...

    def send_disk_report_from_thread(self, report_ms: int) -> None:
        """Does the same while the event loop is blocked. It may take a second."""
        ...

    async def propose(
        self, to: int, commands: Sequence[bytes], within: float
    ) -> tuple[list[object], int]:
        """Proposes on the leader, with a timeout of `within` seconds. Returns the results, and the
        index up to which the leader had applied its log then.

        Raises NotLeader or Overloaded if no command was applied, otherwise OutcomeUnknown."""
        ...

    async def read_index(self, to: int, within: float) -> int:
        """Calls `RaftReplica.read_index` on the leader, with a timeout of `within` seconds. Raises
        NotLeader."""
        ...

    async def send_snapshot(self, to: int, manifest: bytes, path: Path, message: bytes) -> None:
        """Sends the file of a snapshot, then the Raft message about it. Raises SnapshotRefused if
        the receiver cannot store it, or another GrampusError."""
        ...
