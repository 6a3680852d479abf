"""Decides whether an attempt may start as a fork, and says why not.

However an attempt starts, it must behave like a fresh process with its final environment. The
warden takes the fastest of the allowed methods for which a process is ready.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

from grampus.domain.training.outcome import FIRST_RUN
from grampus.domain.workflow import Python, Task
from grampus.tasks.launch import Process
from grampus.tasks.startup.libraries import is_read_on_load
from grampus.worker.warm_pool.pool_messages import AIRFLOW_SETTING


class Start(NamedTuple):
    #: The most that the attempt may share. `module` allows `libraries` too, and both allow `cold`.
    method: Literal["cold", "libraries", "module", "airflow", "reuse"]
    #: Why a Python task has to import its module itself.
    reason: str = ""


def choose_start(task: Task, process: Process, *, never_writes: bool) -> Start:
    """`process` has passed all launch steps. `never_writes` says that earlier attempts of the
    function have left their folders unchanged."""
    if not isinstance(task.action, Python):
        return Start("cold")
    if process.is_shared:
        return Start("reuse")
    if reason := process.why_no_fork or _why_no_fork(task, process):
        return Start("cold", reason)
    if task.airflow is not None:
        return Start("airflow")
    if reason := process.why_no_module or _why_no_module(task, process):
        return Start("libraries", reason)
    return Start("module") if never_writes else Start("libraries", FIRST_RUN)


def _why_no_fork(task: Task, process: Process) -> str:
    if task.dynamic == "driver":
        return "it drives a dynamic workflow"
    if task.python and task.airflow is None:
        return "it sets `python`"  # That interpreter may have another release of Grampus.
    for name in process.unrendered:
        if is_read_on_load(name) or (task.airflow is not None and name.startswith(AIRFLOW_SETTING)):
            return f"libraries may read {name} on import, and its value is secret or computed"
    return ""


def _why_no_module(task: Task, process: Process) -> str:
    if process.unrendered:
        return f"the value of {process.unrendered[0]} is secret or computed"
    if task.cwd is not None:
        return "it sets `cwd`"
    if any(name.startswith("GRAMPUS_") for name in task.env):
        return "its `env` sets GRAMPUS_*"
    return ""
