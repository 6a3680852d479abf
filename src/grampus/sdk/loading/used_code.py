"""Finds the part of a file that the tasks of a workflow may use.

The search starts at the workflow's definition, and follows every word that names a file or a
function. It errs on the side of including too much.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Mapping
from pathlib import PurePosixPath

#: With these, code can reach a function without naming it.
_LOOKUPS = frozenset({
    "getattr", "getmembers", "attrgetter", "methodcaller", "globals", "locals", "vars", "eval",
    "exec", "import_module", "__import__", "__dict__", "__globals__",
})  # fmt: skip
#: Any other decorator may register its function somewhere.
_DECORATOR = re.compile(r"(grampus\.)?(task|workflow)(\(.*\))?")
_MAIN = "__name__ == '__main__'"
_Function = ast.FunctionDef | ast.AsyncFunctionDef


def used_code(path: str, definition: str, files: Mapping[str, bytes]) -> list[str]:
    """Returns the statements of the file `path` that a workflow may use, in a form that can be
    compared between versions. `files` has the content of that file and of the workflow's others."""
    whole = [files[path].decode(errors="replace")]
    statements = _statements(files[path]) if path.endswith(".py") else None
    # Each piece of code counts once its name appears in a piece that counts.
    pieces = [
        (_import_name(name), data.decode(errors="replace"))
        for name, data in files.items()
        if name != path and not name.endswith((".yaml", ".yml"))
    ]
    module = _import_name(path)
    pieces += [(_needed_by(each) or module, _text(each)) for each in statements or ()]
    texts, words = [definition], _words(definition)
    while reached := [text for name, text in pieces if name in words]:
        pieces = [(name, text) for name, text in pieces if name not in words]
        texts += reached
        words.update(*map(_words, reached))
    # Its name, `python -m module`, or `__file__` in a list of arguments or in an f-string.
    as_file = rf"{re.escape(PurePosixPath(path).name)}|-m\W+[\w.]*\b{module}\b|__file__[],}}]"
    if any(re.search(as_file, text) for text in texts):
        return whole  # It's read, or run as a script.
    if path.endswith(".py") and not _LOOKUPS.isdisjoint(words):
        return whole
    if not path.endswith(".py") or module not in words:
        return []
    if statements is None:
        return whole
    return [ast.dump(each) for each in statements if (_needed_by(each) or module) in words]


def _statements(source: bytes) -> list[ast.stmt] | None:
    """Returns the statements that run when a module is imported, or None if it's invalid."""
    try:
        body = ast.parse(source).body
    except (SyntaxError, ValueError):
        return None
    return [
        each
        for each in body
        if not (isinstance(each, ast.If) and ast.unparse(each.test) == _MAIN and not each.orelse)
    ]


def _needed_by(statement: ast.stmt) -> str:
    """Returns the name of a function that only matters to code that names it, or ""."""
    if not isinstance(statement, _Function) or statement.name.startswith("__"):
        return ""
    is_plain = all(_DECORATOR.fullmatch(ast.unparse(each)) for each in statement.decorator_list)
    return statement.name if is_plain else ""


def _text(statement: ast.stmt) -> str:
    """Returns the source without comments and docstrings, which often mention other functions."""
    copy = ast.parse(ast.unparse(statement))
    for node in ast.walk(copy):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            node.value = ast.Constant(0)
    return ast.unparse(copy)


def _import_name(path: str) -> str:
    """Returns the last word of the name by which code refers to a file."""
    file = PurePosixPath(path)
    return re.split(r"\W", file.parent.name if file.stem == "__init__" else file.stem)[-1]


def _words(text: str) -> set[str]:
    """In JSON and in Python's strings, a word can follow an escaped line break."""
    return {word for each in (text, text.replace("\\n", " ")) for word in re.findall(r"\w+", each)}
