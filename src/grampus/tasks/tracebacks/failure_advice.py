"""Explains failures of code that would work as a plain script, below the traceback."""

from __future__ import annotations

import os
from types import FrameType

from grampus.domain.definition.workflow_module import WORKFLOW_MODULE
from grampus.tasks.changes.objects import is_users_file
from grampus.tasks.spec import Spec
from grampus.tasks.tracebacks.missing_paths import explain_missing_path


def advice_on(error: BaseException, spec: Spec) -> str:
    """Returns lines to print, or ""."""
    if spec.task.airflow is not None:
        return ""
    import traceback

    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    has_own_copy = spec.bundle is not None and spec.task.cwd is None
    return (
        (explain_missing_path(error) if has_own_copy else "")
        + _on_missing_variable(error, frames, spec)
        + _on_changed_global(frames, spec)
        + _on_workflow_import(frames, spec)
    )


def _on_workflow_import(frames: list[FrameType], spec: Spec) -> str:
    module = spec.task.env.get(WORKFLOW_MODULE)
    tops = (each.f_globals for each in frames if each.f_code.co_name == "<module>")
    if module is None or all(each.get("__name__") != module for each in tops):
        return ""
    return (
        f"grampus: each task first imports `{module}`, the workflow's module, so that what it sets"
        " reaches the task. Add a missing package to `requires`. Move what only your own machine"
        ' should run below `if __name__ == "__main__":`, or into the workflow function\n'
    )


def _on_missing_variable(error: BaseException, frames: list[FrameType], spec: Spec) -> str:
    if type(error) is not KeyError or not frames or frames[-1].f_globals is not vars(os):
        return ""
    name = str(error.args[0])
    for secret in spec.task.secrets:
        if secret.lower() == name.lower():
            return (
                "grampus: `secrets` sets no environment variables. Read"
                f' grampus.context().secrets["{secret}"], or give the task'
                f' env={{"{name}": "{{{{ secrets.{secret} }}}}"}}\n'
            )
    return (
        "grampus: tasks don't get the variables of your shell. Give the task"
        f' env={{"{name}": "..."}}, or env={{"{name}": "{{{{ secrets.NAME }}}}"}} for a secret\n'
    )


def _on_changed_global(frames: list[FrameType], spec: Spec) -> str:
    """A task that counts its attempts in a global fails in the same way each time."""
    if spec.attempt == 1 or not spec.task.retry.max or spec.task.reuse is True:
        return ""
    name = next(filter(None, map(_counter_in, frames)), "")
    if not name:
        return ""
    return (
        f"grampus: each attempt starts with fresh globals, so `{name}` doesn't remember earlier"
        " attempts. To count them, use grampus.context().attempt\n"
    )


def _counter_in(frame: FrameType) -> str:
    """Returns a global that the user's function in `frame` assigns, as a whole or in part."""
    import dis

    code = frame.f_code
    if not is_users_file(code.co_filename):
        return ""
    loaded: dict[tuple[int | None, int | None], str] = {}
    for step in dis.get_instructions(code):
        if step.opname == "STORE_GLOBAL":
            return str(step.argval)
        if step.positions is not None:
            # In `counts[key] = 1`, the target starts where its variable does.
            start = step.positions.lineno, step.positions.col_offset
            if step.opname == "LOAD_GLOBAL" and isinstance(frame.f_globals.get(step.argval), dict):
                loaded[start] = step.argval
            elif step.opname == "STORE_SUBSCR" and start in loaded:
                return loaded[start]
    return ""
