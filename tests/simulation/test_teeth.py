"""Deliberate bugs in a node, each a line or two of the product. Some seed must detect each."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from grampus.domain.run import FINAL_ATTEMPT, AttemptState, RunState
from grampus.errors import GrampusError
from grampus.ledger.runs.apply import attempts, control, runs, worker_sessions
from grampus.ledger.runs.apply.reruns import planning
from grampus.ledger.runs.apply.workflows import schedules, workflows
from grampus.protocol import Ack
from grampus.scheduler import driver
from grampus.scheduler.core.clock_check import FIRING_DOUBT_MS, ClockCheck
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.starts.schedule_driver import ScheduleDriver
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.workers.connections import WorkerConnections
from grampus.scheduler.workers.reports import ReportWriter
from grampus.worker.core.attempt import WITH_WARDEN
from grampus.worker.core.interval_set import IntervalSet
from grampus.worker.core.journal_state import JournalState
from grampus.worker.core.reconcile import Reconciler
from grampus.worker.core.reports.outbox import Outbox
from grampus.worker.core.warden_state import WardenState
from grampus.worker.journal import Journal
from tests.simulation import node_scenarios as scenarios
from tests.simulation.teeth import Patch, Teeth
from tests.support.simulators.node.simulation import run_seed

pytestmark = pytest.mark.teeth

TEETH = Teeth(run_seed, seeds=80)
bug = TEETH.bug


# -- master -------------------------------------------------------------------------------------


@bug(1)
def acknowledges_before_the_commit(patch: Patch) -> None:
    put = ReportWriter.add

    def early(self: ReportWriter, connection: Any, reports: list[Any]) -> None:
        for report in reports:
            if report.state in FINAL_ATTEMPT:
                connection.send(Ack(report.session, [report.n], []))
        put(self, connection, reports)

    patch.setattr(ReportWriter, "add", early)


@bug(scenarios.OverloadedLog)
def takes_no_answer_for_a_yes(patch: Patch) -> None:
    async def ask(proposer: Any, commands: Any, pause: float) -> list[Any]:
        try:
            return list(await proposer.propose(*commands))
        except GrampusError:
            return [None for _ in commands]

    patch.setattr(driver, "propose_or_refuse", ask)


@bug(scenarios.SecondLeadership)
def keeps_the_workers_of_an_office_that_is_over(patch: Patch) -> None:
    patch.setattr(WorkerConnections, "disconnect_all", lambda self, reason: None)


@bug(scenarios.LostMessages)
def never_syncs(patch: Patch) -> None:
    patch.setattr(Scheduler, "_send_sync", lambda self, session: None)


@bug(1)
def does_not_assign_again_what_is_missing(patch: Patch) -> None:
    patch.setattr(Scheduler, "_on_worker_synced", lambda self, event: None)


@bug(scenarios.OverloadedLog)
def forgets_a_run_whose_start_was_refused(patch: Patch) -> None:
    def declined(self: Scheduler, event: Any) -> None:
        for index, attempt in event.command.tasks:
            self._release_slots(event.command.run, index, attempt)

    patch.setattr(Scheduler, "_on_command_refused", declined)


@bug(9)
def loads_no_live_attempts_at_taking_office(patch: Patch) -> None:
    load = Scheduler._load_state
    patch.setattr(
        Scheduler,
        "_load_state",
        lambda self, now, loaded: load(self, now, _replace(loaded, live=())),
    )


@bug(1)
def loads_nothing_that_is_ready_at_taking_office(patch: Patch) -> None:
    load = Scheduler._load_state
    patch.setattr(
        Scheduler,
        "_load_state",
        lambda self, now, loaded: load(self, now, _replace(loaded, ready=())),
    )


# -- time ---------------------------------------------------------------------------------------


@bug(scenarios.RebootIntoNextWeek)
def fires_by_a_clock_in_doubt(patch: Patch) -> None:
    believes = TrustedClock.is_trusted
    patch.setattr(
        TrustedClock, "is_trusted",
        lambda self, doubt=FIRING_DOUBT_MS: believes(self, doubt) or doubt == FIRING_DOUBT_MS,
    )  # fmt: skip


@bug(60)
def deletes_by_a_clock_in_doubt(patch: Patch) -> None:
    believes = TrustedClock.is_trusted
    patch.setattr(
        TrustedClock, "is_trusted",
        lambda self, doubt=FIRING_DOUBT_MS: believes(self, doubt) or doubt != FIRING_DOUBT_MS,
    )  # fmt: skip


@bug(scenarios.RebootIntoNextWeek)
def believes_any_clock_at_the_start(patch: Patch) -> None:
    patch.setattr(ClockCheck, "compare_with_ledger", lambda self, newest: None)


@bug(scenarios.RestartIntoNextHour)
def forgets_the_time_with_its_process(patch: Patch) -> None:
    patch.setattr(TrustedClock, "_save", lambda self: None)


@bug(1)
def fires_whatever_is_asked_for(patch: Patch) -> None:
    """Without compare-and-set; and what is proposed may be proposed again, as by two masters."""
    patch.setattr(schedules, "_not_next", lambda *args: "")
    patch.setattr(schedules, "_is_done", lambda *args: False)
    _twice(patch)


@bug(scenarios.NewVersionAfterClockWentBack)
def plans_behind_what_is_told(patch: Patch) -> None:
    renew = schedules.renew_schedules

    def careless(change: Any, at: int, workflow: Any, version: int) -> None:
        renew(change, at, workflow, version)
        change.db.execute(
            "UPDATE schedule SET since = min(since, ?) WHERE workflow = ?", (at, workflow.name)
        )

    patch.setattr(workflows, "renew_schedules", careless)


@bug(1)
def leaves_missed_ticks_without_a_word(patch: Patch) -> None:
    patch.setattr(schedules, "_record", lambda *args: None)


# -- ledger -------------------------------------------------------------------------------------


@bug(scenarios.PausedRun)
def pauses_in_name_only(patch: Patch) -> None:
    set_state = control.set_run_state

    def keep_running(change: Any, row: Any, state: RunState, **fields: Any) -> Any:
        return row if state == RunState.PAUSED else set_state(change, row, state, **fields)

    patch.setattr(control, "set_run_state", keep_running)


@bug(1)
def accepts_a_repeated_final_report_again(patch: Patch) -> None:
    ranks = {state: -1 for state in AttemptState}

    class Ranks:
        def __getitem__(self, state: AttemptState) -> int:
            ranks[state] += 1
            return ranks[state]

    patch.setattr(attempts, "ATTEMPT_RANK", Ranks())


@bug(1)
def lets_the_attempts_of_an_ended_session_live(patch: Patch) -> None:
    patch.setattr(worker_sessions, "report_attempt", lambda change, report: "done")


@bug(12)
def gives_a_new_warden_the_session_of_the_old_one(patch: Patch) -> None:
    original = worker_sessions.open_session

    def same(change: Any, command: Any) -> Any:
        old = change.db.one(
            "SELECT id FROM session WHERE name = ? AND ended IS NULL", (command.name,)
        )
        return original(change, command) if old is None else old[0]

    patch.setattr(worker_sessions, "open_session", same)


@bug(2)
def throws_dice_in_apply(patch: Patch) -> None:
    delay = attempts.retry_delay
    dice = random.Random(1)
    patch.setattr(attempts, "retry_delay", lambda *args: delay(*args) + dice.randrange(100))


@bug(4)
def cancels_only_what_runs(patch: Patch) -> None:
    """A cancel is answered, and what had not started goes on."""
    patch.setattr(runs, "cancel_run", lambda change, command: RunState.CANCELLING)


@bug(scenarios.RetryAfterCancel)
def runs_a_cancelled_run_again(patch: Patch) -> None:
    patch.setattr(control, "_may_run_again", lambda *args: None)
    # The planner checks again.
    patch.setattr(planning, "RunState", Mock(wraps=RunState, CANCELLED=None))


@bug(1)
def frees_the_slots_of_nobody(patch: Patch) -> None:
    finish = attempts._finish

    def twice(change: Any, command: Any, *rest: Any) -> None:
        finish(change, command, *rest)
        change.db.execute("UPDATE session SET busy = busy - 1 WHERE id = ?", (command.session,))

    patch.setattr(attempts, "_finish", twice)


# -- worker -------------------------------------------------------------------------------------


@bug(1)
def forgets_the_numbers_that_it_has_seen(patch: Patch) -> None:
    patch.setattr(IntervalSet, "__contains__", lambda self, n: False)


@bug(6)
def does_not_mark_a_number_killed_before_it_came(patch: Patch) -> None:
    kill = Reconciler._kill

    def careless(self: Reconciler, n: int, reason: str, notice: bool) -> None:
        if n in self._attempts.live:
            kill(self, n, reason, notice)

    patch.setattr(Reconciler, "_kill", careless)


@bug(scenarios.EndlessAttemptDeclaredLost)
def ignores_next_n_of_a_sync(patch: Patch) -> None:
    patch.setattr(Reconciler, "_close", lambda self, next_n, live: None)


@bug(4)
def says_it_is_over_when_it_is_told_to_end_it(patch: Patch) -> None:
    kill = Reconciler._kill

    def hasty(self: Reconciler, n: int, reason: str, notice: bool) -> None:
        attempt = self._attempts.live.get(n)
        kill(self, n, reason, notice)
        if attempt is not None and n in self._attempts.live and attempt.stage in WITH_WARDEN:
            self._attempts.finish(attempt, AttemptState.CANCELLED, reason)

    patch.setattr(Reconciler, "_kill", hasty)


@bug(12)
def says_lost_before_the_processes_are_gone(patch: Patch) -> None:
    lost = WardenState.on_lost

    def hasty(self: WardenState) -> None:
        lost(self)
        for attempt in self._attempts:
            self._attempts.finish(attempt, AttemptState.LOST, "the warden died")

    patch.setattr(WardenState, "on_lost", hasty)


@bug(1)
def forgets_a_report_once_it_is_sent(patch: Patch) -> None:
    take = Outbox.collect_due

    def once(self: Outbox, now: int) -> list[Any]:
        due = take(self, now)
        for report in due:
            self.remove(report.n)
        return due

    patch.setattr(Outbox, "collect_due", once)


@bug(1)
def repeats_no_report(patch: Patch) -> None:
    patch.setattr(Outbox, "make_all_due", lambda self, now: None)
    patch.setattr(Outbox, "next_due", lambda self, now: now + 10**9)
    take = Outbox.collect_due

    def once(self: Outbox, now: int) -> list[Any]:
        due = take(self, now)
        for n in self._repetitions._due:
            self._repetitions._due[n] = 2**60
        return due

    patch.setattr(Outbox, "collect_due", once)


@bug(24)
def loses_its_reports_with_its_process(patch: Patch) -> None:
    _journal(patch, lambda memory: memory.outbox.clear())


@bug(3)
def loses_its_attempts_with_its_process(patch: Patch) -> None:
    _journal(patch, lambda memory: memory.launched.clear())


@bug(3)
def loses_the_numbers_seen_with_its_process(patch: Patch) -> None:
    def forget(memory: JournalState) -> None:
        memory.seen = IntervalSet()

    _journal(patch, forget)


@bug(9)
def launches_before_it_is_written_down(patch: Patch) -> None:
    patch.setattr(Journal, "write", lambda self, entries: None)


# -- how it is tested ---------------------------------------------------------------------------


def _journal(patch: Patch, lose: Callable[[JournalState], None]) -> None:
    opened = Journal.open

    def forgetful(path: Any) -> Journal:
        journal = opened(path)
        lose(journal.state)
        return journal

    patch.setattr(Journal, "open", staticmethod(forgetful))


def _twice(patch: Patch) -> None:
    """The driver of schedules proposes everything twice."""
    carry_out = ScheduleDriver._execute

    async def again(self: ScheduleDriver, turn: Any) -> None:
        doubled = [command for command in turn.commands for _ in range(2)]
        await carry_out(self, _replace(turn, commands=tuple(doubled)))

    patch.setattr(ScheduleDriver, "_execute", again)


def _replace(loaded: Any, **fields: Any) -> Any:
    return type(loaded)(**{n: getattr(loaded, n) for n in loaded.__struct_fields__} | fields)


@pytest.mark.parametrize("name", TEETH.names())
def test_some_seed_catches(name: str, monkeypatch: Patch) -> None:
    TEETH.bite(name, monkeypatch)
