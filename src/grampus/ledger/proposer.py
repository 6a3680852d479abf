"""Proposes typed commands, and returns their answers after the commit."""

from __future__ import annotations

import msgspec

from grampus.consensus.interfaces import Replica
from grampus.errors import InvalidInput, Problem
from grampus.ledger.access.acting import propose_for_caller
from grampus.ledger.access.commands import AccessCommand
from grampus.ledger.access.logins import LoginCommand
from grampus.ledger.airflow.commands import AirflowCommand
from grampus.ledger.alerts.commands import AfterAlert, AlertCommand
from grampus.ledger.approvals.commands import AnswerTask
from grampus.ledger.assets.commands import AssetCommand
from grampus.ledger.backfills.commands import BackfillCommand
from grampus.ledger.backfills.repair_commands import RepairCommand
from grampus.ledger.bookings.commands import BookingCommand
from grampus.ledger.bucket.commands import BucketCommand
from grampus.ledger.calls.commands import AddCalls, EndTimers, ParkDriver
from grampus.ledger.datasets.commands import DatasetCommand
from grampus.ledger.dates.commands import AcceptTicks
from grampus.ledger.deadlines.commands import DeadlineCommand
from grampus.ledger.dependents.commands import RepairOutdated, WithDependents
from grampus.ledger.deployments.commands import DeploymentCommand
from grampus.ledger.elastic.commands import ElasticCommand
from grampus.ledger.experiments.commands import ExperimentCommand
from grampus.ledger.expiry.commands import ExpiryCommand
from grampus.ledger.following.commands import FireFollower
from grampus.ledger.health.commands import RecordConditions
from grampus.ledger.heartbeat_calls.commands import ReportHeartbeat
from grampus.ledger.holdouts.commands import RecordScore
from grampus.ledger.homes.commands import PlaceHome
from grampus.ledger.isolation.commands import SetIsolation
from grampus.ledger.lineage.commands import LineageCommand
from grampus.ledger.links.commands import LinkCommand
from grampus.ledger.models.commands import ModelCommand
from grampus.ledger.notes.commands import NoteCommand
from grampus.ledger.outputs.commands import OutputCommand
from grampus.ledger.packages.commands import PackageCommand
from grampus.ledger.pauses.commands import PauseCommand
from grampus.ledger.pools.commands import PoolCommand
from grampus.ledger.publishing.commands import PublishingCommand
from grampus.ledger.quotas.commands import QuotaCommand
from grampus.ledger.reservations.commands import ReservationCommand
from grampus.ledger.restores.commands import RestoreCommand
from grampus.ledger.run_warnings.commands import (
    AnnotateAttempt,
    RecordProcess,
    RecordTransfers,
    WarnRun,
)
from grampus.ledger.runs.commands import COMMAND_LIMIT, Command
from grampus.ledger.services.commands import ServiceCommand
from grampus.ledger.topics.commands import DeliverEvent, TopicCommand
from grampus.ledger.topics.packing import EVENT_COMMAND_LIMIT
from grampus.ledger.vault.commands import VaultCommand
from grampus.ledger.windows.commands import WindowCommand

#: The commands of runs, workflows, services, notes, models, pools, secrets, alerts and topics.
AnyCommand = (
    Command
    | AccessCommand
    | AddCalls
    | ParkDriver
    | EndTimers
    | AirflowCommand
    | AlertCommand
    | AssetCommand
    | AnnotateAttempt
    | RecordProcess
    | RecordTransfers
    | WarnRun
    | OutputCommand
    | AnswerTask
    | BackfillCommand
    | WithDependents
    | BookingCommand
    | BucketCommand
    | DatasetCommand
    | DeadlineCommand
    | DeploymentCommand
    | ExperimentCommand
    | ExpiryCommand
    | ElasticCommand
    | FireFollower
    | RecordScore
    | LineageCommand
    | LinkCommand
    | AcceptTicks
    | RepairOutdated
    | RepairCommand
    | LoginCommand
    | ModelCommand
    | NoteCommand
    | PackageCommand
    | PauseCommand
    | PlaceHome
    | PoolCommand
    | QuotaCommand
    | SetIsolation
    | PublishingCommand
    | ReportHeartbeat
    | RecordConditions
    | ReservationCommand
    | RestoreCommand
    | ServiceCommand
    | TopicCommand
    | VaultCommand
    | WindowCommand
)
_ENCODER = msgspec.msgpack.Encoder()


class Proposer:
    """Encodes commands for the replica. Everything in this process that changes runs, workflows,
    services, notes, models and secrets proposes through it."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica

    async def propose(self, *commands: AnyCommand) -> list[object]:
        """Proposes `commands` and returns the answer of `apply` to each: a value or a `Refusal`.

        Raises InvalidInput when a command is longer than its limit, Overloaded when too many
        proposals are in flight, NotLeader, NoQuorum or Stopped; in these cases nothing happened.
        Raises OutcomeUnknown when the commands may have been applied."""
        encoded = [_ENCODER.encode(command) for command in commands]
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
