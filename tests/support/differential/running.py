"""Writes a program into a project, and imports it with the real Grampus or the plain one."""

import contextlib
import re
import sys
import textwrap
import types
from pathlib import Path

from tests.support.differential import plain_grampus
from tests.support.differential.programs import HEAD

FIRST_LINE = HEAD.count("\n") + 1


def write(folder: Path, body: str, in_project: bool = True) -> Path:
    if in_project:
        (folder / "grampus.yaml").write_text("project: p\nformat: 3\nworkflows: [program.py]\n")
    path = folder / "program.py"
    path.write_text(HEAD + textwrap.indent(body, "    ") + "\n")
    return path


@contextlib.contextmanager
def imported(path: Path, grampus: str = "grampus"):
    module = sys.modules["program"] = types.ModuleType("program")
    module.__file__ = str(path)
    source = path.read_text().replace("from grampus ", f"from {grampus} ")
    try:
        exec(compile(source, str(path), "exec"), vars(module))
        yield module
    finally:
        del sys.modules["program"]


def plain_results(path: Path, other_params: bool) -> list[str]:
    plain_grampus.calls.clear()
    with imported(path, plain_grampus.__name__) as module:
        plain_grampus.run(module.flow, module.OTHER if other_params else {})
    return [result for name, result in plain_grampus.calls if name == "show"]


def is_show(task: str) -> bool:
    return re.fullmatch(r"show(_\d+)?", task) is not None


def shown(outputs: dict) -> list[str]:
    """Returns the results of `show` in the order of the calls."""
    results = []
    for name in sorted(filter(is_show, outputs), key=lambda name: (len(name), name)):
        results += outputs[name] if isinstance(outputs[name], list) else [outputs[name]]
    return results
