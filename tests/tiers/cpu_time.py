"""Measures the CPU time of this process and of everything that it starts."""

import ctypes
import os
import platform
import struct

_PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
_SOFTWARE, _TASK_CLOCK, _ATTRIBUTES_SIZE, _FLAGS_OFFSET = 1, 1, 128, 40
#: Children inherit the counter. `exclude_kernel` lets any user open it, and a clock ignores it.
_INHERIT, _EXCLUDE_KERNEL, _CLOSE_ON_EXEC = 1 << 1, 1 << 5, 1 << 3


def _open_counter():
    """Returns the descriptor of a counter in the kernel, or -1 if this machine allows none."""
    if platform.machine() not in _PERF_EVENT_OPEN:
        return -1
    attributes = ctypes.create_string_buffer(_ATTRIBUTES_SIZE)
    struct.pack_into("IIQ", attributes, 0, _SOFTWARE, _ATTRIBUTES_SIZE, _TASK_CLOCK)
    struct.pack_into("Q", attributes, _FLAGS_OFFSET, _INHERIT | _EXCLUDE_KERNEL)
    number = _PERF_EVENT_OPEN[platform.machine()]
    return ctypes.CDLL(None).syscall(number, attributes, 0, -1, -1, _CLOSE_ON_EXEC)


class CpuTime:
    """Wardens and gateways outlive their parents, so `os.times` misses them. A performance counter
    doesn't. `os.times` is the fallback for containers that forbid such counters."""

    def __init__(self):
        self._counter = _open_counter()

    def seconds(self):
        if self._counter < 0:
            return sum(os.times()[:4])
        (nanoseconds,) = struct.unpack("Q", os.read(self._counter, 8))
        return nanoseconds / 1e9

    def close(self):
        if self._counter >= 0:
            os.close(self._counter)
