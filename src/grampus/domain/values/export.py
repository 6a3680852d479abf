"""The run that turns a result into a table file, because only a task may unpickle it.

It is a trial with a built-in name, so only admins see it. Its team, quota, reserved groups and
pinned packages are those of the workflow in its name, and it gets no secrets and no credential.
"""

from __future__ import annotations

from typing import Literal

from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.workflow import EXPORT_CALL, Param, Python, Task, Workflow

#: `spreadsheet` is CSV with a byte order mark, in which no text is a formula.
TableFormat = Literal["csv", "spreadsheet", "parquet"]

#: Its task, the param that stands for the result, and the file that it keeps.
TASK, RESULT, FILE = "export", "result", "grampus-table.bin"
#: The deadline of the run, and how long its file is kept.
RUN_MS, KEEP_MS = 7_200_000, 3_600_000
_PREFIX = "grampus.export."
#: Somebody is waiting for it, so it doesn't queue behind a backfill.
_PRIORITY = 1000


def is_export(workflow: str) -> bool:
    return workflow.startswith(_PREFIX)


def export_name(workflow: str) -> str:
    return _PREFIX + workflow


def acts_for(workflow: str) -> str:
    """Returns the workflow whose result an export converts. Other names stay as they are."""
    return workflow.removeprefix(_PREFIX)


def export_workflow(source: Workflow, maker: Task, group: str, format: TableFormat) -> Workflow:
    """Returns the export of a result of `maker`, which gets only what it takes to unpickle that."""
    is_python = isinstance(maker.action, Python)
    # The image of a shell task may have no Python.
    image = maker.image if is_python else None
    task = Task(
        TASK,
        Python(EXPORT_CALL, {"format": format, "value": f"{{{{ params.{RESULT} }}}}"}),
        group=group,
        labels=maker.labels,
        priority=0 if maker.labels or image else _PRIORITY,  # These would let it preempt others.
        env={name: text for name, text in maker.env.items() if name == IMPORT_PATH},
        python=maker.python,
        requires=maker.requires if maker.image == image else (),
        image=image,
        mounts=maker.mounts if image else (),
        files=(FILE,),
        keep=KEEP_MS,
    )
    params = Param("run"), Param("task"), Param(RESULT, "json")
    return Workflow(export_name(source.name), (task,), params, timeout=RUN_MS, bundle=source.bundle)
