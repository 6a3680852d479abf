"""Defines the interfaces between a replica, its callers, and the state machine."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

from grampus.errors import GrampusError

#: Called on the event loop, in log order, with the index of an entry and its events.
Listener = Callable[[int, Sequence[object]], None]


class Stopped(GrampusError):
    """The replica is closed or has failed. The proposed commands were not applied."""


def error_text(error: BaseException) -> str:
    """Returns the message of an error, after the name of its type unless it is a GrampusError."""
    return str(error) if isinstance(error, GrampusError) else f"{type(error).__name__}: {error}"


class StateMachine(Protocol):
    """Applies commands deterministically. There is one call at a time, but not always from the same
    thread."""

    @property
    def applied_index(self) -> int:
        """Index of the last applied entry, stored in the same transaction; 0 if there is none."""
        ...

    def apply(
        self, index: int, term: int, commands: Sequence[bytes]
    ) -> tuple[list[object], list[object]]:
        """Applies one entry and `applied_index` in one transaction. Returns one result for each
        command, and the events.

        A refused command has a result that says so. An exception ends the replica."""
        ...

    def checkpoint_part(self) -> Callable[[], None] | None:
        """Returns the first part of a checkpoint, or None if there is no such part.

        The part may run on any thread beside `apply`, but must end before `checkpoint` begins. It
        is requested if the checkpoint would take long."""
        ...

    def checkpoint(self) -> int | None:
        """Makes everything that was applied durable in the machine's own files.

        Returns the index that is durable now, or None if readers prevented it."""
        ...


class Replicated(StateMachine, Protocol):
    """A state machine of a cluster with several servers. It also stores the members."""

    @property
    def members(self) -> bytes:
        """Encoded `Members` as of `applied_index`; empty before a cluster was founded."""
        ...

    def one_transaction(self) -> AbstractContextManager[None]:
        """Returns a context in which all calls of `apply` share one transaction, which takes less
        time. Readers see the entries when the context ends."""
        ...

    def apply_members(self, index: int, term: int, members: bytes) -> None:
        """Applies an entry that changes the members and nothing else."""
        ...

    def snapshot(self, path: Path) -> tuple[int, int, bytes]:
        """Writes a copy of the whole state to a new file; returns its (index, term, members).

        Called on a thread of its own, beside `apply`."""
        ...


class Replica(Protocol):
    """Puts commands into one durable order, and applies them. Used on its event loop only."""

    async def propose(self, commands: Sequence[bytes]) -> list[object]:
        """Returns one result for each command, in order, once they are durable and applied.

        Commands of one call keep their order, but are not a transaction. If the caller is
        cancelled, they are applied all the same. Raises Refused, Overloaded, NotLeader, NoQuorum or
        Stopped if no command was applied, otherwise OutcomeUnknown."""
        ...

    async def propose_as_leader(self, commands: Sequence[bytes]) -> list[object]:
        """Like `propose`, but only while this server leads: another leader never gets the commands.
        Raises NotLeader."""
        ...

    async def read_barrier(self) -> None:
        """Waits until a read of this server's state machine includes the effects of all commands
        that were answered, on any server, before this call. Raises NoQuorum or Stopped."""
        ...

    async def confirm_leadership(self) -> None:
        """Waits until a majority has confirmed, since this call, that this server leads. Unlike a
        read barrier, it doesn't wait for `apply`. The caller limits the time. Raises NotLeader or
        Stopped."""
        ...

    async def wait_until_leader(self) -> None:
        """Returns once this replica leads. Raises Stopped when it ends."""
        ...

    async def wait_for_leader(self) -> None:
        """Returns once a leader is known, this server or another one. Raises Stopped when the
        replica ends."""
        ...

    async def wait_until_leadership_lost(self, term: int) -> None:
        """Returns once this replica does not lead, or leads in another term than `term`."""
        ...

    def subscribe(self, listener: Listener) -> None:
        """Calls `listener` for every entry that is applied from now on, also for those without
        events. An exception of a listener ends the replica."""
        ...

    @property
    def is_leader(self) -> bool:
        """True if this replica leads, as far as it knows."""
        ...

    @property
    def leader_address(self) -> str | None:
        """HOST:PORT of the leader's API; None if it is not known. A single node returns None."""
        ...

    @property
    def term(self) -> int:
        """Raft's term. It increases with every election, and with every start of a single node."""
        ...

    @property
    def applied_index(self) -> int:
        """Index of the last entry whose results and events were delivered."""
        ...

    @property
    def in_flight(self) -> int:
        """Number of commands that are proposed and not yet answered."""
        ...
