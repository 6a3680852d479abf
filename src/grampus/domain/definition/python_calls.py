"""How a `python` task names its function, and its arguments that have no name."""

from __future__ import annotations

import re

from grampus.domain.workflow import Python, Task

#: A part of a module's name. Unlike the `import` statement, importlib accepts `03_etl` and `a-b`.
MODULE_PART = re.compile(r"\w[\w-]*")
_NAMES = r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)*"
#: `module:function`, or `module:TASKS['key']`.
CALL = re.compile(
    rf"{MODULE_PART.pattern}(\.{MODULE_PART.pattern})*:(?a:{_NAMES})(\[(-?[0-9]+|'[\w -]+')\])?\Z"
)
_CALL_BEFORE_10 = re.compile(rf"{_NAMES}:{_NAMES}\Z", re.ASCII)
#: This argument is the list for `*args`. If it is there, those before it go by position too.
STARRED = "*args"


def has_new_call(task: Task) -> bool:
    """Returns True if the task needs apply version 10."""
    if not isinstance(task.action, Python):
        return False
    return STARRED in task.action.args or not _CALL_BEFORE_10.match(task.action.call)
