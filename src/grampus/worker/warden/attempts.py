"""Decides which attempt gets which slot, which attempts must end, and which are lost.

An attempt is over when its shim reports an empty containment. If the shim has died, it is over when
the warden has found no process of it. Leases are checked before any received message is read.
Endpoints, which run for long, use no slot: each gets a shim of its own beside the slots.

The `shim` of a slot starts, watches and ends one attempt; `worker_connection` exchanges messages
with the worker; the `warm_pool` has the fork servers, `reuse` the processes that attempts share;
`main` is the process around all of it.
"""

from __future__ import annotations

import os
import select
import socket
import time
from functools import partial
from typing import Literal

import msgspec
from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.domain.definition.version import DEFINITIONS_VERSION
from grampus.system import kept_release
from grampus.system.core_dumps import CORE_DUMPS
from grampus.worker.core.interval_set import IntervalSet
from grampus.worker.core.slots import MAX_ENDPOINTS, MAX_WITHOUT_SLOT
from grampus.worker.process.cgroup import own_folders
from grampus.worker.process.channel import Channel
from grampus.worker.process.containment import Containment, PidNamespace, Subreaper
from grampus.worker.process.event_loop import EventLoop, monotonic_ms
from grampus.worker.process.isolation.walls import HiddenPaths
from grampus.worker.process.limits import cgroups
from grampus.worker.process.limits.container import ContainerMemory
from grampus.worker.process.mounts import Mounts
from grampus.worker.process.output.team_output import (
    take_output,
)
from grampus.worker.process.secret_files import remove_files
from grampus.worker.process.shim import STUCK_INTERVAL_MS, StillAlive, is_resource_error, make_ended
from grampus.worker.process.slot import Slot
from grampus.worker.process.stderr_log import log
from grampus.worker.process.stop_mark import write_stop_mark
from grampus.worker.process.warden_messages import (
    STOPPED_BY_SIGNAL,
    End,
    Ended,
    EndRun,
    ExtendLeases,
    KeepAliveConfirmed,
    KnownAttempt,
    Launch,
    ProcessExit,
    Ready,
    Recall,
    Shutdown,
    Started,
    Stuck,
    Trouble,
    WardenNotice,
    WardenRequest,
    WatchStall,
)
from grampus.worker.reuse.pool import ReusePool, ReusingSlot, TeamSlot
from grampus.worker.reuse.run.pool import ForkedRunSlot, RunPool, RunSlot
from grampus.worker.warden.killed_shims import KilledShims
from grampus.worker.warden.launch_queue import RETRY_INTERVAL_MS, LaunchQueue, QueuedLaunch
from grampus.worker.warden.lease_fence import LeaseFence
from grampus.worker.warden.memory_guard import MemoryGuard
from grampus.worker.warden.notice_delay import end_delay, start_delay
from grampus.worker.warden.probe import check_shims, find_isolation
from grampus.worker.warden.shim_health import CHECK_INTERVAL_MS, ShimHealth
from grampus.worker.warden.slot_table import FIRST_ENDPOINT_NUMBER, EndpointSlot, SlotTable
from grampus.worker.warden.worker_connection import WardenServer
from grampus.worker.warm_pool.forkserver import WarmSlot
from grampus.worker.warm_pool.pool import WarmPool

#: Maximum grace of attempts when a signal ends the warden.
SIGNAL_GRACE_MS = 10_000
#: A shim is killed if it has sent nothing for this time after it should have reported the end.
SHIM_TIMEOUT_MS = 15_000
#: Interval between checks of the leases. The clock has to be read regularly, because the timers of
#: a machine that was suspended do not notice it.
LEASE_CHECK_INTERVAL_MS = 500
_HOUSEKEEPING_INTERVAL_MS = 5_000
#: How long the waiting processes of runs get to exit when the warden stops.
_LAST_EXITS_MS = 3_000
#: How often a launch that waits for a fork server checks again, unless the pool reports a change.
_WARM_WAIT_MS = 250


