"""Converts the notices of the warden to inputs of the core.

Before the core gets them, the logs, the health and the staged attempts are updated by the same
notices.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from msgspec.structs import replace

from grampus.worker.core.inputs import (
    WardenEnded,
    WardenReady,
    WardenStarted,
    WardenStuck,
    WorkerInput,
)
from grampus.worker.endpoints.health_checks import HealthChecks
from grampus.worker.health import WorkerHealth
from grampus.worker.output.logs import AttemptLogs
from grampus.worker.process.warden_messages import (
    Ended,
    KeptSecrets,
    ProcessExit,
    Ready,
    Started,
    Stuck,
    Trouble,
    WardenNotice,
)
from grampus.worker.staging.staged_attempts import StagedAttempts


class NoticeReader:
    def __init__(
        self,
        staged: StagedAttempts,
        logs: AttemptLogs,
        health: WorkerHealth,
        health_checks: HealthChecks,
        on_output_ended: Callable[[str, Ended, int], None],
        on_exit: Callable[[ProcessExit], None] = lambda notice: None,
    ) -> None:
        """`on_output_ended` gets the stem of each ended attempt, its notice, and the size of its
        metrics."""
        self._on_output_ended = on_output_ended
        self._on_exit = on_exit
        self._staged = staged
        self._logs = logs
        self._health = health
        self._health_checks = health_checks

    def to_inputs(self, batch: Iterable[WardenNotice]) -> list[WorkerInput]:
        return [item for notice in batch if (item := self._to_input(notice)) is not None]

    def _to_input(self, notice: WardenNotice) -> WorkerInput | None:
        """Returns None for notices that do not concern the core."""
        match notice:
            case Ended():
                staged, has_left_more = self._staged.get(notice.n), False
                if staged is not None:
                    staged.slot = None
                    staged.is_clean = notice.is_all_clean
                    if staged.masks is not None and notice.error:
                        notice = replace(notice, error=staged.masks.mask_text(notice.error))
                    if notice.cause == "spawn":
                        notice = replace(notice, error=self._staged.explain(staged, notice.error))
                    notice = self._staged.with_process_use(staged, notice)
                    self._logs.on_ended(staged.stem, notice)
                    if metrics := self._staged.collect_metrics(staged):
                        self._logs.remember_length(staged.stem, "metrics", metrics)
                    has_left_more = self._staged.has_left_more(staged, notice)
                    self._on_output_ended(staged.stem, notice, metrics)
                    if staged.repeats:
                        self._logs.remove_old_attempts(staged.stem)
                self._health.on_ended(notice.n)
                if notice.took is not None:
                    self._health.warden_deaths.on_attempt_ended()
                return WardenEnded(notice, has_left_more)
            case Started(n, slot, at, ticks, shim):
                self._on_running(n, slot, shim)
                return WardenStarted(n, at, ticks)
            case Stuck(n, pids):
                self._health.on_stuck(n)
                return WardenStuck(n, tuple(pids))
            case ProcessExit():
                self._on_exit(notice)
                return None
            case Trouble(why):
                self._health.warden_trouble = why
                return None
            case KeptSecrets(n, values):
                self._staged.set_secrets(n, values)
                return None
            case Ready():
                self._health.on_warden_ready()
                self._staged.on_warden_ready()
                for known in notice.running:
                    self._on_running(known.n, known.slot, known.shim)
                return WardenReady(notice.instance, tuple(notice.running))

    def _on_running(self, n: int, slot: int | None, shim: int) -> None:
        """Records that an attempt runs in this slot, below the process `shim`."""
        self._staged.set_slot(n, slot, shim)
        staged = self._staged.get(n)
        if staged is not None and staged.port:
            self._health_checks.on_started(n, shim)
