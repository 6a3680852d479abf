"""Finds the files of the machine's GPU driver, which an image needs and cannot contain.

They are those of the CDI specifications for GPUs, as `nvidia-ctk cdi generate` writes them. Without
one, NVIDIA's libraries are found by their names. Hooks of a specification are not run: they create
links to libraries and update the loader's cache, and `LD_LIBRARY_PATH` does both here.
"""

from __future__ import annotations

import logging
import os
import platform
import shutil
import struct
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

import msgspec
from msgspec import Struct

log = logging.getLogger("grampus.worker")

CDI_FOLDERS = ("/etc/cdi", "/var/run/cdi")
LIBRARY_FOLDERS = (f"/usr/lib/{platform.machine()}-linux-gnu", "/usr/lib64", "/usr/lib/wsl/lib")
_LIBRARIES = (
    "libcuda.so*", "libcudadebugger.so*", "libnvcuvid.so*", "libnvoptix.so*", "libnvidia-ml.so*",
    "libnvidia-ptxjitcompiler.so*", "libnvidia-nvvm*.so*", "libnvidia-gpucomp.so*",
    "libnvidia-opencl.so*", "libnvidia-encode.so*", "libnvidia-cfg.so*", "libdxcore.so*",
)  # fmt: skip
#: Magic, offset and number of the sections; type, offset, size and link of a section.
_ELF_HEADER, _ELF_SECTION = struct.Struct("<6s34xQ12xH"), struct.Struct("<4xI16xQQI20x")
_SHT_DYNAMIC, _DT_SONAME = 6, 14


class GpuDriver(Struct, frozen=True):
    #: Paths on the machine by each name under which programs load them.
    libraries: dict[str, str] = {}
    #: Paths on the machine by their paths in the image.
    files: dict[str, str] = {}
    devices: dict[str, str] = {}
    variables: dict[str, str] = {}


class _Mount(Struct, rename="camel"):
    host_path: str
    container_path: str


class _Node(Struct, rename="camel"):
    path: str
    host_path: str = ""


class _Edits(Struct, rename="camel"):
    env: list[str] | None = None
    device_nodes: list[_Node] | None = None
    mounts: list[_Mount] | None = None


class _Device(Struct, rename="camel"):
    container_edits: _Edits | None = None


class _Specification(Struct, rename="camel"):
    kind: str
    devices: list[_Device] | None = None
    container_edits: _Edits | None = None


def find_driver(
    cdi_folders: Sequence[str] = CDI_FOLDERS, library_folders: Sequence[str] = LIBRARY_FOLDERS
) -> GpuDriver:
    """Returns the driver as it is installed now; an empty one on a machine without GPUs."""
    files: dict[str, str] = {}
    devices: dict[str, str] = {}
    variables: dict[str, str] = {}
    for found in _specifications(cdi_folders):
        common = found.container_edits or _Edits()
        variables |= (line.partition("=")[::2] for line in common.env or ())
        for edits in (common, *(each.container_edits or _Edits() for each in found.devices or ())):
            files |= {each.container_path: each.host_path for each in edits.mounts or ()}
            devices |= {each.path: each.host_path or each.path for each in edits.device_nodes or ()}
    files = {inside: path for inside, path in files.items() if os.path.exists(path)}
    libraries = [path for inside, path in files.items() if ".so" in Path(inside).suffixes]
    # After an upgrade of the driver, a specification still names the libraries that have versions
    # of their own, such as libnvidia-egl-gbm, but not that of CUDA.
    if not any(Path(path).name.startswith("libcuda.so") for path in libraries):
        folders = map(Path, library_folders)
        named = [str(p) for each in folders for name in _LIBRARIES for p in each.glob(name)]
        libraries += named
        if named and (program := shutil.which("nvidia-smi")):
            files["/usr/bin/nvidia-smi"] = program
    # All of /dev is shared, so only devices that get another name need a mount.
    devices = {to: path for to, path in devices.items() if to != path and os.path.exists(path)}
    return GpuDriver(_by_name(libraries), files, devices, variables)


def missing_module_command(path: str | None, devices: str = "/dev") -> list[str]:
    """Returns the command that loads the kernel module of CUDA, or [] if there is nothing to do.

    CUDA runs it by itself at its first use after a boot, but it is setuid, and in an image no
    program can gain rights."""
    if not os.path.exists(f"{devices}/nvidiactl") or os.path.exists(f"{devices}/nvidia-uvm"):
        return []
    program = shutil.which("nvidia-modprobe", path=path)
    return [program, "-u", "-c=0"] if program else []


def _by_name(libraries: Iterable[str]) -> dict[str, str]:
    """Returns libraries by their names, and by those of the links beside them: programs ask for
    `libcuda.so.1`, and a specification has `libcuda.so.550.54`."""
    paths = {os.path.realpath(path) for path in libraries if os.path.isfile(path)}
    named = {os.path.basename(path): path for path in sorted(paths)}
    stems = tuple({name.partition(".so")[0] + ".so" for name in named})
    for folder in sorted({os.path.dirname(path) for path in (*libraries, *paths)}):
        for name in os.listdir(folder):
            if name.startswith(stems) and (path := os.path.realpath(f"{folder}/{name}")) in paths:
                named.setdefault(name, path)
    # A hook would run ldconfig, which links each SONAME to the last of the files that have it.
    for path in sorted(paths, reverse=True):
        is_cuda = os.path.basename(path).startswith("libcuda.so.")
        if soname := "libcuda.so.1" if is_cuda else _soname(path):
            named.setdefault(soname, path)
    if "libcuda.so.1" in named:  # A hook of the specification would add this name.
        named.setdefault("libcuda.so", named["libcuda.so.1"])
    return named


def _soname(path: str) -> str:
    """Returns the name by which programs ask for a 64-bit library, or ""."""
    with suppress(OSError, ValueError, LookupError, struct.error), open(path, "rb") as file:
        fd = file.fileno()
        magic, start, count = _ELF_HEADER.unpack(os.pread(fd, _ELF_HEADER.size, 0))
        if magic != b"\x7fELF\x02\x01":
            return ""
        sections = list(_ELF_SECTION.iter_unpack(os.pread(fd, count * _ELF_SECTION.size, start)))
        for kind, offset, size, strings in sections:
            if kind == _SHT_DYNAMIC:
                entries = dict(struct.iter_unpack("<qQ", os.pread(fd, size, offset)))
                text = os.pread(fd, 256, sections[strings][1] + entries[_DT_SONAME])
                return os.path.basename(text.partition(b"\0")[0].decode())
    return ""


def _specifications(folders: Sequence[str]) -> list[_Specification]:
    paths = [path for folder in folders for path in sorted(Path(folder).glob("*"))]
    wanted = [path for path in paths if path.suffix in (".json", ".yaml") and path.is_file()]
    found = [_read(path, path.stat().st_mtime_ns) for path in wanted]
    return [each for each in found if each is not None and each.kind.endswith("/gpu")]


@lru_cache(maxsize=32)
def _read(path: Path, changed: int) -> _Specification | None:
    """`changed` makes the cache read a file again."""
    decode = msgspec.json.decode if path.suffix == ".json" else msgspec.yaml.decode
    try:
        return decode(path.read_bytes(), type=_Specification)
    except (OSError, ValueError, msgspec.DecodeError) as error:
        log.warning("the CDI specification %s is ignored: %s", path, error)
        return None