class WardenAttempts:
    """Owns the slots. `run` returns when the warden was asked to stop and no process of an attempt
    is left."""

    def __init__(
        self,
        slots: list[Slot],
        instance: str,
        lock: int,
        containment: Containment,
        folder: str,
        cap: int,
        homes: cgroups.Homes,
    ) -> None:
        """`folder` is that of the worker; `cap` is how many bytes are kept of each output
        stream."""
        self._slots = slots
        self._folder = folder
        self._instance = instance
        #: Each shim keeps the lock file open too, so the lock is free only when the last of them
        #: has ended.
        self._lock = lock
        self._containment = containment
        self._homes = homes
        attempts = os.path.join(folder, "attempts")
        self._slot_table = SlotTable(
            slots, lambda number: EndpointSlot(number, attempts, cap, instance)
        )
        self._running = self._slot_table.running
        #: Launches of the running attempts that may be started again, by number: nothing has asked
        #: for their end.
        self._restartable: dict[int, QueuedLaunch] = {}
        self._queue = LaunchQueue(8 * len(slots))
        self._fence = LeaseFence()
        #: Why the machine cannot start attempts, or "", and when that was last seen, in monotonic
        #: ms.
        self._start_error = ""
        self._start_error_at = 0
        self._make_probe_slot = partial(Slot, attempts=attempts, cap=cap, mark=instance)
        probe_slot = self._make_probe_slot(FIRST_ENDPOINT_NUMBER - 1)  # No attempt has its files.
        self._shim_health = ShimHealth(lambda: check_shims(containment, probe_slot, lock))
        self._is_checking_shims = False
        self._reported_trouble = ""
        self._seen_numbers = IntervalSet()
        self._clock = SystemClock()
        self._encode = msgspec.msgpack.Encoder().encode
        self._decode_answer = msgspec.msgpack.Decoder(Ended | StillAlive | ProcessExit).decode
        #: Whether the warden is stopping: no attempt starts, and it exits when all are over.
        self._stopping = False
        self._is_signalled = False
        self._loop = EventLoop()
        self._server = WardenServer(self._loop, self, folder)
        self._killed_shims = KilledShims(
            self._loop, self._list_shims, self._server.send, self._on_shim_gone
        )
        container = next(filter(None, map(ContainerMemory.find, own_folders()[:1])), None)
        self._memory_guard = MemoryGuard(self._loop, container, self._running, self._kill_attempt)
        self._warm_pool = WarmPool(
            self._loop, self._watch_shim, len(slots), folder, cap, instance, lock, containment,
            self._list_shims, homes, self._on_pool_change,
        )  # fmt: skip
        self._reuse_pool = ReusePool(len(slots), attempts, cap, instance)
        self._run_pool = RunPool(len(slots), attempts, cap, instance)
        self._team_pool = ReusePool(len(slots), attempts, cap, instance, TeamSlot)
        self._isolation, self._why_no_isolation = find_isolation(
            containment, self._make_probe_slot(0), lock, folder
        )

    def run(self, signals: socket.socket, parent: int | None, is_ephemeral: bool) -> None:
        """Runs the event loop until the end of the warden. `signals` gets a byte for each
        signal. `parent` is the process ID of the worker that has started it."""
        if isinstance(self._containment, PidNamespace):
            mounts = Mounts()
            self._loop.add_reader(
                mounts.fileno(), lambda: self._on_mounts_changed(mounts), select.EPOLLPRI
            )
        if isinstance(self._containment, Subreaper):  # The other kinds have just been tested.
            fault = check_shims(self._containment, self._make_probe_slot(0), self._lock)
            self._shim_health.on_new_warden(fault, monotonic_ms())
            self._follow_shim_health()
        self._server.listen()
        # The next worker may have found no socket, and started a warden that waits for this one's
        # lock. If the parent dies after this check, the next worker finds the socket.
        if parent is not None and os.getppid() != parent:
            self._stop(0, "its worker died during the start")
        self._loop.add_reader(signals.fileno(), lambda: self._on_signal(signals))
        self._loop.call_later(_HOUSEKEEPING_INTERVAL_MS, self._do_housekeeping)
        if is_ephemeral and parent is not None:
            self._watch_ephemeral_worker(parent)
        wait: int | None = None
        while not (self._stopping and not self._running and not self._run_pool.slots):
            if self._fence.has_leases or self._queue:
                wait = (
                    LEASE_CHECK_INTERVAL_MS if wait is None else min(wait, LEASE_CHECK_INTERVAL_MS)
                )
            readable = self._loop.poll(wait)
            # Before any message is read: a late confirmation must not revive an attempt that may
            # already run on another worker.
            self._check_leases()
            self._loop.dispatch(readable)
            wait = self._server.flush()
        self._shut_down()

    # WorkerRequests: what the connection to the worker calls

    def first_notices(self) -> list[WardenNotice]:
        """Returns the notices for a worker that has connected."""
        inventory = [
            *(
                KnownAttempt(n, slot.number, slot.started, False, slot.started_ticks, slot.shim)
                for n, slot in self._running.items()
            ),
            *(KnownAttempt(launch.n, None, 0, False) for launch in self._queue),
            *(KnownAttempt(n, None, 0, True) for n in self._server.pending_ends),
        ]
        ready = Ready(
            self._instance, self._containment.name, len(self._slots), inventory, MAX_ENDPOINTS,
            definitions=DEFINITIONS_VERSION,
            limits=self._homes.kind, cgroup=self._homes.setting,
            takes_mounts=isinstance(self._containment, PidNamespace), release=kept_release.folder(),
            isolation=self._isolation, why_no_isolation=self._why_no_isolation,
        )  # fmt: skip
        return [ready, Trouble(self._reported_trouble)] if self._reported_trouble else [ready]

    def on_request(self, request: WardenRequest, payload: bytes) -> None:
        """Handles a message of the worker; `payload` is its encoded form."""
        match request:
            case Launch():
                self._launch(request, payload)
            case End(n, notice):
                self._end(n, notice)
            case EndRun(run):
                self._run_pool.end_run(run)
            case WatchStall(n):
                if (slot := self._running.get(n)) is not None and slot.channel is not None:
                    slot.channel.send(payload)
                    self._loop.flush_channel(slot.channel)
            case Recall(n):
                if self._queue.remove_untried(n):
                    self._refuse(n, "unable", "no slot became free for it")
                    self._start_queued()
            case KeepAliveConfirmed(sent):
                self._fence.confirm(sent)
            case ExtendLeases(leases):
                for n, lease in leases:
                    self._fence.extend(n, lease)
            case Shutdown(grace):
                self._stop(grace, "the worker requested it")

    def is_idle(self) -> bool:
        """Returns True if no attempt runs or waits."""
        return not (self._running or self._queue)

    def on_no_worker(self, why: str) -> None:
        """Stops the warden, because no worker has connected in time."""
        self._stop(0, why)

    # Starting

    def _launch(self, launch: Launch, payload: bytes) -> None:
        """Queues a launch, or reports at once that it will not be started."""
        n = launch.n
        if n in self._running or n in self._queue:
            return
        if n in self._seen_numbers:
            self._refuse(n, "unable", f"attempt number {n} was used before")
            return
        self._seen_numbers.add(n)
        if launch.secrets is not None:
            CORE_DUMPS.forbid()
            self._server.keep_secrets(n, launch.secrets.values)
        if self._stopping:
            self._refuse(n, "end", "the warden is stopping")
        elif self._shim_health.trouble:
            self._refuse(n, "unable", self._shim_health.trouble)
        elif not _is_stem(launch.stem):
            self._refuse(n, "unable", f"{launch.stem!r} is not a valid name for files")
        elif launch.slots > len(self._slots):
            self._refuse(n, "unable", f"it needs {launch.slots} of {len(self._slots)} slots")
        elif not launch.slots and self._count_endpoints() >= MAX_WITHOUT_SLOT:
            self._refuse(n, "unable", f"{MAX_WITHOUT_SLOT} endpoints run here already")
        elif self._server.has_too_many_ends:
            self._refuse(n, "end", "too many ended attempts wait for the worker to record them")
        elif not self._queue.append(QueuedLaunch(launch, payload)):
            self._refuse(n, "unable", "too many launches are waiting in the warden")
        else:
            self._follow_hidden_paths(launch)
            self._start_queued()

    def _count_endpoints(self) -> int:
        running = sum(not slot.launch.slots for slot in self._running.values() if slot.launch)
        return running + self._queue.endpoints

    def _start_queued(self) -> None:
        """Starts waiting endpoints, and other launches as long as there are free slots for them."""
        table = self._slot_table
        while table.has_free():
            queued = self._queue.pop_ready(monotonic_ms(), table.free_slots)
            if queued is None:
                break
            self._start(queued)
        # These come last, or a burst of sensors would take every warm slot that becomes ready.
        now = monotonic_ms()
        while self._queue.endpoints and (queued := self._queue.pop_endpoint(now)):
            self._start(queued)

    def _on_pool_change(self) -> None:
        self._queue.resume_held()
        self._start_queued()

    def _start(self, queued: QueuedLaunch) -> None:
        """Starts a launch, or queues it again if the machine cannot start it. One whose lease has
        expired is refused."""
        table, launch = self._slot_table, queued.launch
        if self._fence.bars_start(launch.lease, self._clock.ticks()):
            self._refuse_expired(launch)
            return
        if not self._run_pool.has_process_for(launch) and self._warm_pool.should_wait(launch):
            self._queue.hold(queued, monotonic_ms() + _WARM_WAIT_MS)
            self._loop.call_later(_WARM_WAIT_MS + 1, self._start_queued)
            return
        slot: Slot
        if launch.reuse is not None:
            slot = self._reuse_pool.acquire((launch.reuse.key, launch.walls), table.acquire())
        elif launch.step is not None:
            slot = self._run_pool.acquire_for(launch, table.acquire(), self._warm_pool.lend)
            if isinstance(slot, ForkedRunSlot) and slot.channel is not None and not slot.run:
                self._watch_shim(slot, slot.channel)  # It has just been lent.
        elif launch.slots:
            slot = table.acquire()
            slot = self._warm_pool.acquire(launch, slot) or slot
            if launch.walls is not None and not isinstance(slot, WarmSlot):
                slot = self._team_pool.acquire(launch.walls, slot)
        else:
            slot = self._warm_pool.acquire(launch, None) or table.add_endpoint_slot()
        channel = slot.channel
        if channel is None:
            try:
                channel = slot.fork(self._containment, self._lock, None, self._homes, launch.walls)
            except OSError as error:
                table.return_unused(slot)
                if isinstance(slot, ReusingSlot):
                    self._pool_of(slot).remove(slot)
                self._retry_later(queued, f"no shim can be forked: {error.strerror or error}")
                if not is_resource_error(error):
                    self._shim_health.check(monotonic_ms())
                    self._follow_shim_health()
                return
            self._watch_shim(slot, channel)
        deadline = None
        if launch.timeout is not None:
            deadline = monotonic_ms() + launch.timeout + launch.grace + SHIM_TIMEOUT_MS
        slot.start(launch, queued.payload, deadline)
        # Taken before the shim gets the message: the attempt may be over when this process
        # continues.
        slot.started, slot.started_ticks = self._clock.now(), self._clock.ticks()
        self._loop.flush_channel(channel)
        table.occupy(slot, launch)
        self._restartable[launch.n] = queued
        self._memory_guard.watch()
        self._fence.add(launch.n, launch.lease)
        started = Started(launch.n, slot.number, slot.started, slot.started_ticks, slot.shim)
        self._server.send(started, start_delay(len(self._queue), len(self._slots)))

    def _pool_of(self, slot: ReusingSlot) -> ReusePool:
        if isinstance(slot, RunSlot):
            return self._run_pool
        return self._team_pool if isinstance(slot, TeamSlot) else self._reuse_pool

    def _retry_later(self, queued: QueuedLaunch, why: str, *, is_local: bool = False) -> None:
        """Queues a launch again that the machine could not start: a cause that may soon be gone.
        One that `is_local` to a team doesn't keep other work away."""
        if not is_local:
            if not self._start_error:
                log(f"{queued.launch.stem} cannot be started now and will be tried again: {why}")
            self._start_error, self._start_error_at = self._start_error or why, monotonic_ms()
            self._report_trouble()
        if self._stopping or not self._queue.retry_later(queued, monotonic_ms()):
            self._refuse(queued.launch.n, "unable", why)
        else:
            self._loop.call_later(RETRY_INTERVAL_MS, self._start_queued)

    def _report_trouble(self) -> None:
        trouble = self._shim_health.trouble or self._start_error
        if trouble != self._reported_trouble:
            self._reported_trouble = trouble
            self._server.send(Trouble(trouble))

    def _follow_shim_health(self) -> None:
        """Returns the waiting launches if shims don't work, and tests them until they do."""
        self._report_trouble()
        if not (trouble := self._shim_health.trouble):
            return
        for launch in self._queue.clear():
            self._refuse(launch.n, "unable", trouble)
        if not self._is_checking_shims:
            self._is_checking_shims = True
            self._loop.call_later(CHECK_INTERVAL_MS, self._check_shims)

    def _check_shims(self) -> None:
        self._is_checking_shims = False
        self._shim_health.check(monotonic_ms())
        self._follow_shim_health()
        is_unused = self.is_idle() and not self._server.pending_ends
        if is_unused and self._shim_health.needs_new_warden(monotonic_ms()):
            log(f"exiting, so that the worker starts a new warden: {self._shim_health.trouble}")
            self._stop(0, "it is unfit")

    def _watch_shim(self, slot: Slot, channel: Channel) -> None:
        self._loop.add_reader(channel.fileno(), lambda: self._on_shim_readable(slot))

    def _refuse(self, n: int, cause: Literal["unable", "end"], error: str) -> None:
        """Reports the end of an attempt that was not started."""
        now, ticks = self._clock.now(), self._clock.ticks()
        if cause == "end" and self._is_signalled:
            error = STOPPED_BY_SIGNAL
        end = Ended(n, now, cause, None, error, 0, 0, False, ticks=ticks)
        self._server.send_end(n, self._encode(end))

    def _end(self, n: int, notice: int) -> None:
        slot = self._running.get(n)
        if slot is not None:
            assert slot.launch is not None
            self._restartable.pop(n, None)
            self._halt(slot, slot.launch.grace, notice)
        elif self._queue.remove(n):
            self._refuse(n, "end", "ended before it was started")
            self._start_queued()

    def _kill_attempt(self, n: int) -> None:
        self._restartable.pop(n, None)
        self._halt(self._running[n], 0)

    def _halt(self, slot: Slot, grace: int, notice: int = 0) -> None:
        """Asks the shim to end its attempt, and limits the time that it has for it."""
        slot.halt(grace, notice, self._stopping)
        if slot.channel is not None:
            self._loop.flush_channel(slot.channel)
        deadline = monotonic_ms() + notice + grace + SHIM_TIMEOUT_MS
        slot.deadline = deadline if slot.deadline is None else min(deadline, slot.deadline)

    def _check_leases(self) -> None:
        """Ends the attempts whose lease no server has confirmed in time. It needs no worker for
        that."""
        now = self._clock.ticks()
        if self._fence.may_skip_check(now):
            return
        for n, grace in self._fence.check_leases(now):
            slot = self._running[n]
            assert slot.launch is not None
            if self._restartable.pop(n, None) is not None:
                why = self._fence.describe(self._fence.lease(n), now)
                log(f"attempt {slot.launch.stem} is ended: {why}")
            self._halt(slot, grace)
        for launch in [each for each in self._queue if self._fence.bars_start(each.lease, now)]:
            self._queue.remove(launch.n)
            self._refuse_expired(launch)

    def _refuse_expired(self, launch: Launch) -> None:
        """Reports that a launch will never start, because its lease has expired."""
        assert launch.lease is not None
        self._refuse(launch.n, "unable", self._fence.describe(launch.lease, self._clock.ticks()))

    def _stop(self, grace: int, why: str) -> None:
        """Ends all attempts and refuses all waiting launches. `run` returns when they are over."""
        if self._running or len(self._queue):
            log(f"ending {len(self._running)} attempts: {why}")
        self._stopping = True
        self._server.stop_listening()
        self._restartable.clear()
        self._run_pool.retire_all()
        self._loop.call_later(_LAST_EXITS_MS, self._kill_waiting_processes)
        for launch in self._queue.clear():
            self._refuse(launch.n, "end", "ended before it was started")
        for slot in self._running.values():
            assert slot.launch is not None
            self._halt(slot, min(grace, slot.launch.grace))

    def _kill_waiting_processes(self) -> None:
        self._loop.call_later(_LAST_EXITS_MS, self._kill_waiting_processes)
        for slot in self._run_pool.slots:
            if slot.launch is None and not slot.is_lost:
                self._kill_shim(slot, "its process does not exit")

    # Messages and ends of shims

    def _on_shim_readable(self, slot: Slot) -> None:
        """Handles the messages of a shim, and its death."""
        channel = slot.channel
        assert channel is not None
        for payload in channel.receive():
            if (answer := self._read_answer(slot, payload)) is None:
                self._kill_shim(slot, "its shim has sent an invalid message")
                return
            if isinstance(answer, ProcessExit):
                assert isinstance(slot, RunSlot)
                self._server.send_exit(slot.on_exit(answer))
            elif isinstance(answer, Ended):
                if slot.launch is not None and slot.launch.walls is not None:
                    attempts = f"{self._folder}/attempts"
                    answer = take_output(slot.launch, slot.number, answer, attempts)
                    payload = self._encode(answer)
                if answer.startup and not answer.cold_reason and slot.launch is not None:
                    reason = self._warm_pool.explain_cold_start(slot.launch, slot)
                    answer = replace(answer, cold_reason=reason)
                    payload = self._encode(answer)
                payload = self._final_notice(answer, payload)
                self._shim_health.on_attempt_ended()
                self._slot_table.release(slot)
                if isinstance(slot, WarmSlot):
                    self._warm_pool.release(slot, answer)
                elif isinstance(slot, RunSlot):
                    self._run_pool.on_ended(slot, answer)
                    if isinstance(slot, ForkedRunSlot):
                        self._warm_pool.on_ended(slot.warm.server, answer)
                elif isinstance(slot, ReusingSlot):
                    # A team may have moved the mount points in its home.
                    slot.is_retired |= isinstance(slot, TeamSlot) and answer.cause == "spawn"
                    self._pool_of(slot).release(slot)
                queued = self._restartable.pop(answer.n, None)
                if answer.cause == "unable" and queued is not None:
                    is_local = queued.launch.walls is not None and _has_room(self._folder)
                    self._retry_later(queued, answer.error, is_local=is_local)
                else:
                    delay = end_delay(len(self._queue), len(self._slots), self._server.held_ends)
                    self._server.send_end(answer.n, payload, delay)
            else:
                slot.deadline = monotonic_ms() + STUCK_INTERVAL_MS + SHIM_TIMEOUT_MS
                self._report_stuck(slot)
        if channel.closed:
            is_retired = isinstance(slot, ReusingSlot) and slot.is_retired and slot.launch is None
            self._kill_shim(slot, "" if is_retired else "its shim died")
        elif slot.launch is None and (slot.has_old_mounts or isinstance(slot, EndpointSlot)):
            self._kill_shim(slot, "")
        elif self._queue:
            self._start_queued()
        elif isinstance(slot, WarmSlot) and slot.launch is None:
            slot.prepare_next()
            self._loop.flush_channel(channel)

    def _read_answer(self, slot: Slot, payload: bytes) -> Ended | StillAlive | ProcessExit | None:
        """A warm shim has imported a user's code, so it is believed only about its own attempt."""
        try:
            answer: Ended | StillAlive | ProcessExit = self._decode_answer(payload)
        except msgspec.DecodeError:
            return None
        if isinstance(answer, ProcessExit):
            return answer if isinstance(slot, RunSlot) else None
        return answer if slot.launch is not None and answer.n == slot.launch.n else None

    def _final_notice(self, answer: Ended, payload: bytes) -> bytes:
        """Returns the notice for the worker with the cause of the end, which the shim does not
        know."""
        lease = self._fence.lease(answer.n)
        fenced = self._fence.remove(answer.n)
        if (error := self._memory_guard.take_error(answer.n)) and answer.cause == "end":
            return self._encode(replace(answer, cause="memory", error=error))
        if answer.cause == "unable" and not fenced and answer.n not in self._restartable:
            return self._encode(replace(answer, cause="end", error="ended before it was started"))
        if answer.cause == "end" and self._is_signalled and not fenced:
            return self._encode(replace(answer, error=STOPPED_BY_SIGNAL))
        if not fenced or answer.cause != "end":
            return payload
        why = self._fence.describe(lease, self._clock.ticks())
        return self._encode(replace(answer, cause="fenced", error=why))

    def _report_stuck(self, slot: Slot) -> None:
        """Reports processes of the slot's attempt that KILL has not ended."""
        if slot.launch is not None:
            pids = slot.list_processes()
            log(f"attempt {slot.launch.n} does not end, KILL was sent to {pids}")
            self._server.send(Stuck(slot.launch.n, pids))

    def _kill_shim(self, slot: Slot, why: str) -> None:
        """Kills a shim that has died, does not answer, or is no longer needed. Its slot is not used
        again before all processes below it are gone."""
        self._slot_table.remove_lost(slot)
        self._killed_shims.kill(slot, why)
        if isinstance(slot, WarmSlot):
            self._warm_pool.on_shim_killed(slot)
        elif isinstance(slot, ForkedRunSlot) and not slot.is_empty:
            self._warm_pool.on_shim_killed(slot.warm)

    def _on_shim_gone(self, slot: Slot) -> None:
        """Frees the slot of a killed shim, and reports its attempt as lost if it had one."""
        if isinstance(slot, RunSlot) and (notice := slot.on_shim_gone()):
            self._server.send_exit(notice)
        launch = slot.launch
        self._slot_table.release(slot)
        if isinstance(slot, WarmSlot):
            self._warm_pool.on_slot_lost(slot)
        elif isinstance(slot, ReusingSlot):
            self._pool_of(slot).remove(slot)
            if isinstance(slot, ForkedRunSlot):
                self._warm_pool.on_slot_lost(slot.warm)
        if launch is not None:
            self._restartable.pop(launch.n, None)
            self._fence.remove(launch.n)
            if launch.secrets is not None:
                remove_files(launch.secrets.folder)
            if launch.limits is not None:
                homes = self._homes
                if launch.walls is not None:
                    homes = cgroups.homes_of_team(homes, launch.walls.slots)
                owner = slot.first_n if isinstance(slot, RunSlot) else launch.n
                cgroups.clear(homes.folders, homes.prefix, owner)
            kept = slot.collect_output(launch)
            self._memory_guard.take_error(launch.n)
            end = make_ended(launch.n, self._clock, None, "lost", None, kept)
            if not self._stopping:
                fault = self._shim_health.on_shim_died(launch.stem, monotonic_ms())
                self._follow_shim_health()
                if fault:
                    # With a duration, the ledger knows that the task may have begun.
                    end = replace(end, fault=fault, took=end.ticks - slot.started_ticks)
            self._server.send_end(launch.n, self._encode(end))
        self._start_queued()

    def _list_shims(self) -> set[int | None]:
        return {slot.pid for slot in self._own_slots()} | self._warm_pool.shim_pids()

    def _own_slots(self) -> list[Slot]:
        """Returns the slots whose shims are children of the warden, without fork servers."""
        kept = [*self._reuse_pool.slots, *self._run_pool.slots, *self._team_pool.slots]
        return [*self._slots, *self._slot_table.endpoint_slots, *kept]

    def _follow_hidden_paths(self, launch: Launch) -> None:
        """Makes the next attempts without a team hide what this launch lists."""
        if launch.walls is None and isinstance(self._containment, PidNamespace):
            if (paths := launch.hidden or HiddenPaths()) != self._containment.hidden:
                self._containment.hidden = paths
                self._replace_shims()

    def _on_mounts_changed(self, mounts: Mounts) -> None:
        if mounts.check_for_changes():
            self._replace_shims()

    def _replace_shims(self) -> None:
        """Replaces the idle shims, so that the next attempt sees the current mounts. Running
        attempts keep theirs, and their shims are replaced afterwards."""
        for slot in self._slots:
            slot.has_old_mounts = slot.channel is not None
            if slot.has_old_mounts and slot.launch is None:
                self._kill_shim(slot, "")
        self._warm_pool.on_mounts_changed()
        self._reuse_pool.retire_all()
        self._run_pool.retire_all()
        self._team_pool.retire_all()

    # Housekeeping, and the end of the warden

    def _do_housekeeping(self) -> None:
        """Kills shims that do not answer, checks the pools, and reports the end of start
        errors."""
        self._loop.call_later(_HOUSEKEEPING_INTERVAL_MS, self._do_housekeeping)
        now = monotonic_ms()
        for slot in list(self._running.values()):
            if slot.deadline is not None and slot.deadline <= now and not slot.is_lost:
                self._kill_shim(slot, "its shim does not respond")
        self._warm_pool.check_timeouts()
        for pool in (self._reuse_pool, self._run_pool, self._team_pool):
            for slot in pool.check_timeouts(now):
                self._kill_shim(slot, "its shim does not end")
        if self._start_error and now - self._start_error_at >= _HOUSEKEEPING_INTERVAL_MS:
            self._start_error = ""
            log("attempts can be started again")
            self._report_trouble()

    def _watch_ephemeral_worker(self, pid: int) -> None:
        """Stops after the worker's death, because no other worker will ever end its endpoints.
        Tasks first finish or lose their leases."""
        has_tasks = any(slot.launch and slot.launch.slots for slot in self._running.values())
        if os.getppid() == pid or has_tasks:
            self._loop.call_later(
                _HOUSEKEEPING_INTERVAL_MS, lambda: self._watch_ephemeral_worker(pid)
            )
        else:
            self._stop(SIGNAL_GRACE_MS, "its ephemeral worker has died")

    def _on_signal(self, signals: socket.socket) -> None:
        signals.recv(4096)
        self._is_signalled = True
        self._stop(SIGNAL_GRACE_MS, "a signal was received")

    def _shut_down(self) -> None:
        """Sends the last notices and waits until all shims have ended. No attempt runs any more."""
        deadline = monotonic_ms() + 2_000
        if not self._server.has_worker:
            write_stop_mark(self._folder, self._clock.now(), left_attempts=False)
        self._server.flush_until(deadline)
        self._warm_pool.close()
        slots = self._own_slots()
        for slot in slots:
            if slot.channel is not None:
                slot.channel.close()
        for slot in slots:
            while not slot.reap():
                if monotonic_ms() >= deadline:
                    slot.kill()
                time.sleep(0.001)
        while not self._warm_pool.has_ended():
            time.sleep(0.001)


def _has_room(folder: str) -> bool:
    try:
        return bool(os.statvfs(folder).f_bavail)
    except OSError:
        return False


def _is_stem(stem: str) -> bool:
    """Returns True if the stem names files below the `attempts` folder."""
    return "\0" not in stem and all(part not in ("", ".", "..") for part in stem.split("/"))
