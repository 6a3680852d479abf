"""The arguments with which uv installs a project that came in a bundle (see `project_lines`)."""

from __future__ import annotations

import tomllib
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from grampus.domain.definition.project_lines import (
    ITSELF,
    LOCK,
    PYPROJECT,
    ProjectLine,
    is_itself,
    project_line,
)
from grampus.system.toml_limits import load_toml

_PYPI = {"registry": "https://pypi.org/simple"}


def project_steps(
    copy: Path, requires: Sequence[str], python: str, install: Sequence[str]
) -> list[list[str]]:
    """Returns the arguments for each call of uv. `copy` is the environment's own copy of the
    bundle, and `install` has the arguments that install the other lines of `requires`."""
    projects: dict[str, list[ProjectLine]] = {}
    for line in filter(None, map(project_line, requires)):
        projects.setdefault(line.folder, []).append(line)
    itself = [line.partition("#")[0] for line in requires if is_itself(line)]
    steps: list[list[str]] = []
    unlocked: list[str] = []
    for name, lines in projects.items():
        folder = copy / name
        extras = [f"--extra={extra}" for line in lines for extra in line.extras]
        groups = [line.group for line in lines if line.group]
        has_dependencies = len(groups) < len(lines)
        if not (folder / LOCK).is_file():
            unlocked += [f"--group={folder / PYPROJECT}:{group}" for group in groups]
            if has_dependencies:
                unlocked += [f"--requirement={folder / PYPROJECT}", *extras]
            continue
        # Tasks use the worker's Grampus, whichever one the project was developed with.
        sync = ["sync", "--frozen", "--inexact", "--no-install-package=grampus", *extras]
        option = "--group" if has_dependencies else "--only-group"
        sync += [f"{option}={group}" for group in groups]
        if has_dependencies and all(line.file != LOCK for line in lines):
            sync.append("--no-default-groups")
        if not name and has_dependencies and ITSELF in itself:
            itself.remove(ITSELF)
        else:
            sync.append("--no-install-project")
        steps.append([f"--directory={folder}", *sync, f"--python={python}"])
    unlocked += [f"--editable={copy}{line.removeprefix(ITSELF)}" for line in itself]
    if unlocked or not all(is_itself(line) or project_line(line) for line in requires):
        steps.append([f"--directory={copy / next(iter(projects), '')}", *install, *unlocked])
    return steps


def mirror_steps(
    syncs: Sequence[list[str]], install: Sequence[str], exported: Path
) -> Iterator[list[str]]:
    """Yields the calls that install what `syncs` would download from PyPI, with the locked versions
    and hashes. `uv sync --frozen` follows the URLs in the lock, but skips what is installed."""
    for directory, _, *options in syncs:
        try:
            text = Path(directory.removeprefix("--directory="), LOCK).read_text("utf-8-sig")
            packages = tomllib.loads(text)["package"]
            others = [each["name"] for each in packages if each["source"] != _PYPI]
        except (OSError, ValueError, KeyError, TypeError, RecursionError):
            continue  # uv reports a damaged file itself.
        if len(others) < len(packages):
            export = [
                each for each in options if not each.startswith(("--inexact", "--no-install"))
            ]
            export += [f"--no-emit-package={name}" for name in ("grampus", *others)]
            yield [directory, "export", *export, f"--output-file={exported}"]
            yield [directory, *install, "--no-deps", f"--requirement={exported}"]


def is_locked(source: Path | None, requires: Sequence[str]) -> bool:
    """Returns True if lock files in the bundle `source` leave nothing to resolve."""
    return (
        source is not None and "install" not in project_steps(source, requires, "", ["install"])[-1]
    )


def overriding_variables(copy: Path, requires: Sequence[str]) -> set[str]:
    """Returns the worker's variables that would take precedence over a project's own indexes."""
    found = {"UV_LOCKED"}
    for line in filter(None, map(project_line, requires)):
        for name in (PYPROJECT, "uv.toml"):
            # uv reports a damaged file itself.
            with suppress(OSError, ValueError, KeyError, TypeError, AttributeError):
                document = load_toml((copy / line.folder / name).read_text("utf-8-sig"))
                settings = document["tool"]["uv"] if name == PYPROJECT else document
                settings = {**settings, **settings.get("pip", {})}
                indexes = [each for each in settings.get("index", []) if not each.get("explicit")]
                if indexes or "index-url" in settings or "extra-index-url" in settings:
                    found |= {"UV_INDEX", "UV_EXTRA_INDEX_URL", "UV_INDEX_STRATEGY"}
                if "index-url" in settings or any(each.get("default") for each in indexes):
                    found |= {"UV_DEFAULT_INDEX", "UV_INDEX_URL"}
    return found
