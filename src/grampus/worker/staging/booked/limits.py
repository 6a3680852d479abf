"""Derives from a booked task what its attempt may use, and tells the libraries in it."""

from __future__ import annotations

from grampus.domain.resources.booking import WHOLE_GPU, gpu_share, is_enforced
from grampus.domain.workbench import is_interpreter
from grampus.domain.workflow import Serve, Task
from grampus.protocol import Invocation
from grampus.worker.core.journal_state import BookedRecord
from grampus.worker.process.warden_messages import Limits

#: The part of its share that JAX takes at its start. The context of CUDA needs the rest.
_JAX_PART = 0.9


def limits_of(task: Task, invocation: Invocation) -> Limits:
    # The first member of a gang usually writes for all of them, for as long as it runs.
    stall, defers_stall = task.stall or 0, invocation.rank > 0
    if not is_enforced(task):
        return Limits(stall=stall, defers_stall=defers_stall)
    memory, most = invocation.memory or task.resources.memory, task.resources.max_memory
    if is_interpreter(invocation.workflow):
        advice = "choose more under Kernel > Kernel Settings…"
    elif not most:
        advice = "raise resources.memory" + (", or set max_memory" if task.endpoint is None else "")
    else:
        advice = "raise resources.max_memory" if memory >= most else ""
    return Limits(memory, task.resources.cpu, stall, advice, defers_stall)


def record_of(task: Task, invocation: Invocation) -> BookedRecord:
    limits, share = limits_of(task, invocation), gpu_share(task.resources.gpu)
    notice, checkpoints = task.preemptible or 0, invocation.checkpoints
    return BookedRecord(invocation.gpus, share, notice, limits.memory, limits.cpu, checkpoints)


def thread_variables(task: Task, gpus: int) -> dict[str, str]:
    """Tells libraries how many processors a process has: they would start a thread for each
    processor of the machine. A task usually runs one process for each GPU."""
    if not task.resources.cpu or isinstance(task.action, Serve):  # A replica does that itself.
        return {}
    return {"OMP_NUM_THREADS": str(max(1, task.resources.cpu // 1000 // max(1, gpus)))}


def share_variables(task: Task) -> dict[str, str]:
    """Keeps JAX and TensorFlow from taking most of the memory of a shared GPU at their start."""
    share = task.resources.gpu / WHOLE_GPU
    if not 0 < share < 1:
        return {}
    return {
        "GRAMPUS_GPU_SHARE": f"{share:g}",
        "XLA_PYTHON_CLIENT_MEM_FRACTION": f"{_JAX_PART * share:.3f}",
        "TF_FORCE_GPU_ALLOW_GROWTH": "true",
    }
