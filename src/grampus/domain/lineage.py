"""What is remembered of the runs that a version of a model comes from. It outlives those runs."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

#: Limits of the lineage of one version: its runs, and the tasks and models of each run.
MAX_RUNS, MAX_TASKS = 40, 30

#: How a run has contributed to the run that it `feeds`. `trained`: it made the version. `read`: a
#: task read its results or files. `awaited`: its success was waited for. `started`: it started the
#: other run. `called`: it is a sub-workflow. `reused`: a rerun or the cache took its results.
Relation = Literal["trained", "read", "awaited", "started", "called", "reused"]


class SourceTask(Struct, frozen=True, omit_defaults=True):
    name: str
    #: The size of its result in bytes, and its SHA-256; "" if there is none.
    size: int = 0
    hash: str = ""


class SourceRun(Struct, frozen=True, omit_defaults=True):
    run: str
    workflow: str
    version: int
    created: int
    relation: Relation
    #: "" for the training run.
    feeds: str = ""
    commit: str = ""
    branch: str = ""
    dirty: bool = False
    #: The tasks that have contributed, the last one first.
    tasks: tuple[SourceTask, ...] = ()
    #: The versions that these tasks have applied, or that the run has read, such as `delay@3`.
    models: tuple[str, ...] = ()
    #: For the training run: the training task's packages, such as `torch==2.5.1`, and its image.
    packages: tuple[str, ...] = ()
    image: str = ""
    #: True if a limit has left out some of its tasks, or some of the runs before it.
    is_cut: bool = False
