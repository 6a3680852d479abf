"""Rules for workflows that are called as functions.

A call is *bound* if it starts the version that was published or tried with its caller. Only then
can an argument be *passed*: it stays a result in the caller's run, and the callee's tasks get it as
an input. The callee's params merely show it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from grampus.domain.flow.elements import ITEM_INPUT, PARAM_INPUT
from grampus.domain.params import PARAMS_LIMIT
from grampus.domain.run import Value
from grampus.domain.workflow import Approve, Workflow

#: The key that lists the passed arguments, in the params of a dynamic call and of a `NewRun`.
PASSED = "$passed"
#: How many bytes of results a call turns into params. The rest is for constants and defaults.
MAX_SHOWN_BYTES = PARAMS_LIMIT * 3 // 4
_WHOLE = re.compile(r"\{\{ (?:tasks\.(\w+)\.output|params\.(\w+)|item) \}\}")


def whole_input(template: object) -> str | None:
    """Returns the input's name if a template is exactly one result, one param or the item."""
    found = _WHOLE.fullmatch(template) if isinstance(template, str) else None
    if found is None:
        return None
    return found[1] or (found[2] + PARAM_INPUT if found[2] else ITEM_INPUT)


def too_large_to_show(arguments: Mapping[str, Value]) -> list[str]:
    """Returns the largest arguments, without which the others fit into the params."""
    room, large = MAX_SHOWN_BYTES, []
    for name in sorted(arguments, key=lambda name: arguments[name].size):
        room -= arguments[name].size
        if room < 0:
            large.append(name)
    return large


def warnings_for(workflow: Workflow, passed: Iterable[str]) -> list[str]:
    """Leaves out the warnings about params that were passed, and so have kept their types."""
    prefixes = tuple(f"params.{name}: " for name in passed)
    return [text for text in workflow.warnings if not text.startswith(prefixes)]


def publish_together(caller: str, callee: str) -> str:
    return (
        f"Publish {caller} and {callee} together: use `grampus deploy`, or give both files to one"
        " `grampus workflow apply`"
    )


def foreign_pickle(caller: str, callee: str) -> str:
    return (
        f"{callee} was published on its own and returned a pickle, which may not match this"
        f" workflow's classes and can run code in its tasks. {publish_together(caller, callee)}"
    )


def approvals_of(workflow: Workflow) -> set[tuple[str, frozenset[str], bool]]:
    """Returns each approval's name and who may give it. An old version must not bypass these."""
    return {
        (task.name, frozenset(task.action.who), task.action.second)
        for task in workflow.tasks
        if isinstance(task.action, Approve)
    }
