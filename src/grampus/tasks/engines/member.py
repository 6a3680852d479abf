"""What one member knows about its cluster, and what it needs from the module of an engine."""

from __future__ import annotations

import importlib
import re
import socket
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from importlib import metadata
from pathlib import Path
from typing import NamedTuple, Protocol, cast

from msgspec import Struct

from grampus.domain.training.gangs import split_address
from grampus.system.started_python import started_python
from grampus.tasks.failure import TaskFailure
from grampus.tasks.masking.cell_secrets import is_in_cell

LOOPBACK = "127.0.0.1"
#: The variable in which a worker passes the `Place` to the runner.
PLACE_VARIABLE = "_GRAMPUS_ENGINE"
#: The part of member 0's memory that is left to the task's own code and to the engine's head.
DRIVER_SHARE = 0.4


class Place(Struct, frozen=True, kw_only=True):
    """What was booked for a member."""

    #: The task's folder, as this member sees it.
    folder: str
    #: A folder on a local disk, which ends with the attempt.
    scratch: str
    cpus: int
    #: In bytes.
    memory: int
    certificate: str
    gpus: int = 0
    #: HOST:PORT of each member; none with `nodes: 1`.
    members: tuple[str, ...] = ()
    rank: int = 0
    #: Other teams share this machine's loopback address.
    is_isolated: bool = False

    def host_of(self, rank: int) -> str:
        return split_address(self.members[rank])[0] if self.members else LOOPBACK

    @property
    def host(self) -> str:
        return self.host_of(self.rank)

    @property
    def nodes(self) -> int:
        return len(self.members) or 1

    @property
    def executor_memory(self) -> int:
        return self.memory if self.rank else int(self.memory * (1 - DRIVER_SHARE))


class KernelFolders(Struct, frozen=True):
    """What helpers need from a notebook's kernel, beyond the task's folder."""

    cwd: str
    #: The root of its working copy, or "".
    copy: str
    #: The folder that `%pip` installs into, and the version of Python that it is for.
    packages: str
    python: str
    #: The entries of its `sys.path` that lie in these folders.
    imports: tuple[str, ...]


class Member(Struct, frozen=True, kw_only=True):
    engine: str
    place: Place
    secret: str
    #: The working directory of the task's code, and the folders of its `reads`.
    cwd: str
    reads: tuple[str, ...] = ()
    #: The task's `files`.
    files: tuple[str, ...] = ()
    #: The port of the engine's head. Helpers learn it from member 0.
    head_port: int = 0
    #: 0 if it is off.
    dashboard_port: int = 0
    #: The process to end if the engine dies, so that it doesn't wait forever; 0 in `local()`.
    driver: int = 0
    #: True if the task's `env` has OMP_NUM_THREADS.
    sets_threads: bool = False
    #: True in the Workbench, where each process of the kernel starts a new cluster.
    is_interactive: bool = False
    kernel: KernelFolders | None = None

    def __repr__(self) -> str:
        return f"Member({self.engine}, {self.place.rank})"

    @property
    def head(self) -> str:
        host = self.place.host_of(0)
        return f"[{host}]:{self.head_port}" if ":" in host else f"{host}:{self.head_port}"

    @property
    def key_file(self) -> str:
        """It has the certificate too."""
        return f"{self.place.scratch}/key.pem"

    @property
    def loss_file(self) -> Path:
        """A helper's executors write here why the task has to fail."""
        return Path(self.place.scratch, "loss")


class Started(Struct, frozen=True):
    """What a supervisor tells the runner."""

    error: str = ""
    #: Those by which the task's code finds the cluster.
    variables: dict[str, str] = {}
    #: Which helpers can't write to the folder, and the remedy.
    unshared: str = ""


class Program(NamedTuple):
    """A daemon of an engine."""

    name: str
    argv: list[str]
    #: What it prints once it is ready.
    ready: str
    #: Whether its later output belongs in the task's log.
    is_logged: bool = False
    #: A pattern for further files that belong there.
    log_files: str = ""
    #: A regular expression for what such a file may begin with, which is left out.
    log_header: bytes = b""
    #: How often it is started again if it ends before it is ready.
    restarts: int = 0
    #: The seconds between SIGTERM and SIGKILL, if it has files outside the scratch folder.
    grace: float = 0
    #: True if it waits for the head by itself, so that a helper can start it at once.
    starts_early: bool = False
    #: Returns a file that its executors have written to a folder that ends with them, or "".
    find_leftover: Callable[[], str] = str


class Engine(Protocol):
    def configure(self, member: Member) -> dict[str, str]:
        """Writes the settings, and returns the variables of the daemons and the task's code. Raises
        TaskFailure if something isn't installed."""

    def programs(self, member: Member) -> list[Program]:
        """They start one after the other. Member 0's first one is the head."""

    def client(self, variables: Mapping[str, str]) -> AbstractContextManager[None]:
        """Surrounds the task's function, and closes the connections that it leaves open."""


def load_engine(name: str) -> Engine:
    return cast(Engine, importlib.import_module(f"grampus.tasks.engines.{name}"))


def require_package(name: str, least: tuple[int, ...], requirement: str) -> None:
    wanted = f"{requirement}>={'.'.join(map(str, least))}"
    remedy = f"add {wanted} to the task's `requires`"
    if is_in_cell():
        remedy = f"run `%pip install '{wanted}'` in the Workbench, or {remedy}"
    try:
        version = metadata.version(name)
    except metadata.PackageNotFoundError:
        raise TaskFailure(f"{name} is not installed for {started_python()}: {remedy}") from None
    if tuple(map(int, re.findall(r"\d+", version))) < least:
        raise TaskFailure(f"{name} {version} is too old for `engine`: {remedy}")


def listen(host: str, port: int = 0) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return socket.create_server((host, port), family=family, backlog=512)


def free_port(host: str) -> int:
    with listen(host) as probe:
        return int(probe.getsockname()[1])
