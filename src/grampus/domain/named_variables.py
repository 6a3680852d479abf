"""The variables that a task's files name, where that changes how Grampus runs the task.

A script that names its tick makes the workflow dated (`flow.used_ticks`), and one that names
MLflow's address chooses its server itself.
"""

from __future__ import annotations

import re

from grampus.domain.tracking.mlflow_address import URI_VARIABLE
from grampus.domain.workflow import Shell, Task

#: The variable in a task's `env` that lists them. Loaders set it.
NAMED_VARIABLES = "_GRAMPUS_NAMED"
TICK_VARIABLE = "GRAMPUS_TICK"

_TICK = re.compile(rf"\b{TICK_VARIABLE}(?:_START|_END|_DATE|_)?\b")
_COMMENT = re.compile(r"^[ \t]*(?:#|//).*", re.MULTILINE)
#: Code that needs the address, or replaces it in any case: `environ["NAME"]`, `{"NAME": …}`, an
#: `assert`, and `$NAME` without a default, unless that is tested. Notebooks have a backslash before
#: each double quote.
_WITHOUT_DEFAULT = re.compile(
    rf"""\[\\?["']{URI_VARIABLE}\\?["']\]|{URI_VARIABLE}\\?["']:|assert\ \\?["']{URI_VARIABLE}
    |(?<!-[nz]\ )(?<!-[nz]\ ")\$(?:{URI_VARIABLE}|\{{{URI_VARIABLE}(?:(?::?-)?\}}|:?\?|[%\#/]))""",
    re.VERBOSE,
)
#: With `getenv("NAME")`, a default may follow anywhere.
_OPTIONAL = re.compile(rf"""\(\\?["']{URI_VARIABLE}\\?["']\)(?!\s*or\b)""")
_ADDRESS = re.compile(r"""["'](?:[\w+]+://|file:|databricks)""")


def variables_in(text: str) -> set[str]:
    """Returns those that the text of a file names."""
    if TICK_VARIABLE not in text and URI_VARIABLE not in text:
        return set()
    text = _COMMENT.sub("", text)
    # Code may complete GRAMPUS_TICK_ at run time.
    found = {f"{name}START" if name.endswith("_") else name for name in _TICK.findall(text)}
    rest = _WITHOUT_DEFAULT.sub("", text)
    if URI_VARIABLE in (rest if _ADDRESS.search(rest) else _OPTIONAL.sub("", rest)):
        found.add(URI_VARIABLE)
    return found


def chooses_mlflow(task: Task) -> bool:
    """Returns True if the cluster's address would replace the task's own choice of a server."""
    if URI_VARIABLE in task.env or URI_VARIABLE in task.env.get(NAMED_VARIABLES, ""):
        return True
    return isinstance(task.action, Shell) and URI_VARIABLE in variables_in(task.action.command)
