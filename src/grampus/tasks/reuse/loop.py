"""The main loop of a process that runs one attempt after another.

It starts as the process of its first attempt. After each attempt it sends its shim the exit code,
and why it cannot run another one, or "". Then it receives the variables that differ in the next
attempt, or None if it has to exit as part of the last one. Each message is one msgpack datagram.
The interpreter that `python` names may have another release of grampus, so they must not change.
"""

from __future__ import annotations

import _thread
import ctypes
import os
import sys
import time

import msgspec

from grampus.domain.definition.polling import NOT_YET_EXIT
from grampus.tasks import runner
from grampus.tasks.reuse.log_descriptors import LogDescriptors
from grampus.tasks.reuse.process_state import ProcessState
from grampus.tasks.secret_values import receive_secrets
from grampus.tasks.startup.own_layer import has_installed

#: How much more than after its first attempt a process may use: bytes of memory, and descriptors.
MAX_MEMORY_GROWTH, MAX_DESCRIPTOR_GROWTH = 512 << 20, 100
#: After this time a process is replaced, so that it does not keep what it has imported forever.
MAX_AGE_S = 3600.0
_PAGE = os.sysconf("SC_PAGE_SIZE")

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(dict[str, str] | None).decode
_flush_c_streams = ctypes.CDLL(None).fflush


def serve(shim: int) -> int:
    """Runs attempts until the process has to end, and returns the exit code of the last one. `shim`
    is the descriptor of the connection."""
    os.set_inheritable(shim, False)
    if secrets := os.environ.pop("GRAMPUS_SECRETS", ""):
        receive_secrets(int(secrets))  # They are the same in all its attempts.
    pid = os.getpid()
    logs = LogDescriptors()
    state, limits = ProcessState(), Limits()
    while True:
        code = runner.main(hooks=state)
        if code not in (0, NOT_YET_EXIT) or os.getpid() != pid:
            return code
        try:
            reason = _end_attempt(state, limits, logs)
            if reason:
                os.write(shim, _encode((code, reason)))
                return code
            os.write(shim, _encode((code, "")))
            data = os.read(shim, 1 << 16)
        except OSError:
            return code  # The task has closed the connection.
        if not data:
            return code
        logs.attach()
        variables = _decode(data)
        if variables is None:
            return code
        state.begin(variables)


def _end_attempt(state: ProcessState, limits: Limits, logs: LogDescriptors) -> str:
    """Prepares the process to wait for another attempt. Returns why it cannot run one, or ""."""
    try:
        if reason := find_leftovers() or state.restore():
            return reason
        descriptors = list(map(int, os.listdir("/proc/self/fd")))
        if reason := limits.exceeded(len(descriptors)):
            return reason
        _flush_c_streams(None)
        logs.detach(descriptors)
    except (OSError, ValueError):
        return "it closed stdout, stderr or a descriptor that it had not opened"
    return ""


def find_leftovers() -> str:
    """Returns what the attempt has left running, or "". The shim finds processes that have lost
    their parent."""
    if _thread._count() and _thread._count() > _count_progress_monitors():
        return "it left threads running"
    if has_installed():
        return "it installed packages"
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return ""
    return "" if _has_only_models() else "it left processes behind"


def _has_only_models() -> bool:
    """Returns True if all children belong to loaded models, which are idle between calls."""
    models = sys.modules.get("grampus.tasks.models.isolation.process")
    if models is None:
        return False
    import psutil

    return all(child.pid in models.running for child in psutil.Process().children())


def _count_progress_monitors() -> int:
    """Returns the number of threads that tqdm keeps for good. They only refresh open bars."""
    threading = sys.modules.get("threading")
    threads = threading.enumerate() if threading else []
    return sum(type(each).__module__.endswith("tqdm._monitor") for each in threads)


class Limits:
    """Limits the age of this process, and what it uses beyond the needs of its first attempt."""

    def __init__(self) -> None:
        self._until = time.monotonic() + MAX_AGE_S
        self._statm = os.open("/proc/self/statm", os.O_RDONLY)
        self._first: tuple[int, int] | None = None

    def exceeded(self, descriptors: int) -> str:
        """Returns the limit that is exceeded, or "". `descriptors` is the number of open ones."""
        memory = int(os.pread(self._statm, 256, 0).split()[1]) * _PAGE
        if self._first is None:
            self._first = memory, descriptors
        if memory - self._first[0] > MAX_MEMORY_GROWTH:
            return f"its memory has grown by more than {MAX_MEMORY_GROWTH >> 20} MiB"
        if descriptors - self._first[1] > MAX_DESCRIPTOR_GROWTH:
            return f"it left more than {MAX_DESCRIPTOR_GROWTH} files open"
        return "it is an hour old" if time.monotonic() > self._until else ""
