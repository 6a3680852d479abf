"""Lets other Python environments import Grampus from the worker's copy of its release.

An environment that the worker makes has only the packages that a task requires. The last entry of
its `sys.path` is a folder with links to Grampus and the packages that it needs, so the packages of
the task take precedence. All other packages of the worker stay invisible: a task that forgets to
require one fails everywhere, not only on some workers.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import sys
from importlib import metadata
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

from grampus.system import kept_release

#: Packages that a process needs, by its purpose: "" is a task, `kernel` the kernel of a notebook,
#: and `model` a process with a model.
_ROOTS = {
    "": ("grampus",),
    "kernel": ("grampus", "ipykernel"),
    "model": ("grampus", "av", "numpy", "onnxruntime", "pyarrow", "uvloop"),
}
_REQUIREMENT = re.compile(r"\s*([A-Za-z0-9][A-Za-z0-9._-]*)\s*(?:\[([^\]]*)\])?([^;]*);?(.*)", re.S)
_EXTRA = re.compile(r"""extra\s*==\s*["']([^"']+)["']""")


def link_packages(folder: Path, purpose: str = "") -> str:
    """Returns a folder below `folder` from which Grampus can be imported, and the other packages
    for `purpose`: "", `kernel` or `model`. Packages that are not installed are left out. Raises
    OSError."""
    links = package_paths(purpose)
    listed = repr((sys.version_info[:3], sorted(links.items())))
    final = folder / f"packages-{hashlib.sha256(listed.encode()).hexdigest()[:16]}"
    if not final.is_dir():
        aside = folder / f"{final.name}.{os.getpid()}.aside"
        # It may be left from a try that has failed. In a container, each worker has the same PID.
        shutil.rmtree(aside, ignore_errors=True)
        aside.mkdir(mode=0o700, parents=True)
        for name, path in links.items():
            (aside / name).symlink_to(path)
        aside.rename(final)
    return str(final)


def package_paths(purpose: str = "") -> dict[str, str]:
    """Returns the paths of what `link_packages` links, by name."""
    paths = {"grampus": f"{kept_release.import_root()}/grampus"}
    for distribution in _closure(_ROOTS[purpose]):
        for name, path in _top_level(distribution):
            paths.setdefault(name, path)
    return paths


def compiled_packages() -> dict[str, str]:
    """Returns the requirement for each package of tasks and kernels that only works in this version
    of Python, by name."""
    return {
        _parse(each.name)[0]: f"{each.name}=={each.version}"
        for each in _closure(_ROOTS["kernel"])
        if any(path.name.endswith(EXTENSION_SUFFIXES[0]) for path in each.files or ())
        and not each.read_text("direct_url.json")
    }


def _closure(roots: tuple[str, ...]) -> list[metadata.Distribution]:
    """Returns the installed distributions that `roots` name, and all that they require."""
    found: dict[str, metadata.Distribution] = {}
    done: set[tuple[str, frozenset[str]]] = set()
    todo = [_parse(root)[:2] for root in roots]
    while todo:
        name, extras = todo.pop()
        if (name, extras) in done:
            continue
        done.add((name, extras))
        try:
            distribution = found[name] = _distribution(name)
        except metadata.PackageNotFoundError:
            continue
        for text in distribution.requires or ():
            needed, wanted, marker = _parse(text)
            extra = _EXTRA.search(marker)
            if extra is None or extra[1] in extras:
                todo.append((needed, wanted))
    return list(found.values())


def _distribution(name: str) -> metadata.Distribution:
    if name == "grampus" and (copy := kept_release.folder()):
        for path in Path(copy, kept_release.METADATA).glob("*.dist-info"):
            return metadata.PathDistribution(path)
    return metadata.distribution(name)


def _parse(text: str) -> tuple[str, frozenset[str], str]:
    """Returns name, extras and marker of a requirement. The marker is not evaluated: what it
    excludes is usually not installed."""
    match = _REQUIREMENT.match(text)
    assert match is not None, text
    name, extras, _, marker = match.groups()
    wanted = frozenset(extra.strip() for extra in (extras or "").split(",") if extra.strip())
    return re.sub(r"[-_.]+", "-", name).lower(), wanted, marker


def _top_level(distribution: metadata.Distribution) -> list[tuple[str, str]]:
    """Returns names and paths of the modules, packages and metadata of a distribution."""
    names = {path.parts[0] for path in distribution.files or () if path.parts}
    skipped = ("..", "__pycache__")
    found = [(name, str(distribution.locate_file(name))) for name in sorted(names)]
    return [
        (name, path)
        for name, path in found
        if name not in skipped and not name.endswith(".pth") and os.path.exists(path)
    ]
