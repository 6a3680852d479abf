"""Tasks with an `engine`. Member 0 runs the task's code, and the others are its *helpers*."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

from msgspec.structs import replace

from grampus.domain.workflow import Task

EngineName = Literal["dask", "ray", "spark"]
#: The engines, each with the memory in bytes below which its own processes don't fit.
LEAST_MEMORY = {"dask": 1_000_000_000, "ray": 2_000_000_000, "spark": 2_000_000_000}
#: Among an attempt's secrets, the one that locks its engine. All members have the same.
ENGINE_SECRET = "secrets.grampus engine"
#: For the kernel of a notebook: its `Member` as JSON, and the root of its working copy.
MEMBER_VARIABLE, COPY_VARIABLE = "_GRAMPUS_ENGINE_MEMBER", "_GRAMPUS_ENGINE_COPY"
#: In a task's `env`: `on` or `off`.
DASHBOARD_VARIABLE = "ENGINE_DASHBOARD"
#: In a task's `env`: the folders, separated by colons, that helpers may write on their own disks.
LOCAL_PATHS_VARIABLE = "ENGINE_LOCAL_PATHS"
#: In a task's `env`: Spark's JARs, as Maven coordinates, paths or URLs, separated by commas.
JARS_VARIABLE = "ENGINE_JARS"
#: One of them in a kernel's settings. Without braces, it can't be read as a template.
JAR_PATTERN, MAX_JAR_LENGTH, MAX_JARS = r"^[\w.:/@%+=~*-]+$", 500, 50
#: Workers pass these variables on to tasks, and helpers may write to the folders that they name.
CACHE_VARIABLES = (
    "XDG_CACHE_HOME HF_HOME HF_HUB_* HF_*_CACHE HF_*_OFFLINE HF_ENDPOINT"
    " TRANSFORMERS_CACHE TRANSFORMERS_OFFLINE TORCH_HOME"
)
#: The exit codes of a helper that could not start, and of one that has dropped out later.
NOT_STARTED_EXIT, DROPPED_OUT_EXIT = 1, 69


def jars_env(jars: Sequence[str]) -> dict[str, str]:
    """Returns the `env` of a notebook whose kernel's settings have these JARs."""
    return {JARS_VARIABLE: ",".join(jars)} if jars else {}


def for_helper(task: Task) -> Task:
    """Returns the task as its helpers have it. They inherit every option that isn't named here."""
    return replace(
        task,
        # Executors write to member 0's folder, and only member 0 commits and keeps what is there.
        writes={},
        files=(),
        # Member 0 gives executors its MLflow settings, so a helper needs no server of its own.
        mlflow=False,
        # A helper is silent whenever the task's code has no work for it.
        stall=None,
        # Member 0's limit ends its helpers too. Their own could end them while it still saves.
        timeout=None,
        # Only member 0 runs the program that listens, so a helper would never become ready.
        endpoint=None,
    )
