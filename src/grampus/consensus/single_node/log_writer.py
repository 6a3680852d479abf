"""Writes the log of a `SingleNodeReplica` and applies it, on a thread or on the event loop.

The thread takes all waiting proposals as one batch, which causes one log entry, one sync, one
`apply`, and one callback on the event loop. So load makes batches larger instead of queues longer.

Light batches (see `IsLight`) are applied on the event loop. Each SQL statement releases the
interpreter's lock, and a thread would have to compete with a busy event loop for it dozens of times
per batch. The thread writes the next batch to the log meanwhile. All other batches, and every
checkpoint, wait until the event loop has applied the batches that it was sent, and run on the
thread. So does the first batch after a checkpoint, because SQLite restarts its WAL then, which
includes a sync. Only one thread at a time uses the state machine.

If the disk is fast (see `inline_sync`) and there is little load, light batches are also written and
synced on the event loop, which is faster than passing them to the thread. The event loop does this
only if it gets `_log_lock` without waiting, and if the thread has finished everything that was sent
to it, so that the order is kept."""

from __future__ import annotations

import asyncio
import logging
import queue
import threading
import time
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Protocol

import msgspec

from grampus.consensus.checkpoint import BACKGROUND_FRACTION, BackgroundCheckpoint
from grampus.consensus.inline_sync import InlineSync
from grampus.consensus.interfaces import StateMachine
from grampus.consensus.log_limits import IsLight, LogLimits
from grampus.consensus.proposal import ProposalPart
from grampus.consensus.slow_disk import SAMPLE_INTERVAL_S, SlowDiskDetector
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import Entry, HardState

log = logging.getLogger("grampus.consensus.writer")

_ENCODER = msgspec.msgpack.Encoder()
_DECODER = msgspec.msgpack.Decoder(list[bytes])

#: Seconds for `sys.setswitchinterval`, set for the whole process by each program that runs a
#: replica. The thread releases the interpreter's lock at every SQL statement. With the default of 5
#: ms it would wait that long for the event loop each time.
SWITCH_INTERVAL_S = 0.0005
#: Seconds between checks whether an event loop that the thread waits for still exists.
LOOP_CHECK_INTERVAL_S = 1.0
#: Limits for a batch that is written and synced on the event loop: bytes and commands.
MAX_INLINE_BYTES, MAX_INLINE_COMMANDS = 64 * 1024, 4
#: Average number of commands per entry from which on the thread writes all batches, because a busy
#: event loop must not wait for the disk. The newest entry has the weight 1/16 in the average.
#: A single chain has three: the record of a process, a report, and the next start.
MAX_AVERAGE_COMMANDS, AVERAGE_OVER = 3.5, 16


class LogWriterCallbacks(Protocol):
    """Functions that a `LogWriter` calls on the event loop, in log order."""

    def on_opened(self, term: int, applied: int) -> None:
        """The state machine has applied the whole log. Proposals are accepted, in this term."""
        ...

    def on_committed(
        self, index: int, parts: list[ProposalPart], results: list[object], events: list[object]
    ) -> None:
        """The entry that consists of these parts is durable and applied."""
        ...

    def on_ended(self, error: BaseException | None, current: list[ProposalPart]) -> None:
        """The log is closed. After an `error`, the outcome of the parts in `current` is unknown."""
        ...


