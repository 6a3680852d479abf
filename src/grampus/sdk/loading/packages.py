"""Finds the user's modules that are not in the folder of the workflow's file.

A file is a top-level module, as with `python FILE`. Only a file with relative imports is a part of
its package, as with `python -m`. The modules that it imports are searched where Python would find
them, then in the folder of its package and in the working directory. Installed modules are not
packed: workers need them installed.
"""

from __future__ import annotations

import ast
import importlib.machinery
import os
import sys
import sysconfig
from collections.abc import Iterable, Iterator
from pathlib import Path

from msgspec import Struct

from grampus.domain.definition.project_lines import LOCK
from grampus.sdk.loading.bundle import fits_bundle

_INSTALLED = frozenset({"site-packages", "dist-packages"})
#: Suffixes of compiled files and their sources. A package with such files works on only one type of
#: machine, or has parts elsewhere.
_COMPILED = (".so", ".pyd", ".pyx", ".c", ".cc", ".cpp", ".rs")


class ModuleLocation(Struct, frozen=True):
    """The name under which a Python file is imported, and where its imports are searched."""

    #: Such as `daily` or `company.flows.daily`.
    name: str
    #: The folder from which it is imported.
    root: Path
    #: Further folders with modules, which are searched after `sys.path`.
    extra_roots: tuple[Path, ...]

    @property
    def package(self) -> str:
        """The package of the file, or "" for a top-level module."""
        return self.name.rpartition(".")[0]

    def find_module(self, top: str) -> list[Path]:
        """Returns the files of the top-level module `top`, see `find_module`. For the package of
        the file itself, that is the folder around it, even if the package is installed too."""
        own = self.package.partition(".")[0]
        return [self.root / top] if own and top == own else find_module(top, self.extra_roots)


def locate_module(
    path: Path, shared: Iterable[Path] | None = None, packages_below: Path | None = None
) -> ModuleLocation:
    """Returns the location of the file `path`, which may also be a YAML file. The file is parsed,
    but not run. `shared`: the module folders of its project, which take the place of the working
    directory. Below the folder `packages_below`, a file beside an `__init__.py` is always part of
    that package."""
    depth = 0
    while (path.parents[depth] / "__init__.py").is_file() and depth + 1 < len(path.parents):
        depth += 1
    extra_roots = [path.parents[depth]] if depth else []
    # For `import company.lib` in company/flows/daily.py, when no folder has an `__init__.py`.
    tree = syntax_tree(path)
    named = {name.partition(".")[0] for name in imports_in(tree)}
    extra_roots += [folder.parent for folder in path.parents if folder.name in named]
    here = Path.cwd()
    if shared is not None:
        extra_roots += shared
    elif path.is_relative_to(here):
        extra_roots.append(here)
    level = max(_levels(tree.body), default=0)  # The most dots in a relative import.
    if packages_below is not None:
        depth = min(depth, len(path.relative_to(packages_below).parts) - 1)
        level = max(level, depth)
    if not level or level >= len(path.parents):
        return ModuleLocation(path.stem, path.parent, tuple(dict.fromkeys(extra_roots)))
    root = path.parents[max(level, depth)]
    name = ".".join(path.relative_to(root).with_suffix("").parts)
    return ModuleLocation(name, root, tuple(dict.fromkeys([root, *extra_roots])))


def syntax_tree(path: Path) -> ast.Module:
    """Returns the syntax tree of a Python file, or an empty one when it cannot be parsed."""
    try:
        return ast.parse(path.read_bytes() if path.suffix == ".py" and fits_bundle(path) else b"")
    except (OSError, SyntaxError, ValueError, RecursionError, MemoryError):
        return ast.Module([], [])


def imported_modules(path: Path) -> list[str]:
    """Returns the names of the modules that a file imports, also within functions. Relative imports
    are left out: they are in the same package."""
    return imports_in(syntax_tree(path))


def imports_in(tree: ast.AST) -> list[str]:
    """Like `imported_modules`, for a syntax tree."""
    found: dict[str, None] = {}
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            found.update(dict.fromkeys(alias.name for alias in node.names))
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            found[node.module] = None
        elif isinstance(node, ast.Call) and _imports(node.func):
            match node.args[:1]:
                case [ast.Constant(value=str(name))] if name and not name.startswith("."):
                    found[name] = None
    return list(found)


