"""The shim of a slot: parent of one attempt after another, and the last process of each.

It is forked from the warden and never executes another program. It starts an attempt, limits the
size of its output files, ends it on request or at its timeout, and reports it as ended when the
shim has no child left and the containment is empty: then no process of the attempt is left. When
the connection to the warden ends, the shim kills the running attempt and exits. What an attempt
uses is limited and measured by `limits`.

It receives `Launch`, `Halt`, `WatchStall` and `PrepareNext`, and sends `Ended`, which the warden
forwards to the worker, and `StillAlive`. Their tags must not change, because warm shims of this
release may be connected to a running warden of an earlier one.
"""

from __future__ import annotations

import contextlib
import errno
import gc
import os
import select
import signal
import socket
import sys
import time
import traceback
from typing import Literal, NoReturn

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from grampus.clock import Clock, SystemClock
from grampus.errors import ProtocolError
from grampus.rpc.file_limits import close_files_except
from grampus.rpc.wire.frames import FrameReader, frame
from grampus.system.core_dumps import CORE_DUMPS, forbid_for_good
from grampus.system.syscalls import SessionSpawner
from grampus.worker.process.background_jobs import (
    files_being_written,
    find_job,
    find_unfinished_job,
)
from grampus.worker.process.channel import FRAME_LIMIT, receive_bytes
from grampus.worker.process.containment import Containment, SharedMounts, enter_with_walls
from grampus.worker.process.interruption import STOP_SIGNALS, Interruption
from grampus.worker.process.isolation.walls import Walls
from grampus.worker.process.limits.cgroups import AttemptCgroup, Homes
from grampus.worker.process.limits.meter import Breach, Meter
from grampus.worker.process.limits.spawn import spawn_in
from grampus.worker.process.oom_score import prefer_children
from grampus.worker.process.output.files import CollectedOutput, SlotFiles, remove_path
from grampus.worker.process.output.order_sampler import MIN_INTERVAL_MS, OrderSampler
from grampus.worker.process.output.pipes import OutputPipes
from grampus.worker.process.process_tree import MARK
from grampus.worker.process.secret_files import link_files, make_files, remove_files, write_values
from grampus.worker.process.stderr_log import log
from grampus.worker.process.warden_messages import Ended, Launch, LaunchSecrets, Limits, WatchStall

#: Interval between two reports that an attempt has processes which KILL has not ended.
STUCK_INTERVAL_MS = 10_000
#: How often the output of an attempt is checked: normally, while it grows fast, and for an endpoint
#: that writes little. Of those there may be 200, most of them idle.
_CHECK_INTERVAL_MS, _FAST_CHECK_INTERVAL_MS, _ENDPOINT_CHECK_INTERVAL_MS = 250, 50, 1_000
_MIN_KILL_INTERVAL_MS, _MAX_KILL_INTERVAL_MS = 5, 500
#: How long other processes may outlive the main one. After `exec > >(tee log)`, a script ends
#: before `tee` has passed on its last lines.
_LINGER_MS = 500
#: The same for a task that writes a dataset. It fails if one of its jobs has to be killed, so
#: libraries' helpers need time to exit, even Spark's JVM.
_WRITER_LINGER_MS = 10_000
#: The limit of `Ended.unfinished`.
_MAX_UNFINISHED = 16
#: Shorter start-ups aren't reported, because each report costs a ledger command.
_MIN_STARTUP_MS = 250
_RESET = {
    *(signal.SIGPIPE, signal.SIGXFSZ, signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT),
    *(signal.SIGCHLD, signal.SIGUSR1, signal.SIGUSR2, signal.SIGTSTP, signal.SIGTTIN),
    *(signal.SIGTTOU, signal.SIGALRM, signal.SIGCONT),
}
#: These errors mean that the machine lacks a resource now, not that the launch message is wrong.
_RESOURCE_ERRORS = (
    *(errno.EAGAIN, errno.ENOMEM, errno.ENFILE, errno.EMFILE),
    *(errno.ENOSPC, errno.EDQUOT, errno.EIO),
)

#: Why a shim has ended an attempt; `exit` if it has not.
_Cause = Literal["exit", "timeout", "end", "memory", "stall"]


