"""Executes the instructions of the worker core, and decides nothing itself.

It passes each instruction to the part of the worker that it concerns. `driver` calls it for each
instruction in order, and passes the inputs that result from it to the core.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from msgspec.structs import replace

from grampus.clock import Clock
from grampus.protocol import Health, Invocation, Message, Reports, Synced
from grampus.system.deadline_timer import DeadlineTimer
from grampus.worker.core.instructions import (
    CheckEndpoint,
    Drop,
    EndAttempt,
    Instruction,
    LaunchAttempt,
    LogLine,
    Prepare,
    ReadResult,
    RecallAttempt,
    ReleaseEnds,
    ReplaceWarden,
    Send,
    SetTimer,
    WriteJournal,
)
from grampus.worker.core.worker import WorkerCore
from grampus.worker.endpoints.health_checks import HealthChecks
from grampus.worker.endpoints.relay import RelaySupply
from grampus.worker.journal import Journal
from grampus.worker.process.warden_messages import End, EndsRecorded, Recall
from grampus.worker.staging.staged_attempts import StagedAttempts
from grampus.worker.warden_supervisor import WardenSupervisor

log = logging.getLogger("grampus.worker")


class InstructionExecutor:
    """The executor of one worker. It also keeps the timer of the core."""

    def __init__(
        self,
        journal: Journal,
        staged: StagedAttempts,
        supervisor: WardenSupervisor,
        health_checks: HealthChecks,
        relay: RelaySupply,
        clock: Clock,
        send: Callable[[Message], None],
        reregister: Callable[[str], None],
        on_timer: Callable[[], None],
    ) -> None:
        """`send` sends a message to the server. `reregister` registers the worker again, for the
        given reason. `on_timer` is called when the time of the last `SetTimer` has come."""
        self._journal = journal
        self._staged = staged
        self._supervisor = supervisor
        self._health_checks = health_checks
        self._relay = relay
        self._clock = clock
        self._send = send
        self._reregister = reregister
        self._timer = DeadlineTimer(on_timer)
        self._unprepared: dict[int, Invocation] = {}

    def execute(self, instruction: Instruction, core: WorkerCore) -> None:
        """Executes an instruction of `core`. Raises StorageFailed if the journal cannot be
        written."""
        match instruction:
            case WriteJournal(entries):
                self._journal.write(entries)
                if self._journal.needs_rewrite:
                    self._journal.rewrite(core.journal_state())
            case SetTimer(after):
                self._timer.set(None if after is None else after / 1000)
            case Prepare(n, invocation):
                self._unprepared[n] = invocation
            case LaunchAttempt(n):
                request = self._staged.launch(n)
                if request is not None:
                    self._supervisor.send(request, at_once=len(core.attempts.live) == 1)
            case Send(message):
                if isinstance(message, Health) and self._relay.is_missing:
                    return  # All changes are sent again when it has an address.
                self._send(self._complete(message))
            case Drop(n):
                self._unprepared.pop(n, None)
                self._staged.drop(n)
                self._health_checks.cancel(n)
                self._relay.remove(n)
            case ReleaseEnds(numbers):
                self._supervisor.send(EndsRecorded(list(numbers)), at_once=not core.attempts.live)
            case ReadResult(n, ended):
                self._staged.read(n, ended)
            case EndAttempt(n, after, notice):
                if attempt := core.attempts.live.get(n):
                    log.info("ending %s: %s", attempt.name, attempt.end_reason)
                self._end_attempt(End(n, notice), after)
            case CheckEndpoint(n, endpoint, after):
                self._health_checks.schedule(n, endpoint, after)
                self._relay.add(n, endpoint)
            case RecallAttempt(n):
                self._supervisor.send(Recall(n))
            case ReplaceWarden():
                self._supervisor.shut_down_warden()
                self._reregister("the warden is replaced")
            case LogLine(level, text):
                log.log(logging.WARNING if level == "warning" else logging.INFO, "%s", text)

    def prepare_attempts(self, core: WorkerCore) -> None:
        """Executes the `Prepare` instructions so far. Call it when the core has no input left: by
        then, the attempts that have just ended have given back their folders."""
        unprepared, self._unprepared = self._unprepared, {}
        for n, invocation in unprepared.items():
            self._staged.prepare(core.attempts.live[n].record, invocation)

    def _end_attempt(self, request: End, after: int) -> None:
        """Sends the request after this many ms. If this process dies before, the next one sends it.
        The next warden never gets it, because it may have another attempt with this number."""
        warden = self._supervisor.warden
        if warden is None:
            return
        if after:
            loop = asyncio.get_running_loop()
            loop.call_later(after / 1000, warden.send, request)
        else:
            warden.send(request)

    def _complete(self, message: Reports | Synced | Health) -> Reports | Synced | Health:
        """Returns the message with the fields that the core does not know: the time, or the address
        of the relay."""
        if isinstance(message, Health):
            return replace(message, relay=self._relay.address)
        if isinstance(message, Synced):
            return message
        return replace(message, at=self._clock.now(), ticks=self._clock.ticks())

    def close(self) -> None:
        """Cancels the timer."""
        self._timer.close()
