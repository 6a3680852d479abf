"""Records in the ledger what workers say before they leave."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.clock import Clock
from grampus.ledger.elastic.commands import SetLeaving
from grampus.ledger.elastic.queries import count_live_attempts, ephemeral_name, read_drain
from grampus.ledger.proposer import Proposer
from grampus.ledger.run_warnings.commands import AnnotateAttempt
from grampus.ledger.runs.queries.queries import RunQueries


class Departures:
    """Its methods raise the errors of `propose`."""

    def __init__(self, proposer: Proposer, queries: RunQueries, clock: Clock) -> None:
        self._proposer, self._queries, self._clock = proposer, queries, clock

    async def set_leaving(self, session: int, leaving: bool) -> None:
        drain = read_drain(self._queries.database, session)
        if drain is not None and drain.is_changed_by(leaving):
            await self._proposer.propose(SetLeaving(self._clock.now(), session, leaving))

    async def drain(self, session: int) -> int:
        """Drains a session, and returns `Draining.attempts`."""
        await self.set_leaving(session, True)
        return count_live_attempts(self._queries.database, session)

    async def warn_of_unsent_logs(self, session: int, numbers: Sequence[int]) -> None:
        if not numbers:
            return
        if name := ephemeral_name(self._queries.database, session):
            text = (
                f"some logs or metrics were lost with the ephemeral worker {name}: they were too"
                " long for the servers, or could not be uploaded in time"
            )
            now = self._clock.now()
            await self._proposer.propose(
                *(AnnotateAttempt(now, session, n, warnings=(text,), image="") for n in numbers)
            )
