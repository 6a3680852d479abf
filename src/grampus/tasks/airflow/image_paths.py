"""Gives a home the folders that it had in Airflow's image, and finds code that would miss it."""

from __future__ import annotations

import ast
import os
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from grampus.domain.airflow.homes import IMAGE_PATHS
from grampus.domain.workflow import AirflowHome


def complete_home(root: Path, home: AirflowHome | None, *, with_links: bool) -> None:
    """A lasting home gets its links with the deployed files instead."""
    if home is None:
        return
    for name in home.folders:
        with suppress(FileExistsError):
            (root / name).mkdir(parents=True)
    for name, target in home.links.items() if with_links else ():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        with suppress(FileExistsError):
            (root / name).symlink_to(target)


def uses_of_missing_homes(root: Path, dag_file: Path) -> dict[str, str]:
    """Looks at a DAG file and at the project's modules that are imported. Returns the homes that
    they name and that this machine lacks, by file and line."""
    missing = [home for home in IMAGE_PATHS if not os.path.isdir(home)]
    # Lazy modules import others when they are asked for an attribute.
    modules = [vars(each) for each in list(sys.modules.values()) if type(each) is type(sys)]
    names = {str(dag_file), *(str(module.get("__file__")) for module in modules)}
    found = {}
    for name in sorted(names):
        if name.startswith(f"{root}/") and name.endswith(".py") and os.path.isfile(name):
            for line, home in _uses(Path(name).read_bytes(), missing):
                found[f"{os.path.relpath(name, root)}:{line}"] = home
    return found


def _uses(source: bytes, homes: list[str]) -> Iterator[tuple[int, str]]:
    if not any(home.encode() in source for home in homes):
        return
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            for home in homes if node not in docstrings else ():
                if re.search(rf"(?<![\w.]){home}(?![\w.-])", node.value):
                    yield node.lineno, home
