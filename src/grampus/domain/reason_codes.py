"""The codes of stored reasons and errors, for the decisions that depend on them.

The ledger keeps a reason as the text that users read, and rewriting every run's rows would block
the log. So a code is stored as fixed words at one end of that text. They are part of the format:
workers of the previous release send them, and old rows have them. The rest of a text may change.
"""

from __future__ import annotations

from enum import Enum


class ReasonCode(Enum):
    """In each value, `{}` stands for the detail."""

    #: A task has its result from an earlier run. The detail is that run's ID.
    REUSED = "as in run {}"
    #: A task is skipped because it only reads empty partitions.
    NO_DATA = "there is no data in {}"
    #: A task waits for the dates that write its partitions.
    AWAITS_DATES = "to read {}"
    #: A run or a task was cancelled. The detail says by whom.
    CANCELLED = "cancelled by {}"
    #: A run has had to make room for a newer one.
    REPLACED = "cancelled by overlap: {}"
    #: A dynamic workflow's function has let its cancellation pass.
    RAISED_CANCELLED = "Cancelled: {}"

    #: A tick was skipped because it isn't a date of its own.
    SAME_DATE = "it has the same date as {}"
    #: A tick was skipped by its schedule's `overlap`, or by its workflow's.
    SCHEDULE_OVERLAPS = "overlap: {}"
    WORKFLOW_OVERLAPS = "{}, and overlap is skip"
    #: A tick was queued because it is late, or because late ones are before it.
    CATCHING_UP = "catching up{}"
    BEHIND = "behind missed ticks{}"

    #: An attempt was ended by its own machine, because of its lease.
    FENCED = "fenced: {}"
    #: An attempt's loss doesn't count toward `max_lost`.
    LOST_WITHOUT_LEADER = "{}; the cluster had no leader, so this does not count toward max_lost"
    LOST_WITH_WARDEN = "{}; this does not count toward max_lost"
    #: A lost or cancelled attempt has reported a success that no longer counted.
    SUCCEEDED_TOO_LATE = "{}; it had succeeded, but its report came too late"
    #: An attempt of an Airflow task doesn't count as a try.
    TRY_CONTINUES = "{}; the try continues"

    #: The network can reach an endpoint's port.
    EXPOSED = (
        "it listens on all addresses, so the network can reach it without a login: bind it to"
        " 127.0.0.1{}"
    )
    #: A service keeps its replicas. The detail names the servers.
    GATEWAY_SILENT = "not scaling down without a report from the gateway of {}"
    #: A workflow was pruned by a rename. The detail is its new name.
    RENAMED = "renamed to {}"

    def __init__(self, template: str) -> None:
        self._start, self._end = template.split("{}")

    def text(self, detail: str = "") -> str:
        return self._start + detail + self._end

    def is_in(self, text: str) -> bool:
        return text.startswith(self._start) and text.endswith(self._end)

    def detail(self, text: str) -> str:
        return text.removeprefix(self._start).removesuffix(self._end)

    def sql(self, column: str) -> str:
        """Returns the condition that `column` has this code."""
        return f"{column} GLOB '{self.text('*')}'"


def is_uncounted_loss(error: str) -> bool:
    return ReasonCode.LOST_WITHOUT_LEADER.is_in(error) or ReasonCode.LOST_WITH_WARDEN.is_in(error)
