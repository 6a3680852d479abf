"""Runs the top of the workflow's file before a task's own module is imported."""

from __future__ import annotations
import __future__

import importlib
import sys
from collections.abc import Mapping
from types import FrameType, ModuleType

from grampus.domain.definition.workflow_module import FOREIGN_MODULES, WORKFLOW_MODULE


def import_workflow(env: Mapping[str, str]) -> None:
    """`env` is the task's. A statement is left out only if it fails in the module of a task that
    has other packages, or needs such a statement."""
    name = env.get(WORKFLOW_MODULE)
    if not name or name in sys.modules:
        return
    foreign = env.get(FOREIGN_MODULES, "").split()
    try:
        importlib.import_module(name)
    except Exception as error:
        running = _running_modules(error)
        if name not in running or running.keys().isdisjoint(foreign):
            raise
        frame, line = running[name]
    else:
        return
    _resume(name, frame, line, foreign)


def _resume(name: str, frame: FrameType, line: int, foreign: list[str]) -> None:
    """Runs the statements of a module that follow the one in `line`."""
    import ast

    from grampus.tasks.shared_state.seeds import noting_seeds

    file, namespace = frame.f_code.co_filename, frame.f_globals
    flags = frame.f_code.co_flags & __future__.annotations.compiler_flag
    with open(file, "rb") as source:
        statements = ast.parse(source.read()).body
    # Python has dropped the module of the failed import, but its functions still use its globals.
    module = sys.modules[name] = ModuleType(name)
    vars(module).update(namespace)
    with noting_seeds():
        for statement in statements:
            if statement.lineno <= line:
                continue
            code = compile(ast.Module([statement], []), file, "exec", flags, dont_inherit=True)
            try:
                exec(code, namespace)
            except NameError:
                pass  # It needs a statement that was left out.
            except Exception as error:
                if _running_modules(error).keys().isdisjoint(foreign):
                    del sys.modules[name]
                    raise
    vars(module).update(namespace)


def _running_modules(error: Exception) -> dict[str, tuple[FrameType, int]]:
    """Returns the modules whose import has failed, each with its frame and line."""
    import traceback

    return {
        str(frame.f_globals.get("__name__")): (frame, line)
        for frame, line in traceback.walk_tb(error.__traceback__)
        if frame.f_code.co_name == "<module>"
    }
