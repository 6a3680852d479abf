"""The attempts of one worker session: those that are live, and the reports of those that are over.

- When an attempt is over, it leaves the table, its slots and all queues in a single step. Either a
  final report is created at the same time, or it is recorded that no report is needed.
- The number of an attempt counts as seen from its launch, or from its report if it never launches.
- Every change that a new process of the worker has to know becomes a journal entry.

`worker`, `reconcile` and `warden_state` decide when attempts start and why they end.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from grampus.domain.cache.entries import CacheUse
from grampus.domain.cluster.lease import MIN_LEASE_MS
from grampus.domain.datasets.versions import Change, PartitionedChange
from grampus.domain.run import AttemptState, Value
from grampus.domain.run_warnings import MISSING_OUTPUT, within_limits
from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.domain.training.outcome import (
    Cause,
    KeptFiles,
    Summary,
    Transfers,
    Usage,
    add_transfers,
)
from grampus.protocol import Report
from grampus.worker.core.attempt import UNLAUNCHED, Attempt, Stage
from grampus.worker.core.booked import cause_of, usage_of
from grampus.worker.core.endpoint_health import HealthReports, HealthState, last_change
from grampus.worker.core.inputs import CacheHit, Prepared
from grampus.worker.core.instructions import Drop, EndAttempt, LaunchAttempt, LogLine, StepOutput
from grampus.worker.core.interval_set import IntervalSet
from grampus.worker.core.journal_state import (
    EndRequested,
    Forgotten,
    HealthChanged,
    JournalState,
)
from grampus.worker.core.reports.outbox import Outbox, StartReports, shorten_error
from grampus.worker.core.slots import Slots
from grampus.worker.core.waiting_attempts import WaitingAttempts
from grampus.worker.process.warden_messages import Ended

_ENDED_BY_WORKER = (AttemptState.LOST, AttemptState.CANCELLED, AttemptState.TIMED_OUT)


class Attempts:
    """Table of live attempts, with the slots, queues and reports that belong to them."""

    def __init__(self, slots: Slots, step: StepOutput) -> None:
        self.slots = slots
        #: Worker session that the numbers belong to; None before the first registration.
        self.session: int | None = None
        #: Attempts that are not over, by number.
        self.live: dict[int, Attempt] = {}
        #: Numbers that must not start (again): all except those of attempts not launched yet.
        self.seen = IntervalSet()
        #: Final reports without an acknowledgement.
        self.outbox = Outbox()
        self.waiting = WaitingAttempts()
        self.start_reports = StartReports()
        self.health_reports = HealthReports()
        self._step = step

    def __iter__(self) -> Iterator[Attempt]:
        """Iterates over a copy, so that attempts may be removed meanwhile."""
        return iter(list(self.live.values()))

    def restore(self, state: JournalState) -> None:
        """Continues with the attempts of an earlier process."""
        self.session = state.session
        self.seen.add_ranges(state.seen.intervals())
        for n, record in state.launched.items():
            reason, health = state.end_reasons.get(n), None
            if record.endpoint is not None:
                last = state.health.get(n, HealthChanged(n, 0, False, "", False))
                health = HealthState(
                    record.endpoint, last.change, last.ready, last.reason, last.has_answered
                )
            self.live[n] = Attempt(
                record, None, Stage.INHERITED, end_reason=reason, has_failed=n in state.failed,
                health=health, has_notice=n in state.noticed,
            )  # fmt: skip
        for report in state.outbox.values():
            self.outbox.add(report, 0)

    def save_to(self, state: JournalState) -> None:
        """Fills an empty `state`, from which `restore` creates an equal table."""
        state.session = self.session
        state.seen.add_ranges(self.seen.intervals())
        for n, attempt in self.live.items():
            if attempt.stage not in UNLAUNCHED:
                state.launched[n] = attempt.record
                if attempt.end_reason is not None:
                    state.end_reasons[n] = attempt.end_reason
                if attempt.has_failed:
                    state.failed.add(n)
                if attempt.has_notice:
                    state.noticed.add(n)
                health = attempt.health
                if health is not None and health.change:
                    state.health[n] = last_change(n, health)
        state.outbox = self.outbox.reports()

    def begin_session(self, session: int) -> None:
        """Removes everything of the previous session. Numbers begin at 1 again."""
        self.discard_all()
        self.seen = IntervalSet()
        self.session = session

    def discard_all(self) -> None:
        """Removes all attempts and reports, because the ledger has ended their session."""
        for attempt in self:
            self.discard(attempt)
        for n in self.outbox.numbers():
            self.remove_report(n)

    def is_current_session(self, session: int, what: str) -> bool:
        """Returns True if `session` is the current one. Otherwise logs that `what` is ignored."""
        if session == self.session:
            return True
        self._step.warn(f"ignoring {what} for session {session}: this is session {self.session}")
        return False

    def results(self) -> list[int]:
        """Returns the numbers of the attempts that have succeeded, and whose reports are not
        acknowledged. That includes those whose result is still being read or uploaded."""
        reports = self.outbox.reports().values()
        return [each.n for each in reports if each.state == AttemptState.SUCCEEDED] + [
            n
            for n, each in self.live.items()
            if each.ended is not None and (each.ended.cause, each.ended.exit) == ("exit", 0)
        ]

    def shortest_lease(self) -> int | None:
        """Returns a time in ms that no lease of a live attempt is below; None if none has one. Only
        the warden knows the lease of an attempt that an earlier process has launched."""
        leases = (MIN_LEASE_MS if a.invocation is None else a.lease for a in self.live.values())
        return min((lease for lease in leases if lease is not None), default=None)

    # Launch and end

    def launch(self, prepared: Prepared) -> None:
        """Launches an attempt if it was being prepared."""
        n = prepared.n
        attempt = self.live.get(n)
        if attempt is not None and attempt.stage is Stage.PREPARING:
            attempt.stage = Stage.LAUNCHED
            if attempt.health is not None:
                attempt.health.record = replace(
                    attempt.health.record, port=prepared.port, folder=prepared.endpoint_folder
                )
                attempt.record = replace(attempt.record, endpoint=attempt.health.record)
            attempt.record = replace(
                attempt.record,
                dependencies=prepared.dependencies,
                folder=prepared.folder,
                image=prepared.image,
                warnings=prepared.warnings,
                transfers=prepared.transfers,
            )
            self.seen.add(n)
            self._step.record(attempt.record)
            if attempt.health is not None and attempt.health.change:
                # The reason of its delay was reported to a server, and does not apply any more.
                attempt.health.set_delay("its process starts")
                self._step.record(last_change(n, attempt.health))
                self.health_reports.add(n, attempt.health, self._step.now)
            self._step.add(LaunchAttempt(n))

    def request_end(
        self,
        attempt: Attempt,
        reason: str,
        *,
        after: int = 0,
        failed: bool = False,
        notice: bool = False,
    ) -> None:
        """Instructs the warden to end the attempt, once, after this many ms. The attempt stays live
        until the warden states that its containment is empty. With `failed` the end is the fault of
        the attempt, which then has FAILED. With `notice` it first gets its notice, which a later
        request without one cuts short."""
        if attempt.end_reason is None or (attempt.has_notice and not notice):
            attempt.end_reason, attempt.has_failed, attempt.has_notice = reason, failed, notice
            self._step.record(EndRequested(attempt.n, reason, failed, notice))
            self._step.add(EndAttempt(attempt.n, after, attempt.notice))

    # Removal

    def on_cache_hit(self, hit: CacheHit) -> None:
        attempt, result = self.live.get(hit.n), hit.result
        if attempt is not None and attempt.stage is Stage.PREPARING:
            self.finish(
                attempt, AttemptState.SUCCEEDED, "", output=result.output, summary=result.summary,
                files=result.files, warnings=result.warnings, cache=hit.use, columns=hit.columns,
            )  # fmt: skip

    def finish(
        self,
        attempt: Attempt,
        state: AttemptState,
        error: str,
        *,
        exception: tuple[str, ...] = (),
        output: Value | None = None,
        partial: Value | None = None,
        summary: Summary | None = None,
        files: KeptFiles | None = None,
        parts: bytes = b"",
        columns: bytes = b"",
        warnings: tuple[str, ...] = (),
        cache: CacheUse | None = None,
        datasets: tuple[Change, ...] = (),
        partitioned: tuple[PartitionedChange, ...] = (),
        ended: Ended | None = None,
        stderr: int = 0,
        transfers: Transfers | None = None,
        read_tick: str = "",
        read_params: bool = False,
        unlisted: int = 0,
    ) -> None:
        """Removes a live attempt and creates its final report. `ended` is the notice of the warden,
        if there is one."""
        # Requested ends and fences are logged when they happen. Attempts that have not started are
        # returned all the time.
        is_logged = attempt.end_reason is not None or (ended and ended.cause == "fenced")
        is_routine = error.startswith("returned") or (ended and ended.cause == "unable")
        if state in _ENDED_BY_WORKER and not (is_logged or is_routine):
            text = f"ended {attempt.name}: {hide_passwords(error)}"
            self._step.add(LogLine("warning" if state is AttemptState.LOST else "info", text))
        self._remove(attempt)
        if ended is not None and ended.took is not None:
            warnings += attempt.record.warnings
            if ended.cause in ("exit", "timeout") and ended.error not in error:
                warnings += (f"{MISSING_OUTPUT}: {ended.error}",)
        self.add_report(
            attempt.n,
            state,
            error,
            exception=exception,
            output=output,
            partial=partial,
            summary=summary,
            files=files,
            parts=parts,
            columns=columns,
            warnings=warnings,
            cache=cache,
            datasets=datasets,
            partitioned=partitioned,
            image=attempt.record.image,
            ended=ended,
            stderr=stderr,
            cause=cause_of(attempt, state, ended),
            usage=usage_of(attempt, ended),
            transfers=add_transfers(attempt.record.transfers, transfers),
            read_tick=read_tick,
            read_params=read_params,
            unlisted=unlisted,
        )

    def add_report(
        self,
        n: int,
        state: AttemptState,
        error: str,
        *,
        exception: tuple[str, ...] = (),
        output: Value | None = None,
        partial: Value | None = None,
        summary: Summary | None = None,
        files: KeptFiles | None = None,
        parts: bytes = b"",
        columns: bytes = b"",
        warnings: tuple[str, ...] = (),
        cache: CacheUse | None = None,
        datasets: tuple[Change, ...] = (),
        partitioned: tuple[PartitionedChange, ...] = (),
        image: str = "",
        ended: Ended | None = None,
        stderr: int = 0,
        cause: Cause = "",
        usage: Usage | None = None,
        transfers: Transfers | None = None,
        read_tick: str = "",
        read_params: bool = False,
        unlisted: int = 0,
    ) -> None:
        """Creates the final report of number `n`, which is not live (any more). `stderr` is the
        size of the log of an attempt that was not launched.

        Libraries write URLs into their errors, so passwords of URLs are hidden."""
        assert self.session is not None
        at = self._step.now if ended is None else ended.at
        report = Report(
            self.session,
            n,
            state,
            at,
            error=error and shorten_error(hide_passwords(error)),
            exception=exception,
            output=output,
            partial=partial,
            summary=summary,
            files=files,
            parts=parts,
            columns=columns,
            warnings=within_limits(map(hide_passwords, warnings)) if warnings else (),
            image=image,
            cache=cache,
            datasets=datasets,
            partitioned=partitioned,
            stderr=stderr,
            cause=cause,
            usage=usage,
            transfers=transfers,
            read_tick=read_tick,
            read_params=read_params,
            unlisted=unlisted,
        )
        if ended is not None:
            report = replace(
                report, exit=ended.exit, stdout=ended.stdout, stderr=ended.stderr,
                ticks=ended.ticks, took=ended.took, startup=ended.startup, process=ended.process,
                cold_reason=ended.cold_reason and hide_passwords(ended.cold_reason),
            )  # fmt: skip
        if transfers is not None and report.took is not None:
            later = transfers.upload_time  # An attempt lasts until its output is stored.
            ticks = report.ticks and report.ticks + later
            report = replace(report, at=at + later, ticks=ticks, took=report.took + later)
        self.seen.add(n)
        self._step.record(report)
        self.outbox.add(report, self._step.now)

    def finish_unlaunched(self, state: AttemptState, error: str) -> None:
        """Finishes all attempts that were not given to the warden."""
        for attempt in self:
            if attempt.stage in UNLAUNCHED:
                self.finish(attempt, state, error)

    def discard(self, attempt: Attempt) -> None:
        """Removes a live attempt without a report, because the ledger has ended it already."""
        if attempt.end_reason is None:
            self._step.add(LogLine("info", f"dropped {attempt.name}: the ledger has ended it"))
        if attempt.stage not in UNLAUNCHED:
            self._step.record(Forgotten([attempt.n]))
        self._remove(attempt)

    def remove_report(self, n: int) -> bool:
        """Removes the final report of `n`. Returns False if there is none."""
        if not self.outbox.remove(n):
            return False
        self._step.record(Forgotten([n]))
        return True

    def _remove(self, attempt: Attempt) -> None:
        del self.live[attempt.n]
        self.waiting.discard(attempt.n)
        self.slots.release(attempt.n)
        self.start_reports.discard(attempt.n)
        if attempt.health is not None:
            self.health_reports.discard(attempt.n)
        if attempt.ended is not None:
            self._step.release_end(attempt.n)
        self._step.add(Drop(attempt.n))
