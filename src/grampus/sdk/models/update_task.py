"""Creates and runs the task of `grampus model update`. A worker opens the model, because a command
must not."""

from __future__ import annotations

import tempfile
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Any

from grampus.domain.graph import canonical
from grampus.domain.model import Manifest
from grampus.domain.validation.workflow import check_workflow
from grampus.domain.workflow import DEFAULT_GROUP, Python, Task, Workflow
from grampus.errors import GrampusError, InvalidInput
from grampus.sdk.loading.load import Loaded
from grampus.sdk.models.attempt_access import task_transport
from grampus.sdk.models.registry import Models
from grampus.tasks.failure import TaskFailure
from grampus.tasks.installer.extras import missing_on_worker
from grampus.tasks.scoring.files import has_answers

if TYPE_CHECKING:
    from collections.abc import Sequence

#: Name of the only task.
TASK = "update"


def update_workflow(
    model: str, manifest: Manifest, file: str, parts: Sequence[str], group: str | None, **args: Any
) -> Loaded:
    """Returns the workflow that lets `model` learn the file with these parts. `args` are options of
    `Models.update`. Raises InvalidInput."""
    requires = list(manifest.requires)
    needed = ("numpy", "pyarrow") if has_answers(file) else ("numpy",)
    if requires:  # Otherwise the task runs in the worker's own environment.
        requires += [name for name in needed if not any(r.startswith(name) for r in requires)]
    given = {"model": model, "file": file, "parts": list(parts), **args}
    task = Task(
        TASK,
        Python(f"{__name__}:run_update", dict(sorted(given.items()))),
        group=group or DEFAULT_GROUP,
        requires=tuple(requires),
    )
    name = f"update_{model.partition('@')[0].replace('-', '_')}"[:64]
    workflow = canonical(Workflow(name, (task,), description=f"Updates the model {model}"))
    if problems := check_workflow(workflow):
        raise InvalidInput(problems)
    return Loaded(workflow, None, Path(file))


def run_update(
    model: str,
    file: str,
    parts: list[str],
    tolerance: float,
    unchecked: bool,
    key: str,
    accept: bool = False,
    target: str = "y",
) -> dict[str, Any]:
    """Lets a model learn data that `Models.store_file` has stored. Raises TaskFailure."""
    transport = task_transport()
    if transport is None:
        raise TaskFailure("this task has no access to the models of its cluster")
    try:
        from grampus.sdk.models.updating import columns_of, update_model
        from grampus.tasks.models.new_data import read_data

        if has_answers(file):
            from grampus.tasks.scoring.training_rows import read_rows
    except ModuleNotFoundError as error:
        raise TaskFailure(missing_on_worker(error.name, "an update needs", "serving")) from None
    with closing(transport), tempfile.TemporaryDirectory(prefix="grampus-data-") as folder:
        path, models = Path(folder, Path(file).name), Models(transport)
        try:
            with path.open("wb") as out:
                out.writelines(models.read_parts(parts))
            if has_answers(file):
                data = read_rows(path, columns_of(models, model), target)
            else:
                data = read_data(path)
            done = update_model(
                models,
                model,
                data,
                tolerance=tolerance,
                unchecked=unchecked,
                key=key,
                accept=accept,
            )
        except GrampusError as error:
            raise TaskFailure(str(error)) from error
    return {name: getattr(done, name) for name in done.__struct_fields__}
