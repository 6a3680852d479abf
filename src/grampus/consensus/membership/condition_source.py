"""Supplies the conditions of the servers to the cluster's list of conditions."""

from __future__ import annotations

from collections.abc import Callable

from grampus.consensus.membership.conditions import (
    ELECTIONS_WINDOW_S,
    NO_LEADER_MS,
    ClusterView,
    election_conditions,
    lasting_conditions,
    server_conditions,
)
from grampus.consensus.raft.replica import RaftReplica
from grampus.domain.health.condition import Condition, Unknown


class ServerConditions:
    def __init__(
        self, replica: RaftReplica, view: Callable[[], ClusterView], ticks: Callable[[], int]
    ) -> None:
        self._replica, self._view, self._ticks = replica, view, ticks
        #: Since when each server has been silent, by term and name, in ms since boot.
        self._silent_since: dict[tuple[int, str], int] = {}

    def as_leader(self) -> list[Condition | Unknown]:
        """Returns what the leader records. It has to be called every few seconds."""
        view, now = self._view(), self._ticks()
        silent = [(self._replica.term, row.name) for row in view.rows if row.state == "silent"]
        self._silent_since = {key: self._silent_since.get(key, now) for key in silent}
        silent_ms = {name: now - since for (_, name), since in self._silent_since.items()}
        elections = self._replica.count_elections(ELECTIONS_WINDOW_S)
        return [*lasting_conditions(view, silent_ms), *election_conditions(elections)]

    def without_leader(self) -> list[Condition]:
        """Returns what this server sees while it knows no leader that could record it."""
        replica = self._replica
        if replica.leader_id or replica.leader_age_ms < NO_LEADER_MS:
            return []
        return server_conditions(self._view())
