"""Reports where a task builds a name, such as a key in a bucket, from a whole received path."""

from __future__ import annotations

import ast
from collections.abc import Callable, Iterator, Mapping
from itertools import pairwise
from pathlib import PurePath

from grampus.tasks.changes.objects import best_effort
from grampus.tasks.signatures.annotations import unwrapped
from grampus.tasks.values.carried_files import original_name

#: What storage libraries call the name of an uploaded file.
_REMOTE_NAMES = {"to_path", "Key", "object_name", "blob_name", "remote_path", "path_in_repo"}


@best_effort
def check_upload_names(
    function: object, arguments: Mapping[str, object], refuse: Callable[[str], None]
) -> None:
    paths = {key: str(each) for key, each in arguments.items() if isinstance(each, PurePath)}
    if not any(map(original_name, paths.values())):
        return
    import inspect
    import textwrap

    nodes = list(ast.walk(ast.parse(textwrap.dedent(inspect.getsource(unwrapped(function))))))
    assigned = {n.id for n in nodes if isinstance(n, ast.Name) and isinstance(n.ctx, ast.Store)}
    for key in (_variable(part) for node in nodes for part in _relative_parts(node)):
        if key not in assigned and (name := original_name(paths.get(key, ""))):
            refuse(
                f"it builds a name from `{key}`, but a received path is absolute, so it is no"
                f" longer {name}. Write `{key}.name`, or pass the relative name as a string"
            )


def _relative_parts(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the children that only make sense as relative paths."""
    match node:
        case ast.keyword(arg=name, value=value) if name in _REMOTE_NAMES:
            yield value
        case ast.JoinedStr(values=parts):
            yield from (part for before, part in pairwise(parts) if _is_folder(before))
        case ast.BinOp(left=before, op=ast.Add(), right=part) if _is_folder(before):
            yield part


def _is_folder(node: ast.AST) -> bool:
    """Returns True for "raw/", but not for "sqlite:///", which can precede an absolute path."""
    match node:
        case ast.Constant(value=str(text)):
            return text.endswith("/") and not text.rstrip("/").endswith(":")
        case ast.BinOp(right=last) | ast.JoinedStr(values=[*_, last]):
            return _is_folder(last)
    return False


def _variable(node: ast.AST) -> str:
    """Returns the variable whose whole text an expression is, or ""."""
    match node:
        case ast.Name(id=name):
            return name
        case (
            ast.FormattedValue(value=inner)
            | ast.JoinedStr(values=[inner])
            | ast.Call(func=ast.Name(id="str"), args=[inner])
            | ast.Call(func=ast.Attribute(value=inner, attr="as_posix"))
        ):
            return _variable(inner)
    return ""
