"""Starts an attempt over in a fresh interpreter, before its function is called.

The process stays the same, and so do its log, its limits and the cache's watcher.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import NoReturn

import msgspec

from grampus.system.started_python import started_python
from grampus.system.syscalls import memfd_create
from grampus.tasks.secret_values import SecretValues

_TASKS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))


def restart(variables: Mapping[str, str], folder: str, values: SecretValues) -> NoReturn:
    """`variables` appear in `/proc/PID/environ`, but `values` don't. Raises OSError."""
    descriptor = memfd_create("secrets")
    with open(descriptor, "wb", closefd=False) as file:
        file.write(msgspec.msgpack.encode(values))
    os.lseek(descriptor, 0, os.SEEK_SET)
    os.set_inheritable(descriptor, True)
    env = {**variables, **_connection_to_shim(), "GRAMPUS_SECRETS": str(descriptor)}
    for stream in (sys.stdout, sys.stderr):
        with suppress(AttributeError, OSError, ValueError):
            stream.flush()
    os.chdir(folder)
    root = os.path.dirname(os.path.dirname(_TASKS))
    os.execve(started_python(), [started_python(), os.path.join(_TASKS, "boot.py"), root], env)


def _connection_to_shim() -> dict[str, str]:
    """For a task with `reuse`, returns the variable that `boot.py` has removed."""
    with open("/proc/self/environ", "rb") as file:
        for entry in file.read().split(b"\0"):
            name, _, text = os.fsdecode(entry).partition("=")
            if name == "GRAMPUS_REUSE":
                os.set_inheritable(int(text.partition(":")[0]), True)
                return {name: text}
    return {}