class Halt(Struct, frozen=True, array_like=True, tag="halt"):
    """Ends the running attempt: TERM after `notice` ms, KILL `grace` ms later. Of several requests
    the earliest times count."""

    grace: int
    notice: int = 0
    #: Whether the whole warden stops.
    is_stopping: bool = False


class PrepareNext(Struct, frozen=True, array_like=True, tag="stand-by"):
    """No launch is waiting in the warden, so the shim has time to prepare the next attempt."""


class StillAlive(Struct, frozen=True, array_like=True, tag="struggling"):
    """KILL was sent STUCK_INTERVAL_MS ago, and processes of attempt `n` still exist."""

    n: int


class RunningAttempt:
    """The state of the running attempt. Times whose names end with `_at` are in monotonic ms."""

    __slots__ = (
        *("began", "cause", "exit", "kill_at", "kill_interval", "launch", "next_check_at"),
        *("next_kill_at", "next_sample_at", "next_stuck_at", "pid", "sampler", "timeout_at"),
        *("error", "interruption", "killed_job", "meter", "started_at", "unfinished"),
    )

    def __init__(self, launch: Launch, pid: int, now: int, began: int) -> None:
        self.launch = launch
        self.pid = pid
        #: Time of its start in ms since boot.
        self.began = began
        #: Exit code of the main process; None until it has been reaped.
        self.exit: int | None = None
        self.started_at = now
        self.cause: _Cause = "exit"
        #: Which limit it has broken, or "".
        self.error = ""
        self.unfinished: tuple[bytes, ...] = ()
        self.killed_job = ""
        self.interruption = Interruption(now, launch.fails_on_term)
        self.meter: Meter | None = None
        #: When it gets TERM: at its timeout, or at the end of its notice.
        self.timeout_at = None if launch.timeout is None else now + launch.timeout
        #: When the grace ends. Set when TERM is sent, or when the main process has ended.
        self.kill_at: int | None = None
        #: When KILL is sent again. Set when it is sent for the first time.
        self.next_kill_at: int | None = None
        self.kill_interval = _MIN_KILL_INTERVAL_MS
        self.next_stuck_at = 0
        self.next_check_at = now + _FAST_CHECK_INTERVAL_MS
        #: When the sizes of its streams are sampled next; the sampler is made for the first time.
        self.next_sample_at = now + MIN_INTERVAL_MS
        self.sampler: OrderSampler | None = None

    def next_deadline(self) -> int:
        """Returns when `_check_attempt` must run next, if no message arrives and no child ends
        before."""
        if self.next_kill_at is not None:
            return min(self.next_kill_at, self.next_stuck_at, self.next_check_at)
        soonest = min(self.next_check_at, self.next_sample_at)
        if self.kill_at is not None:
            soonest = min(soonest, self.kill_at)
        elif self.timeout_at is not None:
            soonest = min(soonest, self.timeout_at)
        return soonest


def run_shim(
    containment: Containment,
    sock: socket.socket,
    keep: int,
    files: SlotFiles,
    mark: str,
    passed: int | None,
    kind: type[Shim],
    homes: Homes,
    walls: Walls | None,
) -> NoReturn:
    """Runs the shim in a process that was just forked from the warden, and exits.

    `keep` is a descriptor that stays open as long as the shim lives; attempts inherit `passed`.
    """
    code = 70
    try:
        close_files_except({sock.fileno(), keep, passed})
        if passed is not None:
            os.set_inheritable(passed, True)
        for number in STOP_SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        try:
            enter_with_walls(containment, walls)
        except OSError as error:
            print(f"{containment.name}: {error}", file=sys.stderr, flush=True)
            os._exit(code)
        shim = kind(containment, sock, files, mark)
        shim.homes = homes
        shim.serve()
        code = 0
    except BaseException:
        traceback.print_exc()
        sys.stderr.flush()
    finally:
        os._exit(code)


