"""Commands about reserved groups. The rules of `ledger.runs.commands` apply.

They take several groups and patterns, because a team that uses two groups would contradict the
reservation of either one alone.
"""

from __future__ import annotations

from grampus.ledger.commands import Command


class ReserveGroups(Command, frozen=True, tag="reserve-groups"):
    """Reserves each group of workers for each pattern. It is refused while a worker or an
    unfinished run contradicts that. Answer: "reserved"."""

    at: int
    groups: tuple[str, ...]
    patterns: tuple[str, ...]
    by: str


class UnreserveGroups(Command, frozen=True, tag="unreserve-groups"):
    """Ends the reservations for `patterns`, or without any all of these groups. Answer:
    "unreserved"."""

    at: int
    groups: tuple[str, ...]
    patterns: tuple[str, ...]
    by: str
