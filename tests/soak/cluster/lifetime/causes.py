"""Matches the elections in the servers' logs with the faults that were planted."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import NamedTuple

_WON = re.compile(r"^(\S+ \S+) INFO \S+ this server leads in term (\d+)$", re.MULTILINE)


class Election(NamedTuple):
    at: float
    term: int
    winner: str


class Planted(NamedTuple):
    """A fault, which lasts until the cluster has healed."""

    name: str
    began: float
    ended: float
    #: The numbers of elections that it may cause.
    elections: tuple[int, ...]

    def covers(self, at: float) -> bool:
        return self.began <= at <= self.ended


def read_elections(logs: dict[str, str]) -> list[Election]:
    return sorted(
        Election(datetime.fromisoformat(at).timestamp(), int(term), server)
        for server, log in logs.items()
        for at, term in _WON.findall(log)
    )


def mismatches(elections: Sequence[Election], faults: Sequence[Planted]) -> Iterator[str]:
    terms = [each.term for each in elections]
    if terms != sorted(set(terms)):
        yield f"the leaders' terms don't rise: {terms}"
    for each in elections:
        if not any(fault.covers(each.at) for fault in faults):
            yield f"{each.winner} was elected in term {each.term} without a planted cause"
    for fault in faults:
        won = [each.term for each in elections if fault.covers(each.at)]
        if len(won) not in fault.elections:
            expected = " or ".join(map(str, fault.elections))
            at = f"{datetime.fromtimestamp(fault.began):%T}"
            yield f"{fault.name} at {at} caused {len(won)} elections instead of {expected}: {won}"
