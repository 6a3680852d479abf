"""Decides how long member 0 waits for helpers that haven't joined."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Mapping
from contextlib import closing
from urllib.parse import quote

import msgspec

from grampus.domain.run import FINAL_ATTEMPT, AttemptState
from grampus.errors import GrampusError

#: For a helper that is installing packages or fetching datasets, and for one that is running.
PREPARE_TIMEOUT_S, CONNECT_TIMEOUT_S = 1800.0, 60.0
_ASK_INTERVAL_S = 3.0
#: By rank. It is empty if no server has answered.
States = Mapping[int, str]


class RollCall:
    def __init__(self, address: str, read_states: Callable[[], States], now: float) -> None:
        """`address` is where helpers join."""
        self._address, self._read_states = address, read_states
        self._began = self._asked = now
        self._running_since: dict[int, float] = {}
        #: By rank: why the work starts without a helper. It may still join later.
        self.absent: dict[int, str] = {}

    def check(self, missing: Collection[int], now: float) -> None:
        if not missing or now < self._asked + _ASK_INTERVAL_S:
            return
        self._asked, states = now, self._read_states()
        for rank in missing:
            if states.get(rank) == AttemptState.RUNNING:
                self._running_since.setdefault(rank, now)
            if states.get(rank) in FINAL_ATTEMPT:
                self.absent[rank] = "was lost before it joined"
            elif now > self._running_since.get(rank, now) + CONNECT_TIMEOUT_S:
                self.absent[rank] = (
                    f"has not connected to {self._address} within {CONNECT_TIMEOUT_S:g} s"
                    " (check that its worker is up, and can reach that address)"
                )
            elif now > self._began + PREPARE_TIMEOUT_S:
                self.absent[rank] = f"has not started within {PREPARE_TIMEOUT_S / 60:g} minutes"


def ask_servers() -> States:
    """Only the ledger can tell a helper that is still being prepared from one that is gone."""
    from grampus.http_client.attempt_client import AttemptClient

    run, task = os.environ["GRAMPUS_RUN"], quote(os.environ["GRAMPUS_TASK"], safe="")
    try:
        with closing(AttemptClient(waits=False)) as client:
            answer = client.request("GET", f"/api/v1/runs/{run}/tasks/{task}")
    except GrampusError:
        return {}
    members = msgspec.json.decode(answer.content).get("members", ())
    return {rank: each["state"] for rank, each in enumerate(members)}
