"""Finds the Jupyter kernels of this machine, with which interpreters of notes can run here.

It reads the same files as Jupyter, without importing it: that would take longer than the start of a
worker.
"""

from __future__ import annotations

import importlib.util
import os
import sys
from pathlib import Path

import msgspec

from grampus.domain.spark import LOCAL_KERNEL, SERVICE_KERNEL, SPARK_KERNELS
from grampus.domain.workbench import WorkerKernel
from grampus.ids import content_hash
from grampus.storage.machine_id import machine_id

#: Maximum number of kernels, and maximum size of the file that describes one.
MAX_KERNELS = 100
MAX_FILE_BYTES = 100_000


class _KernelFile(msgspec.Struct):
    display_name: str
    language: str = ""


def has_jupyter() -> bool:
    """Returns True if interpreters of notes can run here."""
    return importlib.util.find_spec("jupyter_server") is not None


def account_id() -> str:
    """Returns an id of this system user on this machine. Containers of one image share the id of
    their machine, but not their host name."""
    return content_hash(f"{machine_id()} {os.uname().nodename} {os.getuid()}".encode())[:16]


def installed_kernels(home: Path | None = None, prefix: str = sys.prefix) -> list[WorkerKernel]:
    """Returns the kernels by name. There are none without the extra `workbench` of Grampus, because
    interpreters need it. `prefix` is the environment of the worker's Python."""
    if not has_jupyter():
        return []
    folders = [Path(prefix), Path("/usr/local"), Path("/usr")]
    shares = [home / ".local/share"] if home else []
    shares += [folder / "share" for folder in folders]
    found: dict[str, WorkerKernel] = {}
    for share in shares:
        for file in sorted((share / "jupyter/kernels").glob("*/kernel.json")):
            name = file.parent.name.lower()
            if name not in found and (kernel := _read(file, name)) is not None:
                found[name] = kernel
    for name in _spark_kernels() if "python3" in found else ():
        found.setdefault(name, WorkerKernel(name, SPARK_KERNELS[name], "python"))
    return [found[name] for name in sorted(found)][:MAX_KERNELS]


def _spark_kernels() -> list[str]:
    spark = importlib.util.find_spec("pyspark")
    if spark is None or spark.origin is None:
        return []
    has_server = Path(spark.origin).with_name("jars").is_dir()  # `pyspark-client` has none.
    return [LOCAL_KERNEL, SERVICE_KERNEL] if has_server else [SERVICE_KERNEL]


def _read(file: Path, name: str) -> WorkerKernel | None:
    """Returns None if the file cannot be read. Jupyter ignores such a kernel too."""
    try:
        with file.open("rb") as opened:
            about = msgspec.json.decode(opened.read(MAX_FILE_BYTES), type=_KernelFile)
    except (OSError, msgspec.MsgspecError):
        return None
    return WorkerKernel(name, about.display_name, about.language)
