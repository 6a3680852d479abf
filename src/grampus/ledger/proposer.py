"""Proposes typed commands, and returns their answers after the commit."""

from __future__ import annotations

from grampus.consensus.interfaces import Replica
from grampus.errors import InvalidInput, Problem
from grampus.ledger.access.acting import propose_for_caller
from grampus.ledger.alerts.commands import AfterAlert
from grampus.ledger.commands import encode_command
from grampus.ledger.runs.commands import COMMAND_LIMIT, Command
from grampus.ledger.topics.commands import DeliverEvent
from grampus.ledger.topics.packing import EVENT_COMMAND_LIMIT


class Proposer:
    """Encodes commands for the replica. Everything in this process that changes runs, workflows,
    services, notes, models and secrets proposes through it."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica

    async def propose(self, *commands: Command) -> list[object]:
        """Proposes `commands` and returns the answer of `apply` to each: a value or a `Refusal`.

        Raises InvalidInput when a command is longer than its limit, Overloaded when too many
        proposals are in flight, NotLeader, NoQuorum or Stopped; in these cases nothing happened.
        Raises OutcomeUnknown when the commands may have been applied."""
        encoded = [encode_command(command) for command in commands]
        for command, data in zip(commands, encoded, strict=True):
            if len(data) <= COMMAND_LIMIT:
                continue
            may_be_event = isinstance(command, DeliverEvent | AfterAlert)
            limit = EVENT_COMMAND_LIMIT if may_be_event else COMMAND_LIMIT
            if len(data) > limit:
                kind = type(command).__name__
                raise InvalidInput(
                    [Problem(f"the command {kind} is too large", found=f"{len(data)} bytes",
                             allowed=f"{limit} bytes")]
                )  # fmt: skip
        return await propose_for_caller(self._replica.propose, encoded, commands)

    async def read_barrier(self) -> None:
        """Waits until the ledger of this server contains every change that was answered before the
        call. Raises NoQuorum or Stopped."""
        await self._replica.read_barrier()
