"""Finds the tasks that are defined inside a workflow function, as is usual in Airflow.

Workers never call the workflow function. They run just the task's `def`, so the task can use the
names of its module, but no variables of the workflow function.
"""

from __future__ import annotations

import ast
import inspect
import linecache
from collections.abc import Callable
from typing import Any

NOT_AT_TOP = (
    "a task has to be at the top level of its module, where a worker can find it. If a factory"
    " creates it, store it there in a variable or a dict: TASKS = {n: make(n) for n in names}"
)

Definition = ast.FunctionDef | ast.AsyncFunctionDef


class InnerTasks:
    """Has the plain functions of a workflow's inner tasks as its attributes."""

    def __init__(self, workflow: Callable[..., Any]) -> None:
        self.__workflow = workflow

    def __getattr__(self, name: str) -> Any:
        workflow = self.__workflow
        statements = _statements(workflow)
        definition = _definition(statements, workflow.__name__, name)
        if definition is None:
            raise AttributeError(name)
        definition.decorator_list = []
        futures = [each for each in statements if getattr(each, "module", "") == "__future__"]
        module = ast.Module([*futures, definition], [])
        code = compile(module, workflow.__code__.co_filename, "exec", dont_inherit=True)
        defined: dict[str, Any] = {}
        exec(code, workflow.__globals__, defined)
        return defined[name]


def path_of_inner(function: Callable[..., Any]) -> str:
    """Returns the attributes that lead from a task's module to it. Raises ValueError."""
    outer, _, name = function.__qualname__.partition(".<locals>.")
    flow: Any = function.__globals__.get(outer)
    if not hasattr(type(flow), "_inner") or inspect.unwrap(flow) is not flow.__wrapped__:
        raise ValueError(NOT_AT_TOP)
    definition = _definition(_statements(flow.__wrapped__), outer, name)
    if definition is None or len(definition.decorator_list) != 1:
        raise ValueError(NOT_AT_TOP)
    if definition.decorator_list[0].lineno != function.__code__.co_firstlineno:
        raise ValueError(NOT_AT_TOP)
    code = flow.__wrapped__.__code__
    shared = _names_in_signature(definition) & {*code.co_varnames, *code.co_cellvars}
    if variable := min([*shared, *function.__code__.co_freevars], default=""):
        raise ValueError(
            f"a task can't use the variables of the workflow function. Pass `{variable}` as an"
            " argument, or move it to the top level of the module"
        )
    return f"{outer}._inner.{name}"


def _statements(function: Callable[..., Any]) -> list[ast.stmt]:
    file = function.__code__.co_filename
    linecache.checkcache(file)
    return ast.parse("".join(linecache.getlines(file))).body


def _definition(statements: list[ast.stmt], outer: str, name: str) -> Definition | None:
    workflow = _only(statements, outer)
    return None if workflow is None else _only(workflow.body, name)


def _only(statements: list[ast.stmt], name: str) -> Definition | None:
    found = [each for each in statements if isinstance(each, Definition) and each.name == name]
    return found[0] if len(found) == 1 else None


def _names_in_signature(definition: Definition) -> set[str]:
    parts = [part for part in (definition.args, definition.returns) if part is not None]
    return {node.id for part in parts for node in ast.walk(part) if isinstance(node, ast.Name)}
