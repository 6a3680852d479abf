"""Selects the server to which a worker connects next, and the pause before it, without any I/O.

The server that was named as the leader comes first, then all others in turn, without a pause. Only
when all have failed since the last stable connection is there a pause, which doubles from round to
round. If a server responded that it does not lead, an election is in progress: then the pause stays
short.
"""

from __future__ import annotations

from collections.abc import Sequence

#: Host and node port.
Address = tuple[str, int]

#: Pause between two rounds. It doubles from the first value to the second.
FIRST_PAUSE_S, MAX_PAUSE_S = 0.1, 5.0
#: Longest pause after a round in which a server has responded.
ELECTION_PAUSE_S = 0.2
#: How many addresses are remembered that other servers have named.
MAX_LEARNED_SERVERS = 16


class ServerSelection:
    """The known servers, and which of them have failed in the current round."""

    def __init__(self, known: Sequence[Address]) -> None:
        self._known = list(dict.fromkeys(known))
        self._given = len(self._known)
        self._leader: Address | None = None
        #: Server of the last stable connection. It is tried after all others.
        self._last: Address | None = None
        self._failed: dict[Address, None] = {}
        self._answered = False
        self._pause = FIRST_PAUSE_S

    @property
    def has_alternatives(self) -> bool:
        """True if more than one server is known."""
        return len(self._known) > 1

    def next(self) -> Address:
        """Returns the next server to try. `next_pause` must be called first after a failure."""
        if self._leader is not None and self._leader not in self._failed:
            return self._leader
        at = 0 if self._last is None else self._known.index(self._last) + 1
        for address in (*self._known[at:], *self._known[:at]):
            if address not in self._failed:
                return address
        raise AssertionError("all servers have failed: call next_pause first")

    def set_leader(self, leader: Address) -> None:
        """Records that `leader` leads, as a server has stated."""
        self.add([leader])
        self._leader = leader

    def add(self, servers: Sequence[Address]) -> None:
        """Adds servers to try. If there are too many, the oldest learned one is forgotten, but none
        that was given to the constructor."""
        for server in servers:
            if server in self._known:
                continue
            if len(self._known) >= self._given + MAX_LEARNED_SERVERS:
                oldest = self._known.pop(self._given)
                if oldest == self._last:
                    self._last = None
                self._failed.pop(oldest, None)
            self._known.append(server)

    def mark_failed(self, address: Address, *, answered: bool = False) -> None:
        """Records that the worker could not register at `address`. `answered` is True if the server
        responded that it does not lead."""
        self._failed[address] = None
        self._answered = self._answered or answered

    def try_again(self, address: Address) -> None:
        """Gives a server another try in this round, because there is a new route to it."""
        self._failed.pop(address, None)

    def mark_lost(self, address: Address) -> None:
        """Records that a stable connection to `address` has ended, and begins a new round."""
        self._failed, self._answered, self._pause = {}, False, FIRST_PAUSE_S
        self._leader, self._last = None, address

    def next_pause(self) -> float:
        """Returns how many seconds to wait before the next try: 0 while a server has not failed in
        this round. Otherwise a new round begins."""
        if any(address not in self._failed for address in self._known):
            return 0.0
        pause = min(self._pause, ELECTION_PAUSE_S) if self._answered else self._pause
        self._pause = min(2 * self._pause, MAX_PAUSE_S)
        self._failed, self._answered = {}, False
        return pause