class LogWriter:
    """The writer of one log. `start` is called once, then `put` for each part of a proposal, and
    finally `put(None)`, which ends the writer after these parts."""

    def __init__(
        self,
        folder: Path,
        machine: StateMachine,
        limits: LogLimits,
        callbacks: LogWriterCallbacks,
        is_light: IsLight | None = None,
    ) -> None:
        self._is_light = is_light
        #: Batches that the thread sent to the event loop, and those that the event loop has
        #: handled.
        self._batches_sent = 0
        self._batches_applied = 0
        self._applied_on_loop = threading.Condition()
        #: Exception that was raised on the event loop, and the parts whose outcome is unknown
        #: because of it.
        self._loop_failure: BaseException | None = None
        self._unapplied: list[ProposalPart] = []
        self._folder = folder
        self._machine = machine
        self._limits = limits
        self._callbacks = callbacks
        self._loop = asyncio.get_running_loop()
        self._queue: queue.SimpleQueue[ProposalPart | None] = queue.SimpleQueue()
        #: Parts that were taken from the queue, but did not fit into the previous entry.
        self._next_parts: deque[ProposalPart | None] = deque()
        #: Held while the log, or one of the fields below up to `_term`, is used.
        self._log_lock = threading.Lock()
        self._log: DurableLog | None = None
        self._inline_sync = InlineSync(limits.inline_sync)
        #: May be read from any thread.
        self.disk = SlowDiskDetector()
        self._average_commands = 1.0
        #: Entries, and their bytes, that were written since the last attempt at a checkpoint.
        self._entries_since = 0
        self._bytes_since = 0
        self._background_checkpoint: BackgroundCheckpoint | None = None
        #: Nothing was applied since the start or the last checkpoint, so the next batch causes a
        #: sync of the WAL. It also has to run on the thread so that the thread notices that there
        #: is something to checkpoint.
        self._must_use_thread = True
        #: Something was applied since the last complete checkpoint.
        self._needs_checkpoint = False
        self._term = 0
        #: Used on the event loop only: parts that arrived in the present iteration of the loop, and
        #: number of parts that the thread has not finished.
        self._loop_batch: list[ProposalPart] = []
        self._at_thread = 0
        self.start = threading.Thread(target=self._run, name="grampus-log", daemon=True).start

    # --- on the thread

    def _run(self) -> None:
        current: list[ProposalPart] = []
        durable_log: DurableLog | None = None
        failure: BaseException | None = None
        try:
            durable_log = DurableLog.open(self._folder, marks_end=True)
            self._replay(durable_log)
            while (part := self._next_part(durable_log)) is not None:
                current = self._collect_batch(part)
                self._commit(durable_log, current)
                current = []
            with self._log_lock:
                self._log = None
            self._checkpoint(durable_log)
            durable_log.close()
        except BaseException as error:
            failure = error
            if durable_log is not None:
                durable_log.abandon()
            if self._background_checkpoint is not None:
                # The owner is about to close the ledger. The first failure is the one to report.
                with suppress(Exception):
                    self._background_checkpoint.join()
        # If the event loop is closed, there is no owner left to notify.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._on_thread_end, failure, current)

    def _replay(self, durable_log: DurableLog) -> None:
        """Applies the entries that the machine lacks, and begins a new term."""
        applied = self._machine.applied_index
        durable_log.check_continues(applied)
        for entry in durable_log.entries(applied + 1):
            self._apply(entry.index, entry.term, _DECODER.decode(entry.payload))
            self._count_entry(len(entry.payload))
        if self._entries_since:
            log.info("applied entries %d to %d again", applied + 1, durable_log.last_index)
        self._term = durable_log.hard_state.term + 1
        durable_log.append([], HardState(self._term, 0, durable_log.last_index))
        self._log = durable_log
        self._loop.call_soon_threadsafe(
            self._callbacks.on_opened, self._term, durable_log.last_index
        )

    def _next_part(self, durable_log: DurableLog) -> ProposalPart | None:
        """Waits for the next part, and uses a pause for a checkpoint."""
        if self._next_parts:
            return self._next_parts.popleft()
        while self._needs_checkpoint:
            entries_before = self._entries_since
            try:
                return self._queue.get(timeout=self._limits.checkpoint_idle)
            except queue.Empty:
                # While the event loop writes, the queue is empty, too, but that is not a pause.
                if self._entries_since == entries_before:
                    self._advance_checkpoint(durable_log)
        while self.disk.samples.is_slow:
            try:
                return self._queue.get(timeout=SAMPLE_INTERVAL_S)
            except queue.Empty:
                self._probe_disk(durable_log)
        return self._queue.get()

    def _probe_disk(self, durable_log: DurableLog) -> None:
        """Measures a sync, because an idle node wouldn't notice that its disk has recovered."""
        with self._log_lock:
            self.disk.on_start(time.monotonic())
            durable_log.append([], durable_log.hard_state)
            ended = time.monotonic()
            self.disk.samples.add(ended, self.disk.on_end(ended))

    def _collect_batch(self, first: ProposalPart) -> list[ProposalPart]:
        """Returns `first` and the next parts in the queue, as far as they fit into one entry."""
        parts, count, size = [first], len(first.commands), first.size
        while True:
            try:
                part = self._queue.get_nowait()
            except queue.Empty:
                return parts
            if (
                part is None
                or count + len(part.commands) > self._limits.entry_commands
                or size + part.size > self._limits.entry_bytes
            ):
                self._next_parts.append(part)
                return parts
            parts.append(part)
            count += len(part.commands)
            size += part.size

    def _commit(self, durable_log: DurableLog, parts: list[ProposalPart]) -> None:
        if self._loop_failure is not None:
            raise self._loop_failure
        commands = [command for part in parts for command in part.commands]
        with self._log_lock:
            index = self._write(durable_log, commands)
            if (
                self._is_light is not None
                and not self._must_use_thread
                and self._is_light(commands)
            ):
                self._batches_sent += 1
                callback = partial(self._apply_on_loop, index, self._term, commands, parts)
            else:
                self._wait_for_loop()
                results, events = self._apply(index, self._term, commands)
                self._must_use_thread = False
                callback = partial(self._committed, index, parts, results, events)
            checkpoint_due = self._is_checkpoint_due()
        # Called without the lock, so that the event loop itself may write commands that callers
        # propose after they get their results.
        self._loop.call_soon_threadsafe(callback)
        if checkpoint_due:
            self._advance_checkpoint(durable_log)

    def _wait_for_loop(self) -> None:
        """Waits until the event loop has applied all batches that it was sent."""
        with self._applied_on_loop:
            while self._batches_applied != self._batches_sent:
                notified = self._applied_on_loop.wait(LOOP_CHECK_INTERVAL_S)
                if not notified and self._loop.is_closed():
                    raise RuntimeError("the event loop was closed before its log")
        if self._loop_failure is not None:
            raise self._loop_failure

    # --- on the thread or on the event loop, with `_log_lock`

    def _write(self, durable_log: DurableLog, commands: Sequence[bytes]) -> int:
        """Appends the commands durably as one entry; returns its index."""
        index, payload = durable_log.last_index + 1, _ENCODER.encode(commands)
        started = time.monotonic()
        self.disk.on_start(started)
        durable_log.append([Entry(index, self._term, payload)])
        durable_log.check_exists()  # No other server has this entry.
        ended = time.monotonic()
        self.disk.samples.add(ended, self.disk.on_end(ended))
        self._inline_sync.on_sync(ended - started)
        self._average_commands += (len(commands) - self._average_commands) / AVERAGE_OVER
        self._count_entry(len(payload))
        return index

    def _apply(
        self, index: int, term: int, commands: Sequence[bytes]
    ) -> tuple[list[object], list[object]]:
        results, events = self._machine.apply(index, term, commands)
        if len(results) != len(commands) or self._machine.applied_index != index:
            raise RuntimeError(
                f"the machine answered entry {index} of {len(commands)} commands with"
                f" {len(results)} results and applied index {self._machine.applied_index}"
            )
        return results, events

    def _count_entry(self, size: int) -> None:
        self._entries_since += 1
        self._bytes_since += size
        self._needs_checkpoint = True

    # --- on the event loop

    def put(self, part: ProposalPart | None) -> None:
        """Queues a part; None ends the thread after all parts before it."""
        if part is not None and (self._loop_batch or self._may_collect_on_loop()):
            if not self._loop_batch:
                self._loop.call_soon(self._write_on_loop)
            self._loop_batch.append(part)
        else:
            self._send_to_thread(part)

    def _send_to_thread(self, part: ProposalPart | None) -> None:
        """Sends the part to the thread, after the parts in `_loop_batch`, so that the order is
        kept."""
        for each in (*self._loop_batch, part):
            self._at_thread += each is not None
            self._queue.put(each)
        self._loop_batch.clear()

    def _may_collect_on_loop(self) -> bool:
        return (
            self._is_light is not None
            and not self._at_thread
            and self._inline_sync.is_fast
            and self._average_commands < MAX_AVERAGE_COMMANDS
        )

    def _write_on_loop(self) -> None:
        """Writes the parts of the last iteration as one entry, or sends them to the thread."""
        parts, self._loop_batch = self._loop_batch, []
        commands = [command for part in parts for command in part.commands]
        size = sum(part.size for part in parts)
        written = False
        if parts and self._log_lock.acquire(blocking=False):
            try:
                if self._may_write_now(commands, size):
                    written = True
                    self._write_and_apply(commands, parts)
            except BaseException as error:
                written = True
                self._fail_on_loop(error, parts)
            finally:
                self._log_lock.release()
        if not written:
            for part in parts:
                self._at_thread += 1
                self._queue.put(part)

    def _may_write_now(self, commands: Sequence[bytes], size: int) -> bool:
        """Returns True if the event loop may write and apply the batch now. Called with
        `_log_lock`."""
        return (
            self._is_light is not None
            and self._log is not None
            and self._loop_failure is None
            and not (self._must_use_thread or self._is_checkpoint_due())
            and len(commands) <= min(MAX_INLINE_COMMANDS, self._limits.entry_commands)
            and size <= min(MAX_INLINE_BYTES, self._limits.entry_bytes)
            and self._is_light(commands)
        )

    def _write_and_apply(self, commands: Sequence[bytes], parts: list[ProposalPart]) -> None:
        assert self._log is not None
        index = self._write(self._log, commands)
        results, events = self._apply(index, self._term, commands)
        self._callbacks.on_committed(index, parts, results, events)

    def _apply_on_loop(
        self, index: int, term: int, commands: Sequence[bytes], parts: list[ProposalPart]
    ) -> None:
        """Applies a batch that the thread has written."""
        if self._loop_failure is not None:
            self._unapplied += parts
        else:
            try:
                results, events = self._apply(index, term, commands)
                self._committed(index, parts, results, events)
            except BaseException as error:
                self._fail_on_loop(error, parts)
        with self._applied_on_loop:
            self._batches_applied += 1
            self._applied_on_loop.notify()

    def _committed(
        self, index: int, parts: list[ProposalPart], results: list[object], events: list[object]
    ) -> None:
        self._at_thread -= len(parts)
        self._callbacks.on_committed(index, parts, results, events)

    def _fail_on_loop(self, error: BaseException, parts: list[ProposalPart]) -> None:
        """Ends the thread, which reports the error. The outcome of the parts is unknown."""
        self._loop_failure = error
        self._unapplied += parts
        self._queue.put(None)

    def _on_thread_end(self, failure: BaseException | None, current: list[ProposalPart]) -> None:
        """Called after the last batch of the thread, so `_unapplied` is complete."""
        self._callbacks.on_ended(failure, current + self._unapplied)

    # --- checkpoints

    def _is_checkpoint_due(self, fraction: int = 1) -> bool:
        """Returns True if the first part of a checkpoint is done, or, before it has begun, if at
        least 1/`fraction` of the entries or bytes that make a checkpoint due were written since the
        last one."""
        if self._background_checkpoint is not None:
            return self._background_checkpoint.is_done
        return (
            self._entries_since * fraction >= self._limits.checkpoint_entries
            or self._bytes_since * fraction >= self._limits.checkpoint_bytes
        )

    def _advance_checkpoint(self, durable_log: DurableLog) -> None:
        """Begins a checkpoint, or completes the one whose first part is done."""
        part = None
        if self._background_checkpoint is None and self._is_checkpoint_due(BACKGROUND_FRACTION):
            part = self._machine.checkpoint_part()
        if part is not None:
            # The first part may move the whole WAL. Then the next batch restarts the WAL, too.
            self._must_use_thread = True
            self._background_checkpoint = BackgroundCheckpoint(part)
        elif self._background_checkpoint is None or self._background_checkpoint.is_done:
            self._checkpoint(durable_log)

    def _checkpoint(self, durable_log: DurableLog) -> None:
        """Makes a checkpoint, and deletes the entries that are no longer needed. If readers prevent
        it, it is tried again later."""
        if self._background_checkpoint is not None:
            self._background_checkpoint.join()
        with self._log_lock:
            self._wait_for_loop()
            self._background_checkpoint = None
            self._entries_since = self._bytes_since = 0
            durable_log.write_witness()
            self._must_use_thread = True
            index = self._machine.checkpoint()
            if index is not None:
                self._needs_checkpoint = False
                durable_log.compact(min(index, durable_log.last_index) + 1)
