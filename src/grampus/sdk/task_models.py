"""The models of a cluster, for tasks and scripts.

    from grampus import models, task

    @task
    def train(rows: int) -> str:
        ...
        return models.add("delay", "model/", metrics={"auc": auc}, alias="candidate")

Within a task, the functions use the cluster that runs it, and the version has the attempt as its
origin. Anywhere else they use the node or cluster that `Client()` finds. `Client().models` has
more: lists, downloads, deletion. `WrongInput` is for functions that are models.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from grampus.tasks.wrong_input import WrongInput

if TYPE_CHECKING:
    from grampus.sdk.answers import ModelVersion
    from grampus.sdk.models.loaded import LoadedModel
    from grampus.sdk.models.registry import Models

__all__ = ["WrongInput", "add", "alias", "load", "show", "update"]


def add(
    name: str,
    source: str | Path | Callable[..., Any],
    *,
    metrics: Mapping[str, float] | None = None,
    alias: str | None = None,
    if_version: int | None = None,
    requires: str | Path | Iterable[str] | None = None,
    include: Iterable[str] = (),
    example: str | Path | Mapping[str, Any] | None = None,
    holdout: str | Path | None = None,
    target: str = "y",
    replaceable: Iterable[str] = (),
    columns: Iterable[str] = (),
    types: Mapping[str, str] | None = None,
    task: str | None = None,
    trust_remote_code: bool = False,
    base_model: str | Path | None = None,
    lenient: bool = False,
) -> str:
    """Adds a model version to the registry, and returns its name, such as `delay@3`.

    If a retry produces the same model, it gets the same version. The parameters are the same as for
    `Client().models.add`.
    """
    with _registry() as registry:
        added = registry.add(
            name, source, metrics=metrics, alias=alias, if_version=if_version, requires=requires,
            include=include, example=example, holdout=holdout, replaceable=replaceable,
            columns=columns, types=types, task=task, trust_remote_code=trust_remote_code,
            base_model=base_model, target=target, lenient=lenient,
        )  # fmt: skip
    return str(added)


def alias(name: str, alias: str, version: int | str, *, if_version: int | None = None) -> None:
    """Points an alias at a version. See `Client().models.alias`."""
    with _registry() as registry:
        registry.alias(name, alias, version, if_version=if_version)


def load(model: str, *, check_packages: bool = True) -> LoadedModel:
    """Loads a model, such as `delay@prod`, on this machine.

        delay = models.load("delay@prod")
        delay.predict({"X": rows})

    The model's packages must be installed here. A version with its own code runs in a child
    process, so its modules never mix with yours or with another version's. A version that pins
    another major version of pandas, or minor version of scikit-learn, needs `check_packages=False`.
    """
    with _registry() as registry:
        return registry.load(model, check_packages=check_packages)


def update(
    model: str,
    x: Any = None,
    y: Any = None,
    *,
    data: Mapping[str, Any] | None = None,
    tolerance: float = 0.02,
    unchecked: bool = False,
    key: str = "",
    accept: bool = False,
) -> dict[str, Any]:
    """Trains a model on new data, and moves the alias to the new version unless it is worse.

        models.update("delay@prod", rows, answers)

    Returns `{model, changed, reason, metric, before, after}`. A retry doesn't learn from the same
    data twice. The parameters are the same as for `Client().models.update`.
    """
    with _registry() as registry:
        done = registry.update(
            model, x, y, data=data, tolerance=tolerance, unchecked=unchecked, key=key, accept=accept
        )
    if done.reason:
        print(f"{done.model} stays: {done.reason}")
    return {name: getattr(done, name) for name in done.__struct_fields__}


def show(model: str) -> ModelVersion:
    """Returns a version: its metrics, signature, origin and aliases.

    Raises `grampus.errors.NotFound` if the model, version or alias doesn't exist yet.
    """
    with _registry() as registry:
        return registry.show(model)


@contextmanager
def _registry() -> Iterator[Models]:
    """Yields the models of the cluster that runs this task, or that `Client()` finds."""
    from grampus.sdk.models.attempt_access import task_transport

    transport = task_transport()
    if transport is None:
        from grampus.sdk.client import Client

        with Client() as client:
            yield client.models
        return
    from grampus.sdk.models.registry import Models

    with closing(transport):
        yield Models(transport)
