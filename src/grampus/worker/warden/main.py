"""The warden: a small process that is the only parent of attempts, and outlives the worker.

It starts and ends attempts as the worker requests, and reports an attempt as over only when its
containment is empty (`process/warden_messages`). It holds the lock of its folder as long as any
process of its attempts is left, so that two wardens never own one folder. It has one thread, knows
nothing of workflows, and imports only what it needs for this. `attempts` starts and ends the
attempts; this module sets up the process: folder, lock, kind of containment and socket.

    python -m grampus.worker.warden --dir DIR/worker --slots N
"""

from __future__ import annotations

import argparse
import fcntl
import gc
import os
import signal
import socket
import sys
import time
from collections.abc import Callable

from grampus.errors import GrampusError, Refused
from grampus.rpc.file_limits import close_files_except
from grampus.system.worker_settings import AUTO
from grampus.worker.process import cgroup
from grampus.worker.process.cgroup import Cgroup
from grampus.worker.process.containment import (
    Containment,
    PidNamespace,
    Subreaper,
    become_subreaper,
)
from grampus.worker.process.limits import cgroups
from grampus.worker.process.limits.homes import find_homes
from grampus.worker.process.output.files import DEFAULT_CAP
from grampus.worker.process.output.interrupted_output import clear_slots
from grampus.worker.process.output.team_output import (
    take_interrupted,
)
from grampus.worker.process.pids import pid_numbers
from grampus.worker.process.process_tree import find_marked
from grampus.worker.process.secret_files import remove_all_files
from grampus.worker.process.shared_memory import (
    free_shared_memory,
)
from grampus.worker.process.slot import Slot
from grampus.worker.process.stderr_log import log
from grampus.worker.warden.attempts import WardenAttempts
from grampus.worker.warden.old_temporary_files import remove_old_temporary_files
from grampus.worker.warden.probe import PROBE_TIMEOUT_S, check_containment
from grampus.worker.warden.worker_connection import LOCK

#: Size of each of the two parts of the lock file.
_PART_BYTES = 4096


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="grampus.worker.warden")
    parser.add_argument("--dir", required=True, help="folder of the worker")
    parser.add_argument("--slots", required=True, type=int)
    kinds = ("auto", PidNamespace.name, Cgroup.name, Subreaper.name)
    parser.add_argument("--containment", choices=kinds, default="auto")
    parser.add_argument("--cgroup", default=AUTO, help="the setting of that name")
    parser.add_argument("--output-cap", type=int, default=DEFAULT_CAP, help="bytes per stream")
    parser.add_argument("--parent", type=int, help="process ID of the worker that starts it")
    parser.add_argument("--ephemeral", action="store_true", help="no other worker will follow")
    options = parser.parse_args(argv)
    if options.slots < 1 or options.output_cap < 4096:
        parser.error("at least one slot, and at least 4096 bytes of output")
    try:
        _serve(
            options.dir,
            options.slots,
            options.output_cap,
            options.containment,
            options.cgroup,
            options.parent,
            options.ephemeral,
        )
    except (GrampusError, OSError) as error:
        log(str(error))
        return error.exit_code if isinstance(error, GrampusError) else 70
    return 0


def _serve(
    folder: str,
    count: int,
    cap: int,
    kind: str,
    cgroup_setting: str,
    parent: int | None,
    is_ephemeral: bool,
) -> None:
    """Runs the warden until it has nothing left to do."""
    _close_descriptors()
    folder = os.path.abspath(folder)
    attempts = os.path.join(folder, "attempts")
    os.makedirs(attempts, 0o700, exist_ok=True)
    os.chmod(folder, 0o700)
    os.chdir("/")
    lock = _lock_folder(folder)
    instance = os.urandom(8).hex()
    _kill_leftovers(lock, instance)
    # If a shim dies, its processes become children of this process.
    become_subreaper()
    signals = _catch_signals()
    take_interrupted(folder)
    clear_slots(attempts, cap)
    remove_old_temporary_files(folder)
    # Before the containment is chosen, because this may move the warden to another cgroup.
    homes, why = find_homes(cgroup_setting, instance)
    _write_homes(lock, homes.folders)
    if why and cgroup_setting != AUTO:
        log(f"limits of memory are kept by watching: {why}")
    gc.collect()
    gc.freeze()
    containment = _choose_containment(kind, Slot(0, attempts, cap, instance), lock, instance)
    slots = [Slot(k, attempts, cap, instance) for k in range(count)]
    warden = WardenAttempts(slots, instance, lock, containment, folder, cap, homes)
    warden.run(signals, parent, is_ephemeral)
    free_shared_memory(folder)
    cgroups.clear(homes.folders, homes.prefix)
    if isinstance(containment, Cgroup):
        _remove_cgroup(containment)


def _close_descriptors() -> None:
    """Closes all inherited descriptors, so that none of them reaches an attempt."""
    close_files_except(())
    null = os.open(os.devnull, os.O_RDWR)
    os.dup2(null, 0)
    if null > 0:
        os.close(null)


