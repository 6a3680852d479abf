"""Applies the decisions of the ledger to the attempts of this worker.

The ledger takes precedence. An attempt that is not live in the ledger is ended here. An attempt
that is live there but unknown here is reported back. If a `Kill` arrives before the `Assign` of the
same number, the number counts as seen and never starts. Messages for another worker session are
ignored.
"""

from __future__ import annotations

from grampus.domain.cluster.lease import fence_of
from grampus.domain.run import AttemptState
from grampus.protocol import Synced
from grampus.worker.core.attempt import UNLAUNCHED, WITH_WARDEN, Stage
from grampus.worker.core.attempts import Attempts
from grampus.worker.core.inputs import AckReceived, KillReceived, SyncReceived, UploadFailed
from grampus.worker.core.instructions import StepOutput
from grampus.worker.core.journal_state import NumbersClosed

#: An endpoint that answers gets TERM this many ms after its Kill: its key is gone then, but
#: requests may still be on their way.
LAST_REQUESTS_MS = 1_000
#: A cancelled attempt gives up its output if the upload has failed for this long.
CANCELLED_UPLOAD_MS = 30_000


class Reconciler:
    """Handles `Kill`, `Sync` and `Ack`, and gaps in the confirmation of the worker."""

    def __init__(self, attempts: Attempts, step: StepOutput) -> None:
        self._attempts = attempts
        self._step = step
        #: Revision of the newest Sync of this session.
        self._revision = -1
        #: The answer to the newest Sync, until it is sent.
        self._synced: Synced | None = None

    def begin_session(self) -> None:
        """Accepts a Sync of any revision again: none of the new session has arrived."""
        self._revision = -1

    def drop_answer(self) -> None:
        """Drops the answer to a Sync, because the connection of the Sync is closed."""
        self._synced = None

    def pop_answer(self) -> Synced | None:
        """Returns the answer to the newest Sync, once."""
        synced, self._synced = self._synced, None
        return synced

    def on_kill(self, kill: KillReceived) -> None:
        if self._attempts.is_current_session(kill.session, f"Kill {kill.n}"):
            self._kill(kill.n, kill.reason, kill.notice)

    def _kill(self, n: int, reason: str, notice: bool) -> None:
        attempt = self._attempts.live.get(n)
        if attempt is not None and not notice:
            attempt.kill_reason = attempt.kill_reason or reason
        if attempt is not None and attempt.stage in WITH_WARDEN:
            is_used = attempt.health is not None and attempt.health.ready
            after = LAST_REQUESTS_MS if is_used else 0
            self._attempts.request_end(attempt, reason, after=after, notice=notice)
        elif attempt is not None and attempt.stage is not Stage.READING:
            attempt.end_reason = reason if attempt.record.booked else None  # For its cause.
            self._attempts.finish(attempt, AttemptState.CANCELLED, reason)
        elif n not in self._attempts.seen:
            # The report marks the number as seen: its Assign may still arrive.
            self._attempts.add_report(n, AttemptState.CANCELLED, reason)

    def on_upload_failed(self, failure: UploadFailed) -> None:
        """Keeps full disks or a lost bucket from holding up a cancel. Other attempts wait."""
        attempt = self._attempts.live.get(failure.n)
        if attempt is None or attempt.stage is not Stage.READING or attempt.kill_reason is None:
            return
        if failure.failing_ms >= CANCELLED_UPLOAD_MS:
            attempt.end_reason = attempt.kill_reason  # For its cause.
            self._attempts.finish(
                attempt,
                AttemptState.CANCELLED,
                attempt.kill_reason,
                warnings=(f"its output was dropped, because the upload failed: {failure.error}",),
                ended=attempt.ended,
            )

    def on_sync(self, sync: SyncReceived) -> None:
        if not self._attempts.is_current_session(sync.session, f"Sync {sync.revision}"):
            return
        if sync.revision < self._revision:
            self._step.warn(
                f"ignoring Sync {sync.revision}, which arrived after Sync {self._revision}"
            )
            return
        self._revision = sync.revision
        live = set(sync.live)
        self._close(sync.next_n, live)
        for n in sync.stop:
            self._kill(n, "preempted" if n in sync.notice else "cancelled", n in sync.notice)
        here, seen = self._attempts.live, self._attempts.seen
        for n in sorted(live):
            if n in seen and n not in here and n not in self._attempts.outbox:
                # Its report was acknowledged, but the ledger does not have it.
                self._attempts.add_report(
                    n, AttemptState.LOST, "the worker does not know this attempt"
                )
        running = [n for n in sorted(live) if n in here]
        missing = [n for n in sorted(live) if n not in seen and n not in here]
        self._synced = Synced(sync.session, sync.revision, running, missing)

    def _close(self, next_n: int, live: set[int]) -> None:
        """Ends everything below `next_n` that is not in `live`: the ledger has ended it. A
        success is still reported, because it counts if its task has not started again."""
        kept = live.union(self._attempts.results())
        if self._attempts.seen.close_below(next_n, live):
            self._step.record(NumbersClosed(next_n, sorted(n for n in live if n < next_n)))
        for attempt in self._attempts:
            if attempt.n >= next_n or attempt.n in kept:
                continue
            if attempt.stage in WITH_WARDEN:
                attempt.ended_by_ledger = True
                self._attempts.request_end(attempt, "the ledger has ended it")
            else:
                self._attempts.discard(attempt)
        for n in self._attempts.outbox.numbers():
            if n < next_n and n not in kept:
                self._attempts.remove_report(n)

    def on_ack(self, ack: AckReceived) -> None:
        if ack.session != self._attempts.session:
            return
        for n in ack.done:
            self._attempts.remove_report(n)
        for n in ack.stale:
            attempt = self._attempts.live.get(n)
            if self._attempts.remove_report(n) or attempt is None:
                continue
            if attempt.stage in WITH_WARDEN:
                attempt.ended_by_ledger = True
                self._attempts.request_end(attempt, "the ledger has ended it")

    def on_confirmation_gap(self, ms: int) -> None:
        """Cancels attempts that were not launched and whose lease may have expired, because they
        may already run on another worker. `ms` is how long no server had confirmed this worker.
        The warden applies the same rule to launched attempts."""
        for attempt in self._attempts:
            lease = attempt.lease
            if attempt.stage in UNLAUNCHED and lease is not None and ms >= fence_of(lease).term:
                error = f"fenced: no server confirmed this worker for {ms // 1000} s"
                self._attempts.finish(attempt, AttemptState.CANCELLED, error)
