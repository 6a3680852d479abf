"""The process that asks the drivers about the GPUs, because a call to a driver can hang for good.

For each line on stdin it prints a `Reading` as one line of JSON. For the line `cuda` it prints a
`Cuda` instead, which is current only in a new process.

    python -m grampus.worker.gpus.reader /sys
"""

from __future__ import annotations

import ctypes
import os
import signal
import sys
import uuid
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import msgspec
import pynvml as nvml
from msgspec.structs import replace

from grampus.system.process_log import start_child_logging
from grampus.worker.gpus.devices import Cuda, Device, Reading, count_nvidia, read_amd

_PR_SET_PDEATHSIG = 1
_FAULTS = (nvml.NVML_ERROR_GPU_IS_LOST, nvml.NVML_ERROR_RESET_REQUIRED)
#: Xid errors that programs cause, according to NVIDIA's device plugin for Kubernetes.
_APPLICATION_XIDS = (13, 31, 43, 45, 68, 109)
_MAX_EVENTS = 1_000
#: NVML_FI_DEV_GET_GPU_RECOVERY_ACTION and its values, which older versions of pynvml don't name.
_RECOVERY_FIELD = 230
_RECOVERIES = {1: "a reset", 2: "a reboot", 4: "a reset", 6: "a reset", 7: "a reboot"}


class Drivers:
    def __init__(self, sysfs: str) -> None:
        self._sysfs = sysfs
        self._is_open = False
        #: The set of events of each GPU that has one, by number.
        self._events: dict[int, Any] = {}

    def read(self) -> Reading:
        """Returns NVIDIA's GPUs, or AMD's if there are none."""
        problem = "the driver of NVIDIA finds no GPU"
        try:
            if devices := self._read_nvidia():
                return Reading(devices)
        except nvml.NVMLError as error:
            self._close()
            problem = f"the driver of NVIDIA does not work: {error}"
            if error.value == nvml.NVML_ERROR_LIBRARY_NOT_FOUND:
                problem = "no driver of NVIDIA (libnvidia-ml.so.1) or AMD (/sys/class/kfd) is found"
            elif count_nvidia():  # The graphics of an AMD processor must not take their place.
                return Reading(problem=problem)
        if devices := read_amd(self._sysfs):
            return Reading(devices, is_amd=True)
        return Reading(problem=problem)

    def _read_nvidia(self) -> tuple[Device, ...]:
        if not self._is_open:
            nvml.nvmlInit()
            self._is_open = True
        devices = tuple(
            replace(_read_device(index), event=self._read_events(index))
            for index in range(nvml.nvmlDeviceGetCount())
        )
        if not devices or any(each.problem for each in devices):
            self._close()  # A GPU cannot be reset, nor found again, while the library is open.
        return devices

    def _read_events(self, index: int) -> str:
        """Returns a fault that the driver has announced for a GPU since the last call, or ""."""
        with suppress(nvml.NVMLError):  # There is no further event, or the driver has none at all.
            if index not in self._events:
                handle = nvml.nvmlDeviceGetHandleByIndex(index)
                events = self._events[index] = nvml.nvmlEventSetCreate()
                nvml.nvmlDeviceRegisterEvents(handle, nvml.nvmlEventTypeXidCriticalError, events)
                nvml.nvmlDeviceRegisterEvents(handle, nvml.nvmlEventTypeDoubleBitEccError, events)
            for _ in range(_MAX_EVENTS):
                event = nvml.nvmlEventSetWait_v2(self._events[index], 1)
                if event.eventType == nvml.nvmlEventTypeDoubleBitEccError:
                    return "an uncorrectable memory error"
                if event.eventData not in _APPLICATION_XIDS:
                    return f"Xid {event.eventData}"
        return ""

    def _close(self) -> None:
        while self._events:
            with suppress(nvml.NVMLError):
                nvml.nvmlEventSetFree(self._events.popitem()[1])
        if self._is_open:
            self._is_open = False
            with suppress(nvml.NVMLError):
                nvml.nvmlShutdown()