def _lock_folder(folder: str) -> int:
    """Locks the folder. Blocks while processes of an earlier warden are left; the worker that
    started this process has its own timeout and ends it."""
    lock = os.open(os.path.join(folder, LOCK), os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        log("waiting: another warden still has attempts in this folder")
        fcntl.flock(lock, fcntl.LOCK_EX)
    return lock


def _kill_leftovers(lock: int, instance: str) -> None:
    """Kills the processes that an earlier warden left, and writes this one's instance to the lock
    file.

    The lock file names the instance of its owner and its cgroup. The processes of a killed owner
    may still exist: a dying PID namespace releases the lock a moment before it is empty.
    """
    before, folder = _read_owner(lock)
    is_logged = False
    while before:
        cleared = not cgroup.is_folder_of(folder, before) or cgroup.clear(folder)
        cleared &= cgroups.clear(_read_homes(lock), cgroups.prefix_of(before))
        pids = find_marked(before)
        if cleared and not pids:
            break
        for pid in pids:
            try:
                os.kill(pid, signal.SIGKILL)
            except (ProcessLookupError, PermissionError):
                continue
        if not is_logged:
            log(f"killing what an earlier warden left: {pids}" + ("" if cleared else f", {folder}"))
            is_logged = True
        time.sleep(0.01)
    if before:
        remove_all_files(before)
    os.ftruncate(lock, 0)
    _write_owner(lock, instance)


def _write_owner(lock: int, instance: str, folder: str = "") -> None:
    """Writes the owner of the lock: its instance, its cgroup `folder`, and the inode of the file,
    by which `_read_owner` recognizes a copy of the file."""
    os.pwrite(lock, f"{instance} {os.fstat(lock).st_ino}\n{folder}\n".encode(), 0)


def _read_owner(lock: int) -> tuple[str, str]:
    """Returns instance and cgroup of the previous owner. Both are "" if there was none, and in a
    copied folder, where the original may have a living warden."""
    owner, _, folder = _read_part(lock, 0).partition("\n")
    instance, _, inode = owner.partition(" ")
    return (instance, folder) if inode == str(os.fstat(lock).st_ino) else ("", "")


def _write_homes(lock: int, folders: list[str]) -> None:
    """Writes the cgroups below which the owner limits its attempts, behind the owner."""
    if folders:
        os.pwrite(lock, "\n".join(folders).encode(), _PART_BYTES)


def _read_homes(lock: int) -> list[str]:
    return [each for each in _read_part(lock, 1).splitlines() if os.path.isabs(each)]


def _read_part(lock: int, number: int) -> str:
    data = os.pread(lock, _PART_BYTES, number * _PART_BYTES)
    return data.rstrip(b"\0").decode("utf-8", "replace").strip()


def _catch_signals() -> socket.socket:
    """Returns a socket that gets a byte for each SIGTERM, SIGINT and SIGHUP."""
    ours, theirs = socket.socketpair()
    for sock in (ours, theirs):
        sock.setblocking(False)
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda *_: None)
    signal.set_wakeup_fd(theirs.detach(), warn_on_full_buffer=False)
    return ours


def _choose_containment(kind: str, slot: Slot, lock: int, instance: str) -> Containment:
    """Returns the requested containment; for `auto` the first kind in which a test attempt
    succeeds."""
    makers: list[tuple[str, Callable[[], Containment]]] = [
        (PidNamespace.name, PidNamespace),
        (Cgroup.name, lambda: _make_cgroup(lock, instance)),
    ]
    if not pid_numbers.can_choose_pids():
        makers.reverse()  # Else tasks whose processes have equal PIDs would share files by mistake.
    for name, make in makers:
        if kind in ("auto", name):
            try:
                return _make_tested(name, make, slot, lock)
            except Refused as error:
                if kind == name:
                    raise
                log(str(error))
    if kind == "auto":
        log(f"using containment {Subreaper.name}")
    return Subreaper()


def _make_cgroup(lock: int, instance: str) -> Containment:
    """Makes the cgroup after its name was written to the lock file, from which the next warden
    reads it."""
    containment = Cgroup(cgroup.folder_of(instance))
    _write_owner(lock, instance, containment.folder)
    try:
        containment.open()
    except OSError:
        _remove_cgroup(containment)
        raise
    return containment


def _remove_cgroup(containment: Cgroup) -> None:
    """Removes the cgroup. If that takes too long, the next warden does it."""
    deadline = time.monotonic() + PROBE_TIMEOUT_S
    while not cgroup.clear(containment.folder) and time.monotonic() < deadline:
        time.sleep(0.001)


def _make_tested(name: str, make: Callable[[], Containment], slot: Slot, lock: int) -> Containment:
    """Makes a containment and tests it. Raises Refused with the reason if it does not work here."""
    try:
        containment = make()
    except OSError as error:
        reason = error.strerror or str(error)
        raise Refused(f"containment {name} does not work here ({reason})") from None
    if reason := check_containment(containment, slot, lock):
        if isinstance(containment, Cgroup):
            _remove_cgroup(containment)
        raise Refused(f"containment {name} does not work here ({reason})")
    return containment


if __name__ == "__main__":
    sys.exit(main())
