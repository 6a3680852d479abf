"""Finds the modules that the cells of a notebook import, and the files that they name."""

from __future__ import annotations

import ast
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from grampus.sdk.loading.bundle import fits_bundle
from grampus.sdk.loading.packages import imports_in
from grampus.sdk.loading.shell_words import plain_words
from grampus.sdk.loading.source_files import SourceFiles
from grampus.system.portable import normal_name, relative_name
from grampus.tasks.notebook.param_names import read_params

#: A line that IPython runs itself, such as `%run other.ipynb` or `rows = !wc -l data.csv`.
_MAGIC = re.compile(r"^([ \t]*)(?:\w+ *= *)?[%!]+(.*)$", re.M)
_QUOTED = re.compile(r"""(["'])([^"'\n]+)\1""")
#: A text that is a path rather than a word: it has a slash or a suffix.
_PATH = re.compile(r"/|\.\w{1,10}\Z")


def add_notebook_files(
    sources: SourceFiles, notebook: Path, start: Path, params: Iterable[str], field: str
) -> None:
    """Adds what a notebook needs when its kernel starts in `start`. `params`: the texts in the
    params of its task, which may be paths too."""
    notebooks, texts = [notebook], list(params)
    for each in notebooks:
        for code in _code(each):
            for tree in _trees(_MAGIC.sub(r"\1pass", code)):
                for name in imports_in(tree):
                    sources.add_module(name, start)
                constants = (node for node in ast.walk(tree) if isinstance(node, ast.Constant))
                texts += [node.value for node in constants if isinstance(node.value, str)]
            for _, line in _MAGIC.findall(code):
                words = [*plain_words(line), *(text for _, text in _QUOTED.findall(line))]
                texts += words
                if words[:1] in (["load_ext"], ["aimport"]) and words[1:]:
                    sources.add_module(words[1], start)
                for word in words if words[:1] == ["run"] else ():
                    path = Path(os.path.normpath(start / word))
                    if path.suffix == ".py" and sources.can_send(str(path)):
                        sources.add_source(path, path.parent)
                    elif path.suffix == ".ipynb" and path not in notebooks:
                        notebooks.append(path)
    within = relative_name(start, sources.folder)
    for text in filter(_PATH.search, texts):
        if not text.startswith(("/", "~")) and text.strip("./"):
            name = normal_name(os.path.join(within, text))
            sources.add_likely(name + ("/" if text.endswith("/") else ""), sources.folder, field)


def _code(path: Path) -> list[str]:
    try:
        found = read_params(path.read_bytes()) if fits_bundle(path) else None
    except (OSError, ValueError):
        return []
    return list(found.code) if found else []


def _trees(code: str) -> Iterator[ast.AST]:
    """Yields the syntax tree of a cell. If it is not Python, yields those of its lines that are."""
    for parts in ([code], [line.strip() for line in code.splitlines()]):
        is_whole = True
        for part in parts:
            try:
                yield ast.parse(part)
            except (SyntaxError, ValueError, RecursionError, MemoryError):
                is_whole = False
        if is_whole:
            return
