"""Says what counts as a task's code, as values that change whenever that code does."""

from __future__ import annotations

import ast
import asyncio
from collections import defaultdict
from collections.abc import Iterator
from importlib.util import resolve_name

from grampus.api.definitions.code import Code
from grampus.domain.definition.used_files import UsedFiles
from grampus.domain.workflow import Http, Notebook, Python, Score, Shell, Sql, Task

#: A module, and a name in it. With the name "", it is the module itself.
_Name = tuple[str, str]


class _Module:
    def __init__(self) -> None:
        self.definitions = defaultdict[str, list[ast.stmt]](list)
        self.imports: dict[str, _Name] = {}


class TaskCode:
    """The code in one bundle."""

    def __init__(self, code: Code) -> None:
        self._code, self._used = code, UsedFiles(code.files, code.text)
        self._modules: dict[str, _Module] = {}
        self._functions: dict[str, list[str]] = {}

    @staticmethod
    def in_definition(task: Task) -> object:
        """Leaves out the arguments of functions and workflows, which the plan compares itself."""
        has_code = isinstance(task.action, Shell | Sql | Http | Notebook | Score)
        return task.action if has_code else None, task.env

    async def in_files(self, task: Task) -> object:
        match task.action:
            case Python(call=call):
                if call not in self._functions:
                    self._functions[call] = await asyncio.to_thread(self._function, call)
                return self._functions[call]
            case Sql(file=str(file)) | Notebook(file=str(file)) if file in self._code.files:
                return self._code.files[file].CRC
            case Shell(command=command):
                files = self._used.named_by(command, task.cwd or "")
                return [self._code.files[file].CRC for file in files]
        return None

    def _function(self, call: str) -> list[str]:
        """Returns the function, and the helpers and constants of the bundle that it names."""
        module, _, name = call.partition(":")
        names, found = [(module, name.partition(".")[0])], list[str]()
        seen = set(names)
        try:
            for each in names:
                statements = self._module(each[0]).definitions.get(each[1], [])
                found += map(ast.dump, statements)
                for used in self._used_by(each, statements):
                    if used not in seen:
                        seen.add(used)
                        names.append(used)
        except (SyntaxError, ValueError, ImportError, RecursionError, MemoryError):
            return []
        return found

    def _used_by(self, name: _Name, statements: list[ast.stmt]) -> Iterator[_Name]:
        module = self._module(name[0])
        if name[1] in module.imports:
            yield module.imports[name[1]]
        for node in (node for statement in statements for node in ast.walk(statement)):
            if isinstance(node, ast.Name):
                yield name[0], node.id
            elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
                yield from ((node.module, alias.name) for alias in node.names)
            elif isinstance(node, ast.Attribute) and (path := _dotted(node.value)):
                first, dot, rest = path.partition(".")
                owner = ".".join(filter(None, module.imports.get(first, (first,))))
                yield owner + dot + rest, node.attr

    def _module(self, name: str) -> _Module:
        """A module outside the bundle has no definitions."""
        if name not in self._modules:
            self._modules[name] = self._read(name)
        return self._modules[name]

    def _read(self, name: str) -> _Module:
        path, module = name.replace(".", "/"), _Module()
        endings = f"/{path}.py", f"/{path}/__init__.py"
        files = [each for each in self._code.files if f"/{each}".endswith(endings)]
        if not files:
            return module
        file = min(files, key=len)
        package = name if file.endswith("__init__.py") else name.rpartition(".")[0]
        for statement in ast.parse(self._code.text(file) or "").body:
            match statement:
                case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
                    module.definitions[statement.name].append(statement)
                case (
                    ast.Assign(targets=[ast.Name(id=target)])
                    | ast.AnnAssign(target=ast.Name(id=target))
                ):
                    module.definitions[target].append(statement)
                case ast.Import(names=aliases):
                    module.imports |= {x.asname: (x.name, "") for x in aliases if x.asname}
                case ast.ImportFrom(names=aliases) if package or not statement.level:
                    source = resolve_name("." * statement.level + (statement.module or ""), package)
                    module.imports |= {x.asname or x.name: (source, x.name) for x in aliases}
        return module


def _dotted(node: ast.expr) -> str:
    """Returns a name such as `shop.rates`, or "" for any other expression."""
    if isinstance(node, ast.Attribute) and (owner := _dotted(node.value)):
        return f"{owner}.{node.attr}"
    return node.id if isinstance(node, ast.Name) else ""