def _imports(function: ast.expr) -> bool:
    """Returns True for `import_module`, also as an attribute of a module, and for `__import__`."""
    name = getattr(function, "attr", getattr(function, "id", None))
    return name in ("import_module", "__import__")


def _levels(body: Iterable[ast.AST]) -> Iterator[int]:
    """Yields the number of dots of each import. Leaves out imports that may fail, because a `try`
    catches the error, and those for type checkers only."""
    for node in body:
        if isinstance(node, ast.ImportFrom):
            yield node.level
        elif isinstance(node, ast.If) and "TYPE_CHECKING" in ast.dump(node.test):
            yield from _levels(node.orelse)
        elif not (isinstance(node, ast.Try) and node.handlers):
            yield from _levels(ast.iter_child_nodes(node))


def is_installed(path: str | Path) -> bool:
    """Returns True if a file belongs to Python itself or to an installed package."""
    path = Path(path)
    return not _INSTALLED.isdisjoint(path.parts) or path.is_relative_to(
        sysconfig.get_path("stdlib")
    )


def find_module(top: str, extra_roots: Iterable[Path]) -> list[Path]:
    """Returns the file or the folders of the top-level module `top`, if it is one of the user's.

    The list is empty for a module that is missing, installed, built in or compiled, and for one
    with links to other folders. `extra_roots` are searched after `sys.path`.
    """
    if top in sys.stdlib_module_names or top in ("grampus", "__main__", ""):
        return []
    spec = _find_spec(top, [*sys.path, *map(str, extra_roots)])
    if spec is None:
        return []
    if spec.submodule_search_locations is None:
        found = [Path(spec.origin)] if spec.origin and spec.has_location else []
    else:
        found = [Path(os.path.abspath(folder)) for folder in spec.submodule_search_locations]
    return [path for path in found if not is_installed(path) and _may_travel(path, top)]


def is_importable(top: str) -> bool:
    """Returns True if this Python can import the top-level module `top`."""
    return top in sys.stdlib_module_names or _find_spec(top, sys.path) is not None


def _find_spec(top: str, path: list[str]) -> importlib.machinery.ModuleSpec | None:
    for finder in sys.meta_path:
        look = getattr(finder, "find_spec", None)
        if look is None:
            continue
        try:
            spec = look(top, path if finder is importlib.machinery.PathFinder else None)
        except Exception:  # A finder of another library has failed, as it would in an import.
            return None
        if spec is not None:
            return spec  # type: ignore[no-any-return]
    return None


def _may_travel(path: Path, top: str) -> bool:
    """Returns True if the module at `path` works on another machine when its files are copied."""
    if path.is_file():
        return path.name == f"{top}.py"
    if path.name != top:
        return False
    sources = False
    for base, _, files in os.walk(path):
        if any(
            name.endswith(_COMPILED) or _is_outside_link(Path(base, name), path) for name in files
        ):
            return False
        sources = sources or any(name.endswith(".py") for name in files)
    return sources


def _is_outside_link(path: Path, folder: Path) -> bool:
    """Returns True if a file is a link that leads out of `folder`, as in some editable installs.
    The bundle must not contain such files."""
    return path.is_symlink() and not path.resolve().is_relative_to(folder.resolve())


def missing_module_advice(missing: str, path: Path) -> str:
    """Returns what to do about a module that `path` could not import, or ""."""
    # With a dot in the name, such as `company.lib`, the top-level package itself was found.
    for above in path.parents if missing.isidentifier() else ():
        for folder in (above, above / "src"):
            if (folder / f"{missing}.py").is_file() or next(folder.glob(f"{missing}/*.py"), None):
                return f": it is in {folder}; run the command there, or set PYTHONPATH to it"
    if not missing.isidentifier():
        return ""
    has_lock = any(os.path.isfile(above / LOCK) for above in path.parents)
    install = "run this command with `uv run`" if has_lock else "install it here too"
    return f": {install}, or import it inside the task (`requires` applies only to workers)"
