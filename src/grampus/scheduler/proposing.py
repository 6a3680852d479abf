"""Proposes commands of the leader so that each gets an answer, even if leadership changes.

If the ledger gives no answer, the result is a refusal with one of the `RETRYABLE_CODES`. The caller
then reads the state in question again and proposes again. If the outcome is unknown, a read barrier
comes first: after it the local ledger contains the command if it was committed. A command that is
committed even later is refused when it is applied, because it is a compare-and-set operation or its
epoch is over.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence

from grampus.consensus.interfaces import Stopped
from grampus.errors import GrampusError, InvalidInput, NoQuorum, NotLeader, Overloaded
from grampus.ledger.commands import Command
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import Refusal

log = logging.getLogger("grampus.master")

#: Time between two read barriers after an unknown outcome, in seconds.
SETTLE_RETRY_S = 0.2


class LeadershipLost(GrampusError):
    """This server does not lead any more, or another leadership has begun."""


async def propose_or_refuse(
    proposer: Proposer, commands: Sequence[Command], retry_s: float
) -> list[object]:
    """Returns an answer or a `Refusal` for each command. If the log accepted none of them, it waits
    `retry_s` seconds first, so that the caller can propose again immediately.

    Raises Stopped when the log has ended."""
    try:
        return await proposer.propose(*commands)
    except (Stopped, InvalidInput):
        raise
    except (Overloaded, NotLeader, NoQuorum) as error:
        await asyncio.sleep(retry_s)
        code = "overloaded" if isinstance(error, Overloaded) else "no-quorum"
        refusal = Refusal(code, str(error))
    except GrampusError as error:
        # OutcomeUnknown, or an invalid answer of another leader. The commands may be committed.
        log.warning(
            "the outcome of %d commands is unknown, a read barrier will show it: %s",
            len(commands),
            error,
        )
        await _settle(proposer)
        refusal = Refusal("unknown-outcome", str(error))
    return [refusal for _ in commands]


async def propose_as_leader(
    proposer: Proposer, commands: Sequence[Command], retry_s: float
) -> list[Refusal]:
    """Proposes commands that carry an epoch, as `propose_or_refuse` does, and returns the refusals.
    Raises LeadershipLost if that epoch is over."""
    return check_epoch(await propose_or_refuse(proposer, commands, retry_s))


def check_epoch(answers: Sequence[object]) -> list[Refusal]:
    """Returns the refusals among `answers`. Raises LeadershipLost if one is about the epoch."""
    refusals = [answer for answer in answers if isinstance(answer, Refusal)]
    if any(refusal.code == "stale-epoch" for refusal in refusals):
        raise LeadershipLost("another leadership has begun")
    return refusals


async def _settle(proposer: Proposer) -> None:
    """Retries the read barrier until it passes. Raises Stopped."""
    while True:
        try:
            await proposer.read_barrier()
            return
        except Stopped:
            raise
        except GrampusError:
            await asyncio.sleep(SETTLE_RETRY_S)
