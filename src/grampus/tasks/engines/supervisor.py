"""The process beside the runner that owns a member's daemons, mounts and connections.

It reads a `Member` from stdin, and answers with `Started` on stdout. SIGTERM or the end of stdin
stops it, and so does another line, which says that the task's code has succeeded.
"""

from __future__ import annotations

import fcntl
import os
import select
import shutil
import signal
import socket
import ssl
import sys
import time
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import msgspec
from msgspec.structs import replace

from grampus.domain.run import AttemptState
from grampus.domain.training.engines import DROPPED_OUT_EXIT, LOCAL_PATHS_VARIABLE
from grampus.domain.training.gangs import split_address
from grampus.system import syscalls
from grampus.system.portable import IS_LINUX
from grampus.tasks.engines import helper_mlflow, link
from grampus.tasks.engines.daemons import START_TIMEOUT_S, Daemons, kill_descendants
from grampus.tasks.engines.folder import HelperFolder
from grampus.tasks.engines.helper_port import HelperPort
from grampus.tasks.engines.keys import tls_context, write_key
from grampus.tasks.engines.link import Hello, Order, Status, Welcome
from grampus.tasks.engines.local_disks import read_local_paths
from grampus.tasks.engines.member import Member, Started, free_port, load_engine
from grampus.tasks.engines.roll_call import RollCall, States, ask_servers
from grampus.tasks.engines.time_zone import use_time_zone
from grampus.tasks.failure import TaskFailure
from grampus.tasks.reports.run_warnings import report_loss, warn

_STARTING_PAUSE_S, _READY_PAUSE_S = 0.05, 0.2
_NOTE_INTERVAL_S = 30.0
_MAX_ERROR_CHARS = 2000


class Stopped(Exception):
    """The supervisor was asked to end."""


class DroppedOut(Exception):
    """A helper has lost member 0. Even during the start, that doesn't fail the task."""