def _read_device(index: int) -> Device:
    try:
        handle = nvml.nvmlDeviceGetHandleByIndex(index)
        names = nvml.nvmlDeviceGetUUID(handle), nvml.nvmlDeviceGetName(handle)
        if (_optional(nvml.nvmlDeviceGetMigMode, handle) or [0])[0]:
            return Device(index, *names, obstacle="it is in MIG mode")
        if recovery := _optional(_needed_recovery, handle):
            return Device(index, *names, problem=f"the driver says that it needs {recovery}")
        total, used = _optional(_memory, handle) or (0, 0)
        computing = _optional(nvml.nvmlDeviceGetComputeRunningProcesses_v3, handle)
        drawing = _optional(nvml.nvmlDeviceGetGraphicsRunningProcesses_v3, handle)
        rates = _optional(nvml.nvmlDeviceGetUtilizationRates, handle)
    except nvml.NVMLError as error:
        if error.value == nvml.NVML_ERROR_NO_PERMISSION:
            return Device(index, obstacle="this account may not use it")
        return Device(index, problem=str(error))
    busy, is_idle = 0 if rates is None else rates.gpu, computing == [] and not drawing
    return Device(index, names[0], names[1], total, used, busy, may_have_processes=not is_idle)


def _memory(handle: Any) -> tuple[int, int]:
    """Returns the total and the used bytes. A GPU with unified memory has the machine's."""
    try:
        memory = nvml.nvmlDeviceGetMemoryInfo(handle)
    except nvml.NVMLError as error:
        if error.value != nvml.NVML_ERROR_NOT_SUPPORTED:
            raise
        return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), 0
    return memory.total, memory.used


def _needed_recovery(handle: Any) -> str | None:
    (field,) = nvml.nvmlDeviceGetFieldValues(handle, [_RECOVERY_FIELD])
    return None if field.nvmlReturn else _RECOVERIES.get(field.value.uiVal)


def _optional(ask: Callable[[Any], Any], handle: Any) -> Any:
    """Returns None if the driver has no such figure, unless it says that the GPU has failed."""
    try:
        return ask(handle)
    except nvml.NVMLError as error:
        if error.value in _FAULTS:
            raise
        return None


def _open_cuda() -> Cuda:
    """Opens the driver as a task would. It creates no context, so it takes no memory of a GPU."""
    try:
        cuda, count, found = ctypes.CDLL("libcuda.so.1"), ctypes.c_int(), []
        _call(cuda, "cuInit", 0)
        _call(cuda, "cuDeviceGetCount", ctypes.byref(count))
        for number in range(count.value):
            device, data = ctypes.c_int(), ctypes.create_string_buffer(16)
            _call(cuda, "cuDeviceGet", ctypes.byref(device), number)
            _call(cuda, "cuDeviceGetUuid", data, device)
            found.append(f"GPU-{uuid.UUID(bytes=data.raw)}")
        nvml.nvmlInit()  # NCCL needs it too.
    except (OSError, AttributeError, nvml.NVMLError) as error:
        return Cuda(problem=f"new processes cannot use CUDA: {error}")
    return Cuda(tuple(found), "" if found else "CUDA finds no GPU")


def _call(cuda: ctypes.CDLL, function: str, *arguments: object) -> None:
    if code := getattr(cuda, function)(*arguments):
        text = ctypes.c_char_p()
        with suppress(AttributeError):
            cuda.cuGetErrorString(code, ctypes.byref(text))
        detail = f" ({text.value.decode(errors='replace')})" if text.value else ""
        raise OSError(f"{function} returned error {code}{detail}")


def main() -> None:
    # While it hangs, it would not notice the end of stdin.
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
    drivers = Drivers(sys.argv[1])
    for line in sys.stdin:
        answer = _open_cuda() if line.strip() == "cuda" else drivers.read()
        print(msgspec.json.encode(answer).decode(), flush=True)


if __name__ == "__main__":
    start_child_logging()
    main()
