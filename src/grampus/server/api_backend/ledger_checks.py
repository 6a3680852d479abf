"""Compares the ledgers of all servers at the request of a user."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from grampus.api.backend import LedgerCheck, LedgerState, LedgerSum
from grampus.consensus.members import Members
from grampus.errors import NotFound, Refused

NO_OTHER_SERVER = (
    "there is one server only, and none to compare its ledger with. To check its files for damage:"
    " grampus cluster check --scrub"
)


class LedgerAuditor(Protocol):
    """The part of `server.maintenance.ledger_audit.Audit` that is used here."""

    async def begin_round(self) -> int: ...
    def outcome(self, index: int) -> tuple[dict[int, str], str | None]: ...


class LedgerChecks:
    """Checks that users have started, and their results. A check is a round like those that the
    leader starts regularly: a server whose ledger differs from that of the majority replaces it."""

    def __init__(self, audit: LedgerAuditor, members: Callable[[], Members]) -> None:
        self._audit = audit
        self._members = members
        #: Log indexes of the last checks that were started on this server, the newest last.
        self._started: list[int] = []

    async def begin(self) -> int:
        """Starts a check and returns the log index at which the ledgers are compared.

        Raises Refused if there is only one server, NoQuorum, OutcomeUnknown."""
        if len(self._members().servers) < 2:
            raise Refused(NO_OTHER_SERVER)
        index = await self._audit.begin_round()
        self._started = [*self._started[-3:], index]
        return index

    def outcome(self, index: int) -> LedgerCheck:
        """Returns the checksums that have been reported so far. Raises NotFound if this server
        knows no check at this index."""
        sums, agreed = self._audit.outcome(index)
        if not sums and index not in self._started:
            raise NotFound(f"nothing is known here of a check at entry {index}: begin another one")
        members = self._members()
        split = agreed is None and len(set(sums.values())) > 1
        rows = []
        for member in sorted(members.servers, key=lambda m: (m.name, m.id)):
            reported = sums.get(member.id, "")
            state: LedgerState = "waits"
            if reported and (agreed is not None or split):
                state = "unclear" if split else ("same" if reported == agreed else "differs")
            rows.append(LedgerSum(member.name, state, reported))
        return LedgerCheck(index, agreed, tuple(rows))