class Supervisor:
    def __init__(self, member: Member) -> None:
        self._member, self._engine = member, load_engine(member.engine)
        self._has_started = False
        self._stray_files: set[str] = set()
        self._began = self._noted = time.monotonic()
        self._signals, writer = os.pipe()
        signal.signal(signal.SIGTERM, lambda *_: os.write(writer, b"."))

    def run(self) -> int:
        member = self._member
        try:
            with ExitStack() as cleanup:
                if member.is_interactive:
                    self._take_scratch()
                cleanup.callback(kill_descendants)
                write_key(member.key_file, member.secret, member.place.certificate)
                (self._help if member.place.rank else self._lead)(cleanup)
        except Stopped:
            return 0
        except DroppedOut as error:
            _note(f"it has lost {self._name(0)}: {error}")
            return DROPPED_OUT_EXIT
        except (TaskFailure, OSError) as error:
            if not self._has_started:
                self._answer(Started(error=str(error)))
            elif member.place.rank or not member.driver:
                _note(str(error))
            else:
                warn(f"its engine has failed: {error}")
                os.kill(member.driver, signal.SIGTERM)
            return DROPPED_OUT_EXIT
        return 0

    def _take_scratch(self) -> None:
        """Waits for the supervisor of the kernel's last process, and removes what it has left."""
        scratch = Path(self._member.place.scratch)
        lock = os.open(scratch, os.O_RDONLY)  # It stays open until this process ends.
        while True:
            with suppress(BlockingIOError):
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            if time.monotonic() > self._began + START_TIMEOUT_S:
                raise TaskFailure("its last cluster has not stopped: shut the kernel down")
            self._keep_waiting("the last cluster to stop")
        for entry in scratch.iterdir():
            (shutil.rmtree if entry.is_dir() else os.unlink)(entry)

    def _lead(self, cleanup: ExitStack) -> None:
        read_local_paths()  # A mistake fails with one node too.
        member = replace(self._member, head_port=free_port(self._member.place.host))
        variables = self._engine.configure(member)
        daemons = Daemons(self._engine.programs(member), variables, member.cwd)
        port = HelperPort(member)
        cleanup.callback(daemons.kill)
        cleanup.callback(self._report_stray_files, port)
        cleanup.callback(self._report_leftovers, daemons, port)
        cleanup.callback(self._report_losses_of_helpers, port)
        reported: dict[int, str] = {}
        cleanup.callback(self._warn_of_last_losses, port, reported)
        cleanup.callback(port.dismiss)
        if member.place.nodes > 1:
            port.open()
        reported |= self._wait_for_all(daemons, port)
        self._warn_of_losses(reported)
        self._warn_if_unguarded(port)
        self._answer(Started(variables=variables, unshared=self._describe_unshared(port)))
        while True:
            lost = {rank: why for rank, why in port.lost.copy().items() if rank not in reported}
            self._pause(_READY_PAUSE_S)
            daemons.advance()
            self._warn_of_losses(lost)
            reported |= lost
            if member.is_interactive:  # Its end would be too late.
                self._report_stray_files(port)

    def _wait_for_all(self, daemons: Daemons, port: HelperPort) -> dict[int, str]:
        """Returns the helpers that it has given up, each with the reason."""
        place = self._member.place
        helpers = range(1, place.nodes)
        roll = RollCall(place.members[0] if helpers else "", self._read_states, time.monotonic())
        while True:
            daemons.advance()
            port.is_head_ready = daemons.ready_count > 0
            gone, statuses = roll.absent | port.lost, port.statuses.copy()
            for rank, status in statuses.items():
                if status.error:
                    raise TaskFailure(f"on {self._name(rank)}, {status.error}")
            late = [x for x in helpers if x not in gone and not statuses.get(x, Status()).is_ready]
            if daemons.are_ready and not late:
                return gone
            roll.check([x for x in late if x not in statuses], time.monotonic())
            self._keep_waiting(self._name(late[0] if daemons.are_ready else 0))

    def _read_states(self) -> States:
        if self._member.is_interactive:  # Its helpers have nothing to fetch or install.
            return dict.fromkeys(range(self._member.place.nodes), AttemptState.RUNNING)
        return ask_servers()

    def _warn_of_losses(self, lost: dict[int, str]) -> None:
        for rank, why in sorted(lost.items()):
            warn(f"{self._name(rank)} {why}, so the others take over its work")

    def _warn_of_last_losses(self, port: HelperPort, reported: dict[int, str]) -> None:
        """Only after a success, because a cancellation ends the helpers too."""
        stdin = sys.stdin.fileno()
        if select.select([stdin], [], [], 0)[0] and os.read(stdin, 1):
            known = {*reported, *port.dismissed}
            self._warn_of_losses({x: why for x, why in port.lost.copy().items() if x not in known})

    def _warn_if_unguarded(self, port: HelperPort) -> None:
        statuses = port.statuses.copy()
        if ranks := [rank for rank, status in statuses.items() if not status.is_guarded]:
            warn(
                f"{self._name(min(ranks))} has neither user namespaces nor Landlock, so rows that"
                " its executors write to a local path would be silently lost. If you only write"
                f" to buckets or shared disks, set env.{LOCAL_PATHS_VARIABLE} to /"
            )

    def _report_stray_files(self, port: HelperPort) -> None:
        for rank, status in sorted(port.statuses.items()):
            if status.stray_file and status.stray_file not in self._stray_files:
                self._stray_files.add(status.stray_file)
                self._report_loss(
                    f"executors of {self._name(rank)} wrote {status.stray_file}, which the other"
                    " members can't see, so rows may be missing. Write results to a relative path,"
                    " let executors create their scratch files with `tempfile`, and list caches in"
                    f" env.{LOCAL_PATHS_VARIABLE}"
                )

    def _report_leftovers(self, daemons: Daemons, port: HelperPort) -> None:
        names = (daemons.find_leftover(), *(x.leftover for x in port.statuses.copy().values()))
        if name := next(filter(None, names), ""):
            self._report_loss(
                f"an executor wrote {name} to its own working directory, which isn't kept. To write"
                " to the task's folder from Java, Scala or `pipe`, pass an absolute path from the"
                " driver. Write scratch files to a temporary directory"
            )

    def _report_losses_of_helpers(self, port: HelperPort) -> None:
        for rank, status in sorted(port.statuses.copy().items()):
            if status.loss:
                self._report_loss(f"on {self._name(rank)}, {status.loss}")
                return

    def _read_loss(self) -> str:
        try:
            return self._member.loss_file.read_text(errors="replace")[:_MAX_ERROR_CHARS]
        except OSError:
            return ""

    def _report_loss(self, text: str) -> None:
        """In the Workbench, no result depends on it yet, and the user is there to see it."""
        (warn if self._member.is_interactive else report_loss)(text)

    def _describe_unshared(self, port: HelperPort) -> str:
        for rank, status in sorted(port.statuses.items()):
            if status.obstacle:
                return (
                    f"the task's folder is read-only for {self._name(rank)}, because"
                    f" {status.obstacle}. Until then, let executors write to a bucket"
                )
        return ""

    def _help(self, cleanup: ExitStack) -> None:
        peer, welcome = self._join()
        # Member 0 takes the end of this connection for the end of the executors.
        cleanup.callback(peer.close)
        try:
            self._work(peer, welcome, cleanup)
        except (TaskFailure, OSError) as error:
            if not self._has_started:
                _exchange(peer, Status(error=str(error)[:_MAX_ERROR_CHARS]))
            raise

    def _work(self, peer: ssl.SSLSocket, welcome: Welcome, cleanup: ExitStack) -> None:
        folder = HelperFolder(self._member, welcome, partial(self._connect, "folder"), cleanup)
        if folder.is_guarded and folder.has_own_disks:
            _note(
                "executors can't write to this worker's own disks. Use relative paths for results,"
                f" and list folders for caches in env.{LOCAL_PATHS_VARIABLE}"
            )
        member = replace(self._member, head_port=welcome.head_port, cwd=folder.cwd)
        if welcome.kernel:
            sys.path[:0] = welcome.kernel.imports
            os.environ["PYTHONPATH"] = os.pathsep.join(sys.path)
            os.environ["PYTHONDONTWRITEBYTECODE"] = "1"  # That would cost more than it saves.
        use_time_zone(welcome.time_zone, member.place.scratch)
        if welcome.mlflow:
            connect = partial(self._connect, "mlflow")
            helper_mlflow.forward(welcome.mlflow, connect, member.place.scratch)
        variables = self._engine.configure(member)
        programs = self._engine.programs(member)
        daemons = Daemons(programs, variables, member.cwd)
        cleanup.callback(daemons.kill)
        while True:
            if daemons.are_ready and not self._has_started:
                self._answer(Started())
            status = Status(self._has_started, folder.obstacle, is_guarded=folder.is_guarded)
            order = _exchange(peer, replace(status, stray_file=folder.find_stray_file()))
            self._pause(0)
            if order.step == "stop":
                status = replace(status, leftover=daemons.find_leftover(), loss=self._read_loss())
                _exchange(peer, replace(status, stray_file=folder.find_stray_file(is_last=True)))
                return
            folder.check()
            if order.step == "work" or programs[0].starts_early:
                daemons.advance()

    def _join(self) -> tuple[ssl.SSLSocket, Welcome]:
        """It needs no deadline, because a helper ends with member 0."""
        while True:
            try:
                peer = self._connect("status")
                return peer, link.receive(peer, Welcome)
            except OSError as error:
                self._keep_waiting(f"member 0 at {self._member.place.members[0]} ({error})")

    def _connect(self, purpose: link.Purpose) -> ssl.SSLSocket:
        place = self._member.place
        with socket.create_connection(split_address(place.members[0]), link.SILENCE_S) as plain:
            peer = link.secure(plain, tls_context(self._member.key_file, is_server=False))
        link.send(peer, Hello(place.rank, purpose))
        return peer

    def _keep_waiting(self, whom: str) -> None:
        now = time.monotonic()
        if now > self._noted + max(_NOTE_INTERVAL_S, self._noted - self._began):
            self._noted = now
            _note(f"waiting for {whom}")
        self._pause(_STARTING_PAUSE_S if self._noted == self._began else _READY_PAUSE_S)

    def _pause(self, seconds: float) -> None:
        if select.select([sys.stdin.fileno(), self._signals], [], [], seconds)[0]:
            raise Stopped

    def _answer(self, started: Started) -> None:
        self._has_started = True
        with suppress(BrokenPipeError):
            print(msgspec.json.encode(started).decode(), flush=True)

    def _name(self, rank: int) -> str:
        return f"member {rank} at {self._member.place.host_of(rank)}"


def _exchange(peer: ssl.SSLSocket, status: Status) -> Order:
    try:
        link.send(peer, status)
        return link.receive(peer, Order)
    except OSError as error:
        raise DroppedOut(error) from None


def _note(text: str) -> None:
    with suppress(BrokenPipeError):
        print(f"grampus: {text}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    if IS_LINUX:
        syscalls.become_subreaper()
    sys.exit(Supervisor(msgspec.json.decode(sys.stdin.buffer.readline(), type=Member)).run())
