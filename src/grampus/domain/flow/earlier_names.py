"""Finds the params behind the partitions that a definition from the earlier data rules reads.

There, an added task computes each value of an f-string such as `f"sales/day={day}"`. That hides
from rule 3 that each date names its own partitions. Newer definitions have the template itself.
"""

from __future__ import annotations

import re

from msgspec.structs import replace

from grampus.domain.workflow import RESULT_CALL, DatasetRead, Python, Task, Workflow

_OUTPUT = re.compile(r"\{\{ tasks\.(\w+)\.output \}\}")
_PARAM = re.compile(r"\{\{ params\.\w+ \}\}")


def with_params_shown(workflow: Workflow, read: DatasetRead) -> DatasetRead:
    """Returns a read that names the same partitions."""
    if workflow.data_rules or not any(map(_OUTPUT.search, read.partitions)):
        return read
    templates = {task.name: _template_of(task) for task in workflow.tasks}
    names = (_OUTPUT.sub(lambda x: templates.get(x[1]) or x[0], name) for name in read.partitions)
    return replace(read, partitions=tuple(names))


def _template_of(task: Task) -> str:
    """Returns "" unless the task only formats a param."""
    if not (isinstance(task.action, Python) and task.action.call == RESULT_CALL):
        return ""
    match task.action.args.get("value"):
        case ["at", _, ["format", ["value", str(param)], ["value", ""]]]:
            return param if _PARAM.fullmatch(param) else ""
        case ["at", _, ["format", ["typed", ["value", str(param)], kind], ["value", str(spec)]]]:
            if _PARAM.fullmatch(param) and kind == ["class", "datetime:date"]:
                return f"{param.removesuffix('}}')}| strftime({spec!r}) }}}}" if spec else param
    return ""
