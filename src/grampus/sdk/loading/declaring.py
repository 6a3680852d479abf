"""Recognizes the files that declare workflows or services, without running them."""

from __future__ import annotations

import ast
import contextlib
import json
import re
from pathlib import Path

from grampus.sdk.loading.program_size import is_huge_program
from grampus.sdk.loading.yaml.file import is_broken_service
from grampus.system.text_files import to_text

#: Size limit of a file that declares workflows, in bytes.
FILE_LIMIT = 8 * 1024 * 1024
SUFFIXES = (".py", ".yaml", ".yml")
#: Matches the field `workflow:` of a YAML file. Files of other programs have a field `service:`,
#: too, so a service is recognized only together with the field for its program.
_DECLARATION = re.compile(r"""^["']?workflow["']?\s*:""", re.MULTILINE)
_SERVICE = re.compile(r"""^["']?service["']?\s*:""", re.MULTILINE)
_PROGRAM = re.compile(r"""^["']?(shell|python|model)["']?\s*:""", re.MULTILINE)
_INDENTED_PROGRAM = re.compile(r"""^[ \t]+["']?(shell|python)["']?\s*:""", re.MULTILINE)


def may_declare_workflow(path: Path) -> bool:
    """Returns True if a file seems to declare a workflow or service. The file is not run."""
    if path.name.startswith(".") or path.suffix.lower() not in SUFFIXES or not path.is_file():
        return False
    try:
        with path.open("rb") as file:
            data = file.read(FILE_LIMIT + 1)
        if path.suffix.lower() != ".py":
            return _is_declaration(data)
        if len(data) > FILE_LIMIT or is_huge_program(data):
            return b"@workflow" in data
        tree = ast.parse(data)
    except SyntaxError:
        return b"workflow" in data.replace(b"\0", b"")
    except (OSError, ValueError, RecursionError, MemoryError):
        return False
    decorators = [
        decorator.func if isinstance(decorator, ast.Call) else decorator
        for node in ast.walk(tree)
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        for decorator in node.decorator_list
        # Other libraries have async workflows too, while ours must be dynamic.
        if isinstance(node, ast.FunctionDef) or "dynamic=" in ast.unparse(decorator)
    ]
    names = {
        decorator.id if isinstance(decorator, ast.Name) else decorator.attr
        for decorator in decorators
        if isinstance(decorator, ast.Name | ast.Attribute)
    }
    # Other libraries have a decorator `service` too.
    has_service = "service" in names or b"model_service" in data
    return "workflow" in names or (has_service and b"grampus" in data)


def _is_declaration(data: bytes) -> bool:
    """Returns True if a YAML or JSON file with this content has the fields of a workflow or
    service."""
    text = to_text(data, "replace").replace("\r", "\n")
    if text.lstrip().startswith("{"):
        with contextlib.suppress(ValueError, RecursionError):
            found = json.loads(text)
            if not isinstance(found, dict):
                return False
            programs = {"shell", "python", "model"}
            is_service = "service" in found and not found.keys().isdisjoint(programs)
            return {"workflow", "tasks"} <= found.keys() or is_service
    if _DECLARATION.search(text):
        return True
    if not _SERVICE.search(text):
        return False
    if _PROGRAM.search(text):
        return True
    return _INDENTED_PROGRAM.search(text) is not None and is_broken_service(text)