class Shim:
    #: Where it makes the cgroups of attempts with limits.
    homes = Homes()

    def __init__(
        self, containment: Containment, sock: socket.socket, files: SlotFiles, mark: str
    ) -> None:
        self._containment = containment
        self._sock = sock
        self._mark = mark
        #: Files of the slot for attempts without secrets, and for those with secrets.
        self._shared_files, self._private_files = files, files.for_secrets()
        self._files = self._private_files
        self._use_files(files)
        self._clock = SystemClock()
        self._poll = select.poll()
        #: The pipes of the process; None while there is none.
        self._pipes: OutputPipes | None = None
        self._spawner = SessionSpawner((), _RESET)
        self._frames = FrameReader(FRAME_LIMIT)
        self._decode = msgspec.msgpack.Decoder(Launch | Halt | WatchStall | PrepareNext).decode
        self._encode = msgspec.msgpack.Encoder().encode
        self._attempt: RunningAttempt | None = None
        #: Folder with secrets of the running attempt, "" if it has none.
        self._secret_folder = ""
        #: The descriptors to which the files in that folder link, under Landlock.
        self._secret_values: list[int] = []
        #: The cgroup of the attempt that is being started.
        self._cgroup: AttemptCgroup | None = None
        #: Whether the connection to the warden has ended.
        self._warden_gone = False

    def _use_files(self, files: SlotFiles) -> None:
        """Makes these the files of the next attempt."""
        if files is self._files:
            return
        self._files = files
        self._base_env = {"GRAMPUS_OUTPUT": files.output, MARK: self._mark}
        self._extra_env_with_spec = {**self._base_env, "GRAMPUS_SPEC": files.spec}

    def serve(self) -> None:
        """Runs attempts until the warden has gone and no process of an attempt is left."""
        wake, alarm = socket.socketpair()
        wake.setblocking(False)
        alarm.setblocking(False)
        for number in (signal.SIGCHLD, *STOP_SIGNALS):
            signal.signal(number, lambda *_: None)
        signal.set_wakeup_fd(alarm.fileno(), warn_on_full_buffer=False)
        self._sock.setblocking(True)
        poll = self._poll
        poll.register(wake, select.POLLIN)
        poll.register(self._sock, select.POLLIN)
        gc.freeze()
        while self._attempt is not None or not self._warden_gone:
            attempt = self._attempt
            wait = self._on_idle() if attempt is None else self._time_to_check(attempt)
            for fd, _ in poll.poll(wait):
                if fd == wake.fileno():
                    self._on_signals(wake.recv(4096))
                elif self._pipes is not None and fd in self._pipes.readers:
                    continue  # `_check_attempt` reads them.
                elif fd != self._sock.fileno():
                    self._on_other_readable()
                elif not self._on_readable():
                    poll.unregister(self._sock)
                    self._warden_gone = True
                    self._halt(0)
            if self._attempt is not None:
                self._check_attempt(self._attempt)
        signal.set_wakeup_fd(-1)  # Its socket is closed now.

    def _on_signals(self, numbers: bytes) -> None:
        if (attempt := self._attempt) is None:
            return
        now = _monotonic_ms()
        attempt.interruption.search_handlers(now, has_news=True)
        if any(map(numbers.__contains__, STOP_SIGNALS)):
            attempt.interruption.on_signal(now)

    def _time_to_check(self, attempt: RunningAttempt) -> int:
        if attempt.interruption.ended_at is not None:
            return max(0, attempt.interruption.held_until - _monotonic_ms())
        deadline = attempt.next_deadline()
        if self._pipes is not None and self._pipes.paused_until is not None:
            deadline = min(deadline, self._pipes.paused_until)
        return max(0, deadline - _monotonic_ms())

    def _on_prepare_next(self) -> None:
        """Does nothing here: a cold attempt has nothing that could be prepared."""

    def _on_other_readable(self) -> None:
        """Called for a descriptor that a subclass has added to `_poll`."""

    def _on_idle(self) -> int | None:
        """Called while no attempt runs. Returns after how many ms to call it again; None means
        never."""
        return None

    def _on_readable(self) -> bool:
        """Handles the messages that have arrived. Returns False at the end of the connection."""
        try:
            data = receive_bytes(self._sock)
            payloads = self._frames.feed(data)
            messages = [self._decode(payload) for payload in payloads]
        except (OSError, ProtocolError, msgspec.DecodeError):
            return False
        for message in messages:
            match message:
                case Launch():
                    self._launch(message)
                case Halt(grace, notice, is_stopping):
                    self._halt(grace, notice, is_stopping)
                case WatchStall(n):
                    if (attempt := self._attempt) is not None and attempt.launch.n == n:
                        attempt.meter = attempt.meter or self._make_meter(attempt)
                        attempt.meter.watches_stall = True
                case PrepareNext():
                    self._on_prepare_next()
        return bool(data)

    # Starting an attempt

    def _launch(self, launch: Launch) -> None:
        try:
            self._use_files(self._shared_files if launch.secrets is None else self._private_files)
            self._files.prepare(launch.spec, launch.stem)
            if launch.limits is not None:
                remove_path(self._files.stop)
                self._cgroup = self._make_cgroup(launch.n, launch.limits)
        except OSError as error:
            self._refuse(launch, f"cannot make its files: {error}", ours=True)
            return
        try:
            if launch.mounts:
                self._containment.mount_folders(launch.mounts, launch.read_only)
        except OSError as error:
            self._refuse(launch, f"cannot mount its folder: {_reason(error)}", ours=True)
            return
        try:
            os.chdir(launch.cwd)
        except (OSError, ValueError) as error:
            why = f"cannot enter the folder {launch.cwd!r}: {_reason(error)}"
            self._refuse(launch, why, is_resource_error(error))
            return
        try:
            pid = self._start(launch)
        except (OSError, ValueError) as error:
            program = launch.argv[0] if launch.argv else ""
            self._refuse(
                launch, f"cannot start {program!r}: {_reason(error)}", is_resource_error(error)
            )
            return
        self._check_pids(pid)
        self._attempt = RunningAttempt(launch, pid, _monotonic_ms(), self._clock.ticks())
        assert self._pipes is not None
        self._pipes.pause(self._attempt.started_at)
        if launch.limits is not None:
            self._attempt.meter = self._make_meter(self._attempt)

    def _make_cgroup(self, n: int, limits: Limits) -> AttemptCgroup | None:
        """Returns None if the attempt needs no cgroup, or has to be watched instead."""
        if not (self.homes.memory and (limits.memory or limits.cpu)):
            return None
        try:
            return AttemptCgroup(self.homes, n, limits.memory, limits.cpu)
        except OSError as error:
            log(f"attempt {n} gets no cgroup, and is watched instead: {error}")
            return None

    def _make_meter(self, attempt: RunningAttempt) -> Meter:
        cgroup, self._cgroup = self._cgroup, None
        streams = self._files.stdout, self._files.stderr
        return Meter(attempt.launch, attempt.started_at, streams, cgroup)

    def _check_pids(self, pid: int) -> None:
        """Called when an attempt has started, with the PID of its main process."""
        self._containment.check_pids(pid)

    def _spawn(self, launch: Launch, secrets: int | None = None) -> int:
        """Starts the process. It inherits `secrets`, a descriptor from which it reads values."""
        if not launch.argv or not launch.argv[0]:
            raise ValueError("the command is empty")
        program = find_program(launch.argv[0], launch.env.get("PATH"))
        env = {**launch.env, **self._extra_env(launch)}
        if secrets is not None:
            os.set_inheritable(secrets, True)
            env["GRAMPUS_SECRETS"] = str(secrets)
        if launch.slots:
            return self._execute(program, launch.argv, env)
        with prefer_children():
            return self._execute(program, launch.argv, env)

    def _execute(self, program: str, argv: list[str], env: dict[str, str]) -> int:
        streams = self._open_pipes()
        if self._cgroup is not None:
            return spawn_in(self._cgroup, streams, _RESET, program, argv, env)
        if self._spawner.streams != streams:
            self._spawner = SessionSpawner(streams, _RESET)
        return self._spawner.spawn(program, argv, env)

    def _open_pipes(self) -> tuple[int, int]:
        """Returns stdout and stderr for a new process. They are not reused, because an attempt can
        hand them to a process outside, such as the master of an SSH connection."""
        self._close_pipes()
        self._pipes = OutputPipes(self._files, self._poll)
        return self._pipes.writers

    def _close_pipes(self) -> None:
        if self._pipes is not None:
            self._pipes.close()
            self._pipes = None

    def _start(self, launch: Launch) -> int:
        """Starts the attempt and returns its PID. Raises OSError or ValueError."""
        if launch.secrets is not None:
            return self._start_with_secrets(launch, launch.secrets)
        if not CORE_DUMPS.is_forbidden:
            return self._spawn(launch)
        with CORE_DUMPS.allowed():
            return self._spawn(launch)

    def _start_with_secrets(self, launch: Launch, secrets: LaunchSecrets) -> int:
        CORE_DUMPS.forbid()
        self._secret_folder = secrets.folder
        is_hidden = secrets.is_hidden or launch.walls is not None
        if is_hidden and isinstance(self._containment, SharedMounts):
            link_files(secrets, self._secret_values)
        else:
            make_files(secrets, self._containment.hide_folder)
        if launch.spec is None:
            pid = self._spawn(launch)
        else:
            fd = write_values(self._encode({"values": secrets.values, "files": secrets.files}))
            try:
                pid = self._spawn(launch, fd)
            finally:
                os.close(fd)
        forbid_for_good(pid)
        return pid

    def _remove_secrets(self) -> None:
        """Removes the result and the files with values of an attempt with secrets that is over."""
        if self._files is self._private_files:
            self._files.discard_output()
        while self._secret_values:
            os.close(self._secret_values.pop())
        if not self._secret_folder:
            return
        try:
            self._containment.show_folder(self._secret_folder)
        except OSError:
            pass  # It was not hidden, or the attempt has unmounted it.
        remove_files(self._secret_folder)
        self._secret_folder = ""

    def _extra_env(self, launch: Launch) -> dict[str, str]:
        env = self._base_env if launch.spec is None else self._extra_env_with_spec
        return env if launch.limits is None else {**env, "GRAMPUS_STOP": self._files.stop}

    def _refuse(self, launch: Launch, error: str, ours: bool) -> None:
        """Reports that the attempt could not be started. With `ours` the cause is this machine, and
        the warden tries again; else it is the launch message."""
        os.chdir("/")
        if launch.mounts:
            self._containment.unmount_folders()
        self._close_pipes()
        self._remove_secrets()
        if self._cgroup is not None:
            self._cgroup.remove()
            self._cgroup = None
        cause: Literal["unable", "spawn"] = "unable" if ours else "spawn"
        now, ticks = self._clock.now(), self._clock.ticks()
        self._send(Ended(launch.n, now, cause, None, error, 0, 0, False, ticks=ticks))

    # Ending an attempt

    def _check_attempt(self, attempt: RunningAttempt) -> None:
        """Reports the attempt if it is over. Else sends the signals and makes the checks that are
        due."""
        if attempt.interruption.ended_at is not None or self._reap(attempt):
            self._finish(attempt)
            return
        now = _monotonic_ms()
        attempt.interruption.search_handlers(now, has_news=False)
        assert self._pipes is not None
        self._pipes.check(now)
        if attempt.next_kill_at is None:
            # While the attempt is being ended, all of its processes have the grace. If its main
            # process ended by itself, the others only get a moment to finish their output.
            if attempt.kill_at is not None:
                if now >= attempt.kill_at:
                    self._start_killing(attempt, now)
            elif attempt.exit is not None:
                commits = attempt.launch.writes_dataset and attempt.exit == 0
                linger = _WRITER_LINGER_MS if commits and find_job(os.getpid()) else _LINGER_MS
                attempt.kill_at = now + min(linger, attempt.launch.grace)
            elif attempt.timeout_at is not None and now >= attempt.timeout_at:
                self._terminate(attempt, "timeout", attempt.launch.grace)
        elif now >= attempt.next_kill_at:
            self._kill(attempt, now)
        if attempt.next_kill_at is not None and now >= attempt.next_stuck_at:
            attempt.next_stuck_at = now + STUCK_INTERVAL_MS
            self._send(StillAlive(attempt.launch.n))
        slow = _CHECK_INTERVAL_MS if attempt.launch.slots else _ENDPOINT_CHECK_INTERVAL_MS
        if now >= attempt.next_check_at:
            self._containment.check_pids()
            fast = self._files.enforce_caps()
            attempt.next_check_at = now + (_FAST_CHECK_INTERVAL_MS if fast else slow)
            attempt.meter = attempt.meter or self._make_meter(attempt)
            if breach := attempt.meter.check(now):
                self._on_breach(attempt, breach)
        if now >= attempt.next_sample_at:
            if attempt.sampler is None:
                files = self._files
                attempt.sampler = OrderSampler(files.stdout, files.stderr, attempt.launch.env)
            wait = attempt.sampler.sample(slow)
            # Samples share the wake-up for the checks, unless a task has just written.
            is_sooner = attempt.launch.slots and wait < slow
            attempt.next_sample_at = now + wait if is_sooner else attempt.next_check_at

    def _on_breach(self, attempt: RunningAttempt, breach: Breach) -> None:
        """Ends an attempt that has broken a limit. One that is being ended keeps its cause."""
        cause, error = breach
        if cause == "stall" and (attempt.cause != "exit" or attempt.exit is not None):
            return
        if attempt.cause == "exit":
            attempt.cause, attempt.error = cause, error
        if attempt.next_kill_at is None:
            self._terminate(attempt, cause, attempt.launch.grace if cause == "stall" else 0)

    def _halt(self, grace: int, notice: int = 0, is_stopping: bool = False) -> None:
        """Ends the running attempt as `Halt` says. Does nothing if none runs or KILL was sent
        already."""
        attempt = self._attempt
        if attempt is None:
            return
        interruption = attempt.interruption
        interruption.is_stopping |= is_stopping
        if interruption.ended_at is not None:
            wait = grace if interruption.is_stopping else 0
            interruption.held_until = min(interruption.held_until, _monotonic_ms() + wait)
            return
        if self._reap(attempt):
            return
        if attempt.next_kill_at is not None:
            return
        if attempt.kill_at is not None:
            attempt.kill_at = min(attempt.kill_at, _monotonic_ms() + notice + grace)
        elif attempt.exit is None and notice:
            self._give_notice(attempt, "end")
            term_at = _monotonic_ms() + notice
            attempt.timeout_at = min(term_at, attempt.timeout_at or term_at)
        elif attempt.exit is None:
            self._terminate(attempt, "end", grace)
        else:
            attempt.kill_at = _monotonic_ms()

    def _give_notice(self, attempt: RunningAttempt, cause: _Cause) -> None:
        """Records the first cause of the end, and creates the file GRAMPUS_STOP."""
        if attempt.cause == "exit":
            attempt.cause = cause
        if attempt.launch.limits is not None:
            with contextlib.suppress(OSError):  # TERM follows all the same.
                os.close(os.open(self._files.stop, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))

    def _terminate(self, attempt: RunningAttempt, cause: _Cause, grace: int) -> None:
        """Sends TERM to all processes of the attempt; with a grace of 0 ms KILL at once."""
        now = _monotonic_ms()
        self._give_notice(attempt, cause)
        attempt.kill_at = now + grace
        if grace <= 0:
            self._start_killing(attempt, now)
            return
        self._containment.signal(signal.SIGTERM)
        # A stopped process handles TERM only after it has been continued.
        self._containment.signal(signal.SIGCONT)

    def _start_killing(self, attempt: RunningAttempt, now: int) -> None:
        if (attempt.cause, attempt.exit) == ("exit", 0):
            files = files_being_written(os.getpid(), attempt.launch.cwd)
            attempt.unfinished = tuple(files[:_MAX_UNFINISHED])
            if attempt.launch.writes_dataset:
                attempt.killed_job = find_unfinished_job(os.getpid())
        attempt.next_stuck_at = now + STUCK_INTERVAL_MS
        self._kill(attempt, now)

    def _kill(self, attempt: RunningAttempt, now: int) -> None:
        """Sends KILL to all processes of the attempt. Those forked meanwhile get the next KILL,
        after an interval that doubles each time."""
        self._containment.signal(signal.SIGKILL)
        attempt.next_kill_at = now + attempt.kill_interval
        attempt.kill_interval = min(2 * attempt.kill_interval, _MAX_KILL_INTERVAL_MS)

    def _reap(self, attempt: RunningAttempt) -> bool:
        """Reaps the children that have ended. Returns True if no child is left and the containment
        is empty."""
        try:
            while True:
                if attempt.meter is None:
                    pid, status = os.waitpid(-1, os.WNOHANG)
                else:
                    pid, status, usage = os.wait4(-1, os.WNOHANG)
                    if pid:
                        attempt.meter.on_reaped(usage)
                if pid == 0:
                    return False
                if pid == attempt.pid:
                    attempt.exit = os.waitstatus_to_exitcode(status)
        except ChildProcessError:
            return self._containment.is_empty()

    def _finish(self, attempt: RunningAttempt) -> None:
        """Reports an attempt that is over, once it is clear whether it was interrupted."""
        now, interruption = _monotonic_ms(), attempt.interruption
        assert self._pipes is not None
        self._pipes.drain()
        self._pipes.pause(now)
        if attempt.cause == "exit" and attempt.launch.slots and not self._warden_gone:
            if interruption.ended_at is None:
                interruption.on_exit(now, attempt.exit, attempt.launch.grace)
            if not interruption.is_settled(now):
                return
            if interruption.has_happened:
                attempt.cause = "end"
        self._report(attempt)

    def _report(self, attempt: RunningAttempt) -> None:
        self._attempt = None
        os.chdir("/")  # Leave its folder, which may be removed or unmounted now.
        if attempt.launch.mounts:
            self._containment.unmount_folders()
        self._close_pipes()
        if attempt.sampler is not None:
            attempt.sampler.sample(0)
        secrets = attempt.launch.secrets
        kept = self._files.collect(attempt.launch.stem, None if secrets is None else secrets.clean)
        self._remove_secrets()
        n, cause, code = attempt.launch.n, attempt.cause, attempt.exit
        ended = make_ended(n, self._clock, attempt.began, cause, code, kept)
        if (meter := attempt.meter) is not None:
            error = attempt.error
            # A script goes on when one of its children is killed, and may even exit with 0.
            if (breach := meter.oom_kill()) and cause == "exit":
                cause, error = breach
            peak, cpu = meter.finish(_monotonic_ms())
            ended = replace(ended, cause=cause, error=error or ended.error, peak=peak, cpu=cpu)
        if attempt.unfinished or attempt.killed_job:
            ended = replace(ended, unfinished=attempt.unfinished, killed_job=attempt.killed_job)
        if attempt.launch.spec is not None and (startup := self._measure_startup(ended)):
            ended = replace(ended, startup=startup)
        self._send(ended)

    def _measure_startup(self, ended: Ended) -> int:
        """Returns `Ended.startup`. The runner touches the spec's file after the import."""
        if ended.took is None or ended.took < _MIN_STARTUP_MS:
            return 0
        try:
            called_at = os.stat(self._files.spec).st_mtime_ns // 1_000_000
        except OSError:
            return 0
        startup = ended.took - (ended.at - called_at)
        return startup if _MIN_STARTUP_MS <= startup <= ended.took else 0

    def _send(self, message: Ended | StillAlive) -> None:
        if self._warden_gone:
            return
        try:
            self._sock.sendall(frame(self._encode(message)))
        except OSError:
            return  # The warden has gone. `_on_readable` detects it.


