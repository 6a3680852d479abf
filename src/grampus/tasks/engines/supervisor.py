"""The process beside the runner that owns a member's daemons, mounts and connections.

It reads a `Member` from stdin, and answers with `Started` on stdout. SIGTERM or the end of stdin
stops it.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import ssl
import sys
import time
from contextlib import ExitStack, suppress
from functools import partial

import msgspec
from msgspec.structs import replace

from grampus.domain.training.engines import DROPPED_OUT_EXIT
from grampus.domain.training.gangs import split_address
from grampus.system import syscalls
from grampus.system.portable import IS_LINUX
from grampus.tasks.engines import link
from grampus.tasks.engines.daemons import Daemons, kill_descendants
from grampus.tasks.engines.folder import HelperFolder
from grampus.tasks.engines.helper_port import HelperPort
from grampus.tasks.engines.keys import tls_context, write_key
from grampus.tasks.engines.link import Hello, Order, Status, Welcome
from grampus.tasks.engines.member import Member, Started, free_port, load_engine
from grampus.tasks.failure import TaskFailure
from grampus.tasks.run_warnings import warn

_STARTING_PAUSE_S, _READY_PAUSE_S = 0.05, 0.2
_NOTE_INTERVAL_S = 30.0
#: A member that fails to start has this long to report its own error, which says more.
_REPORT_S = 10.0


class Stopped(Exception):
    """The supervisor was asked to end."""


class Supervisor:
    def __init__(self, member: Member) -> None:
        self._member, self._engine = member, load_engine(member.engine)
        self._has_started = False
        self._began = self._noted = time.monotonic()
        self._signals, writer = os.pipe()
        signal.signal(signal.SIGTERM, lambda *_: os.write(writer, b"."))

    def run(self) -> int:
        member = self._member
        try:
            with ExitStack() as cleanup:
                cleanup.callback(kill_descendants)
                write_key(member.key_file, member.secret, member.place.certificate)
                (self._help if member.place.rank else self._lead)(cleanup)
        except Stopped:
            return 0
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

    def _lead(self, cleanup: ExitStack) -> None:
        member = replace(self._member, head_port=free_port(self._member.place.host))
        variables = self._engine.configure(member)
        daemons = Daemons(self._engine.programs(member), variables, member.cwd)
        port = HelperPort(member)
        cleanup.callback(daemons.kill)
        cleanup.callback(port.dismiss)
        if member.place.nodes > 1:
            port.open()
        self._wait_for_all(daemons, port)
        self._answer(Started(variables=variables, unshared=self._describe_unshared(port)))
        reported: set[int] = set()
        while True:
            lost = set(port.lost) - reported
            self._pause(_READY_PAUSE_S)
            daemons.advance()
            for rank in sorted(lost):
                warn(f"{self._name(rank)} {port.lost[rank]}, so the others take over its work")
            reported |= lost

    def _wait_for_all(self, daemons: Daemons, port: HelperPort) -> None:
        helpers = range(1, self._member.place.nodes)
        while True:
            daemons.advance()
            port.is_head_ready = daemons.ready_count > 0
            if lost := sorted(port.lost):
                self._pause(_REPORT_S)
                raise TaskFailure(f"{self._name(lost[0])} {port.lost[lost[0]]}")
            late = [x for x in helpers if not port.statuses.get(x, Status()).is_ready]
            if daemons.are_ready and not late:
                return
            self._keep_waiting(self._name(late[0] if daemons.are_ready else 0))

    def _describe_unshared(self, port: HelperPort) -> str:
        for rank, status in sorted(port.statuses.items()):
            if status.obstacle:
                return (
                    f"the task's folder is read-only for {self._name(rank)}, because"
                    f" {status.obstacle}. Until then, let executors write to a bucket"
                )
        return ""

    def _help(self, cleanup: ExitStack) -> None:
        peer = self._join()
        welcome = link.receive(peer, Welcome)
        folder = HelperFolder(self._member, welcome, partial(self._connect, "folder"), cleanup)
        member = replace(self._member, head_port=welcome.head_port, cwd=folder.cwd)
        variables = self._engine.configure(member)
        daemons = Daemons(self._engine.programs(member), variables, member.cwd)
        # Member 0 takes the end of this connection for the end of the executors.
        cleanup.callback(peer.close)
        cleanup.callback(daemons.kill)
        while True:
            if daemons.are_ready and not self._has_started:
                self._answer(Started())
            try:
                link.send(peer, Status(self._has_started, folder.obstacle))
                order = link.receive(peer, Order)
            except OSError as error:
                raise TaskFailure(f"it has lost {self._name(0)}: {error}") from None
            self._pause(0)
            if order.step == "stop":
                return
            folder.check()
            if order.step == "work":
                daemons.advance()

    def _join(self) -> ssl.SSLSocket:
        while True:
            try:
                return self._connect("status")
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
        if now > self._began + link.JOIN_TIMEOUT_S:
            raise TaskFailure(f"it has waited {link.JOIN_TIMEOUT_S / 60:g} minutes for {whom}")
        if now > self._noted + _NOTE_INTERVAL_S:
            self._noted = now
            _note(f"waiting for {whom}")
        self._pause(_STARTING_PAUSE_S)

    def _pause(self, seconds: float) -> None:
        if select.select([sys.stdin.fileno(), self._signals], [], [], seconds)[0]:
            raise Stopped

    def _answer(self, started: Started) -> None:
        self._has_started = True
        with suppress(BrokenPipeError):
            print(msgspec.json.encode(started).decode(), flush=True)

    def _name(self, rank: int) -> str:
        return f"member {rank} at {self._member.place.host_of(rank)}"


def _note(text: str) -> None:
    print(f"grampus: {text}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    if IS_LINUX:
        syscalls.become_subreaper()
    sys.exit(Supervisor(msgspec.json.decode(sys.stdin.buffer.readline(), type=Member)).run())
