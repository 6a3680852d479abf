"""The conditions of limits that users share, and of workflows that may use every team's keys."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from msgspec import Struct

from grampus.domain.access.shares import describe_account, share_of
from grampus.domain.health.condition import Condition
from grampus.domain.scalars.size import describe_size

#: The part of a share, or of a whole limit, from which on it is a condition.
CROWDED_PART = 0.8
_REMEDIES = {
    "keys": "find them with grampus kv range, and delete some with grampus kv delete --prefix",
    "sessions": "find them with grampus kv sessions, and stop the program that opens them",
    "watches": "stop the program that opens them, or spread them over more servers",
    "commands": "end some of their `grampus run exec` commands and SSH connections",
}


class Usage(Struct, frozen=True):
    """How much of a limit is in use."""

    #: `keys`, which are counted in bytes, or `sessions`, `watches` or `commands`.
    what: str
    limit: int
    #: What each account holds. Nodes count only for the total, and so does all without users.
    held: Mapping[str, int]
    total: int

    @property
    def largest(self) -> tuple[str, int]:
        return max(self.held.items(), key=lambda each: each[1], default=("", 0))

    @property
    def largest_share(self) -> int:
        return share_of(self.limit, self.total - self.largest[1]) if self.held else self.limit

    @property
    def fullness(self) -> float:
        """The part of their share that the largest user holds; without users, of the limit."""
        return (self.largest[1] if self.held else self.total) / max(self.largest_share, 1)


def usage_of(what: str, limit: int, counts: Mapping[str, int]) -> Usage:
    """Returns the usage of something that has the account "" only while there are no users."""
    held = {account: count for account, count in counts.items() if account}
    return Usage(what, limit, held, sum(counts.values()))


def judge_usage(usage: Usage, node: str = "") -> Iterator[Condition]:
    """`node` is the server or worker whose limit it is, or "" for the cluster's."""
    if max(usage.fullness, usage.total / usage.limit) < CROWDED_PART:
        return
    amount = describe_size if usage.what == "keys" else str
    cause = f"{node or 'the cluster'} is running out of room for {usage.what}"
    if usage.held:
        account, held = usage.largest
        cause += f". The largest user is {describe_account(account)}, with {amount(held)}"
        cause += f" and a share of {amount(usage.largest_share)}"
        if not account:
            cause += f". That includes all {usage.what} from before users had shares"
    else:
        cause += f", with {amount(usage.total)} of {amount(usage.limit)}"
    yield Condition(f"many_{usage.what}", node, cause, _REMEDIES[usage.what], "warning")
