"""What is remembered of the runs that a version of a model comes from. It outlives those runs."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

#: Limits of the lineage of one version: its runs, and the tasks, models and data of each run.
MAX_RUNS, MAX_TASKS = 40, 30
#: The longest text about an input, in characters.
MAX_INPUT_TEXT = 200

#: How a run has contributed to the run that it `feeds`. `trained`: it made the version. `read`: a
#: task read its results, files or data. `awaited`: its success was waited for. `started`: it
#: started the other run. `called`: it is a sub-workflow. `reused`: a rerun or the cache took its
#: results.
Relation = Literal["trained", "read", "awaited", "started", "called", "reused"]


class SourceTask(Struct, frozen=True, omit_defaults=True):
    name: str
    #: The size of its result in bytes, and its SHA-256; "" if there is none.
    size: int = 0
    hash: str = ""


class SourceInput(Struct, frozen=True, omit_defaults=True):
    """Data that a run has read, other than results, models and datasets."""

    #: `artifact`: of MLflow. `folder`: of stored files. `declared`: with `mlflow.log_input`.
    kind: Literal["artifact", "folder", "declared"]
    #: Such as `runs:/ID/features`, `shared/prices` or `orders`.
    name: str
    #: For an artifact: its experiment, whose viewers may see it.
    experiment: str = ""
    #: For a declared input: MLflow's digest, and its address if it has one.
    digest: str = ""
    source: str = ""

    def covers(self, other: SourceInput) -> bool:
        """Returns True if `other` is the same, or is a folder in this folder."""
        if self.kind == other.kind == "folder":
            return f"{other.name}/".startswith(f"{self.name}/")
        return self == other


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
    #: True if a limit has left out some of its tasks or data, or some of the runs before it.
    is_cut: bool = False
    # The fields below are empty before apply version 11.
    #: The versions of datasets that these tasks have read, such as `shop@41`. They don't expire
    #: while the model has an alias or is served. A trial's own version is `shop@41 (trial)`.
    datasets: tuple[str, ...] = ()
    #: The versions that they have added.
    wrote: tuple[str, ...] = ()
    inputs: tuple[SourceInput, ...] = ()
    #: For a private run, since apply version 15: the homes of its notebooks, such as `home/anna`.
    homes: tuple[str, ...] = ()
