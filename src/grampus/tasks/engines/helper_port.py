"""Member 0's port, at which helpers report their status, and reach its folder and its MLflow."""

from __future__ import annotations

import socket
import ssl
import subprocess
import threading
from contextlib import suppress

from grampus.domain.training.gangs import split_address
from grampus.tasks.engines import helper_mlflow, link
from grampus.tasks.engines.folder import NO_SFTP_SERVER, find_sftp_server
from grampus.tasks.engines.keys import tls_context
from grampus.tasks.engines.link import Hello, Order, Status, Welcome
from grampus.tasks.engines.local_disks import describe_disks, identity
from grampus.tasks.engines.member import Member, listen
from grampus.tasks.engines.time_zone import find_time_zone

_MAX_HANDSHAKES = 64
#: How long an answer is held back while a helper starts, and afterward.
_STARTING_PAUSE_S, _READY_PAUSE_S = 0.05, 0.5
_STOP_TIMEOUT_S = 5.0


class HelperPort:
    """Each connection has a thread."""

    def __init__(self, member: Member) -> None:
        self._member, self._sftp_server = member, find_sftp_server()
        self.is_head_ready = False
        #: By rank: what each helper has said last, and why it was given up.
        self.statuses: dict[int, Status] = {}
        self.lost: dict[int, str] = {}
        #: The ranks that have answered the order to stop. They end up in `lost` too.
        self.dismissed: set[int] = set()
        self._file_servers: dict[int, list[subprocess.Popen[bytes]]] = {}
        self._changed, self._is_stopping = threading.Condition(), threading.Event()
        self._handshakes = threading.Semaphore(_MAX_HANDSHAKES)
        self._context = tls_context(member.key_file, is_server=True)

    def open(self) -> None:
        listener = listen(*split_address(self._member.place.members[0]))
        threading.Thread(target=self._accept, args=[listener], daemon=True).start()

    def dismiss(self) -> None:
        """Gives the helpers a moment to end by themselves, with complete logs."""
        self._is_stopping.set()
        with self._changed:
            self._changed.wait_for(lambda: set(self.statuses) <= set(self.lost), _STOP_TIMEOUT_S)

    def _accept(self, listener: socket.socket) -> None:
        while True:
            with suppress(ConnectionError):
                plain, _ = listener.accept()
                self._handshakes.acquire()
                threading.Thread(target=self._serve, args=[plain], daemon=True).start()

    def _serve(self, plain: socket.socket) -> None:
        with suppress(OSError), plain:
            try:
                peer = link.secure(plain, self._context)
            finally:
                self._handshakes.release()
            with peer:
                hello = link.receive(peer, Hello)
                if hello.purpose == "status":
                    self._serve_status(peer, hello.rank)
                elif hello.purpose == "folder":
                    self._serve_folder(peer, hello.rank)
                elif hello.rank not in self.lost:
                    helper_mlflow.serve_helper(peer)

    def _serve_status(self, peer: ssl.SSLSocket, rank: int) -> None:
        if rank in self.statuses or self._is_stopping.is_set():
            return  # A kernel's helper is looking for the next cluster.
        folder = self._member.place.folder
        obstacle = "" if self._sftp_server else f"on member 0, {NO_SFTP_SERVER}"
        welcome = Welcome(
            self._member.head_port,
            folder,
            identity(folder),
            obstacle,
            describe_disks(),
            self._member.kernel,
            find_time_zone(),
            helper_mlflow.own_settings(),
        )
        self.statuses[rank] = Status()
        try:
            link.send(peer, welcome)
            is_stopping = False
            while True:
                status = self.statuses[rank] = link.receive(peer, Status)
                if is_stopping:
                    self.dismissed.add(rank)
                pause = _READY_PAUSE_S if status.is_ready else _STARTING_PAUSE_S
                if is_stopping := self._is_stopping.wait(pause):
                    link.send(peer, Order("stop"))
                else:
                    link.send(peer, Order("work" if self.is_head_ready else "wait"))
        except TimeoutError:
            self._give_up(rank, f"was silent for {link.SILENCE_S:g} s")
        except OSError:
            self._give_up(rank, "has ended")

    def _give_up(self, rank: int, why: str) -> None:
        with self._changed:
            for server in self._file_servers.get(rank, ()):
                server.kill()
            self.lost[rank] = why
            self._changed.notify_all()

    def _serve_folder(self, peer: ssl.SSLSocket, rank: int) -> None:
        ours, theirs = link.stream_pair()
        with ours:
            with theirs, self._changed:
                if self._sftp_server is None or rank in self.lost:
                    return
                server = subprocess.Popen(
                    [self._sftp_server], stdin=theirs.fileno(), stdout=theirs.fileno()
                )
                self._file_servers.setdefault(rank, []).append(server)
            link.relay(peer, ours, is_to_server=True)
