"""Finds the reused tasks whose code has been edited, so that a plan can mention them."""

from __future__ import annotations

import ast
import asyncio
from collections import defaultdict

from grampus.api.backend import Backend
from grampus.api.definitions.code import Code, read_code
from grampus.api.reruns.preview import Line
from grampus.domain.reruns.plan import Step
from grampus.domain.workflow import Notebook, Python, Sql, Task

_EDITED = "its code was edited, so select it if the edit matters"


class Edits:
    """Compares bundles, for one request."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._sources: dict[str | None, _Sources] = {}

    async def step_of(self, line: Line) -> Step:
        """Returns the step, with a mention of the edit if there was one."""
        if line.task is None or line.bundles[0] == line.bundles[1]:
            return line.step
        old, new = [await (await self._of(each)).code_of(line.task) for each in line.bundles]
        if old == new:
            return line.step
        return line.step._replace(reason="; ".join(filter(None, (line.step.reason, _EDITED))))

    async def _of(self, bundle: str | None) -> _Sources:
        if bundle not in self._sources:
            self._sources[bundle] = _Sources(await read_code(self._backend, bundle) or Code())
        return self._sources[bundle]


class _Sources:
    def __init__(self, code: Code) -> None:
        self._code = code
        self._modules: dict[str, dict[str, list[ast.stmt]]] = {}
        self._functions: dict[str, list[str]] = {}

    async def code_of(self, task: Task) -> object:
        """Returns a value that changes with the task's code."""
        match task.action:
            case Python(call=call):
                if call not in self._functions:
                    self._functions[call] = await asyncio.to_thread(self._function, call)
                return self._functions[call]
            case Sql(file=str(file)) | Notebook(file=str(file)) if file in self._code.files:
                return self._code.files[file].CRC
        return None

    def _function(self, call: str) -> list[str]:
        """Returns the function, and the helpers and constants of its module that it names."""
        module, _, name = call.partition(":")
        try:
            if module not in self._modules:
                self._modules[module] = self._definitions(module)
            unused, found = dict(self._modules[module]), list[ast.stmt]()
            found += unused.pop(name.partition(".")[0], ())
            for statement in found:
                for node in ast.walk(statement):
                    if isinstance(node, ast.Name):
                        found += unused.pop(node.id, ())
            return [ast.dump(statement) for statement in found]
        except (SyntaxError, ValueError, RecursionError, MemoryError):
            return []

    def _definitions(self, module: str) -> dict[str, list[ast.stmt]]:
        path = module.replace(".", "/")
        endings = f"/{path}.py", f"/{path}/__init__.py"
        files = [name for name in self._code.files if f"/{name}".endswith(endings)]
        text = self._code.text(min(files, key=len)) if files else None
        found = defaultdict[str, list[ast.stmt]](list)
        for statement in ast.parse(text or "").body:
            match statement:
                case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
                    found[statement.name].append(statement)
                case (
                    ast.Assign(targets=[ast.Name(id=name)])
                    | ast.AnnAssign(target=ast.Name(id=name))
                ):
                    found[name].append(statement)
        return found
