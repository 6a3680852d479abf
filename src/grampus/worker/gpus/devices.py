"""What the drivers say about the GPUs of a machine, and how AMD's is asked."""

from __future__ import annotations

import glob
import os
from pathlib import Path

from msgspec import Struct


class Device(Struct, frozen=True):
    #: Its number on the machine.
    index: int
    #: "" if it is not known.
    uuid: str = ""
    name: str = ""
    #: In bytes.
    memory: int = 0
    used: int = 0
    #: In percent.
    busy: int = 0
    #: Why it does not work, or "".
    problem: str = ""
    #: Why it is not offered although it works, or "".
    obstacle: str = ""
    #: A fault that the driver has announced since the last reading, and won't repeat.
    event: str = ""
    #: False if the driver says that no process uses it.
    may_have_processes: bool = True


class Cuda(Struct, frozen=True):
    """What a new process gets from CUDA."""

    #: The UUID of each device, in CUDA's order.
    uuids: tuple[str, ...] = ()
    problem: str = ""


class Reading(Struct, frozen=True):
    devices: tuple[Device, ...] = ()
    is_amd: bool = False
    #: Why nothing is known about any device, or "".
    problem: str = ""
    cuda: Cuda = Cuda()


def count_nvidia() -> int:
    """Returns the number of NVIDIA's GPUs, without a call to their driver."""
    return len(glob.glob("/dev/nvidia[0-9]*"))


def amd_nodes(sysfs: str) -> list[dict[str, str]]:
    """Returns the properties of AMD's GPUs in the order of their numbers, without waking them."""
    paths = glob.glob(f"{sysfs}/class/kfd/kfd/topology/nodes/[0-9]*")
    nodes = []
    for path in sorted(paths, key=lambda path: int(os.path.basename(path))):
        try:
            lines = Path(path, "properties").read_text().splitlines()
        except OSError:
            continue  # A container may not read those of other GPUs, and ROCm skips them too.
        node = dict(line.partition(" ")[::2] for line in lines)
        if node.get("simd_count", "0") != "0":  # The others are processors.
            nodes.append(node)
    return nodes


def read_amd(sysfs: str) -> tuple[Device, ...]:
    return tuple(_read_amd(sysfs, index, node) for index, node in enumerate(amd_nodes(sysfs)))


def _read_amd(sysfs: str, index: int, node: dict[str, str]) -> Device:
    folder = Path(f"{sysfs}/class/drm/renderD{node.get('drm_render_minor')}/device")

    def optional(name: str) -> str:
        try:
            return (folder / name).read_text().strip()
        except OSError:
            return ""

    number = int(node.get("unique_id", 0))
    uuid = f"GPU-{number:016x}" if number else ""
    version = int(node.get("gfx_target_version", 0))
    target = f"gfx{version // 10_000}{version // 100 % 100:x}{version % 100:x}"
    name = f"{optional('product_name') or 'AMD'} {target}"
    try:
        memory, used = (int((folder / f"mem_info_vram_{n}").read_text()) for n in ("total", "used"))
    except (OSError, ValueError) as error:
        return Device(index, uuid, name, problem=f"its driver does not report on it: {error}")
    return Device(index, uuid, name, memory, used, int(optional("gpu_busy_percent") or 0))
