"""Packs programs of releases, so that tests can run them without a checkout of these releases.

    python -m tests.promises.pack_programs OUT FOLDER...

Each FOLDER has the name of a release, and the folder `grampus` of its source. Modules are packed
without comments and docstrings, which are half of their size. If FOLDER has a file `imports`, only
the modules that it names are packed: it is what commands of that program wrote to stderr with
PYTHONVERBOSE=1.

`programs.tar.xz` has all of 373c609, 09e5bd9, 6317416, dd4689c, 1ab573c and 1ccdc8e, with servers
and workers. Of 9c57266 and cef9340 it has what `test_programs.py` runs of the command line and the
clients, and of cef9340 and 277d7d1 what a running task has imported. Of ce5ea6d it has both. To add
a release, unpack the archive and pack its folders again together with the new one.
"""

from __future__ import annotations

import ast
import io
import lzma
import re
import sys
import tarfile
from pathlib import Path

#: The program does not import the simulation, and `static` has the web console.
LEFT_OUT = {"testing", "static", "__pycache__", "DESIGN.md"}

#: Python runs it as `__main__`, and does not count it among the imports.
MAIN = "grampus.cli.main"


def without_comments(source: str) -> str:
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(
            node, ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef
        ) and (ast.get_docstring(node, clean=False) is not None):
            node.body = node.body[1:] or [ast.Pass()]
    return ast.unparse(tree)


def chosen(release: Path) -> list[Path]:
    imports = release / "imports"
    only: list[str] = []
    if imports.exists():
        only = [MAIN, *re.findall(r"(?m)^import '(grampus[\w.]*)'", imports.read_text())]
    files = [path for path in (release / "grampus").rglob("*") if path.is_file()]
    return [
        path
        for path in files
        if not LEFT_OUT & {*path.parts} and (not only or module_of(path, release) in only)
    ]


def module_of(path: Path, release: Path) -> str:
    return ".".join(path.relative_to(release).with_suffix("").parts).removesuffix(".__init__")


def pack(out: Path, releases: list[Path]) -> None:
    files = [(path, release) for release in releases for path in chosen(release)]
    # What the releases have in common takes little space if it is close together.
    files.sort(key=lambda each: (each[0].suffix, each[0].name, each))
    with tarfile.open(out, "w:xz", preset=9 | lzma.PRESET_EXTREME) as archive:
        for path, release in files:
            data = path.read_bytes()
            if path.suffix == ".py":
                data = without_comments(data.decode()).encode()
            entry = tarfile.TarInfo(str(Path(release.name) / path.relative_to(release)))
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))


if __name__ == "__main__":
    out, *releases = map(Path, sys.argv[1:])
    pack(out, releases)
