"""Tells whether a model uses the GPUs that are reserved for its process."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from grampus.tasks.models.model import Model

#: A process that computes on a GPU has one of these open: NVIDIA, AMD, WSL, and others.
_DEVICES = ("/dev/nvidia", "/dev/kfd", "/dev/dxg", "/dev/dri/")
_OWN_PROCESS = Path("/proc/self")
_MOVE_IT = 'its code hasn\'t opened the GPU. Move it there, as with `.to("cuda")`'


def count_reserved_gpus() -> int:
    return len([each for each in os.environ.get("GRAMPUS_GPUS", "").split(",") if each])


def idle_gpu_warning(model: Model, has_predicted: bool) -> str:
    """Returns a warning if the model leaves a reserved GPU idle, else "". If its loader doesn't
    know, this shows only once the model `has_predicted`, because its code may move it late."""
    reserved, used = count_reserved_gpus(), model.gpus_used
    if not reserved:
        return ""
    if used is None and has_predicted and _may_use_gpu():
        model.gpus_used = used = reserved  # It needn't be looked up again.
    if used == 0 or (used is None and has_predicted):
        why = model.why_on_cpu or _MOVE_IT
        return f"a GPU is reserved, but the model runs on the CPU: {why}, or reserve no GPU"
    if used is not None and used < reserved:
        return f"{reserved} GPUs are reserved, but the model uses {used}: reserve fewer"
    return ""


def _may_use_gpu() -> bool:
    """Returns False only if this process has no GPU open, and no child that could have one."""
    try:
        for descriptor in (_OWN_PROCESS / "fd").iterdir():
            with suppress(OSError):  # It has been closed meanwhile.
                if os.readlink(descriptor).startswith(_DEVICES):
                    return True
        return any(each.read_text().strip() for each in _OWN_PROCESS.glob("task/*/children"))
    except OSError:
        return True