def make_ended(
    n: int,
    clock: Clock,
    began: int | None,
    cause: _Cause | Literal["lost"],
    code: int | None,
    kept: CollectedOutput,
) -> Ended:
    """Returns the notice for an attempt that was started and is over. `began` is in ms since
    boot."""
    ticks = clock.ticks()
    took = None if began is None else ticks - began
    return Ended(
        n, clock.now(), cause, code, kept.error, kept.stdout, kept.stderr, kept.output, kept.small,
        ticks, took, kept.is_clean,
    )  # fmt: skip


def find_program(program: str, path: str | None) -> str:
    """Returns the path of a program, found in PATH like a shell does.

    Raises FileNotFoundError with the PATH that was searched.
    """
    if "/" in program:
        return program
    path = path or os.defpath
    for folder in path.split(":"):
        found = f"{folder or '.'}/{program}"
        if os.access(found, os.X_OK) and os.path.isfile(found):
            return found
    raise FileNotFoundError(2, f"no such program in PATH ({path})")


def is_resource_error(error: OSError | ValueError) -> bool:
    return isinstance(error, OSError) and error.errno in _RESOURCE_ERRORS


def _reason(error: OSError | ValueError) -> str:
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return str(error)


def _monotonic_ms() -> int:
    """Returns monotonic ms for timeouts. Time in suspend does not count, because nothing computes
    then."""
    return time.monotonic_ns() // 1_000_000
