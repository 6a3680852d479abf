"""Checks a project whose packages uv installs on the workers."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any

from grampus.domain.definition.project_lines import LOCK, PROJECT_FILES, PYPROJECT, ProjectLine
from grampus.system.portable import relative_name
from grampus.system.text_files import decode_text
from grampus.system.toml_limits import load_toml
from grampus.system.uv_program import find_uv, has_uv_cache

_TIMEOUT_S = 120
#: Returns the content of a file in a project's folder, or b"" if there is no such file.
Read = Callable[[str], bytes]


def reader_of(folder: Path) -> Read:
    return lambda name: (folder / name).read_bytes() if os.path.isfile(folder / name) else b""


@lru_cache(maxsize=16)
def _table(data: bytes, *keys: str) -> dict[str, Any]:
    """Returns a table of a TOML file. Reporting a damaged file is left to whoever installs it."""
    try:
        table = load_toml(decode_text(data, PYPROJECT))
        for key in keys:
            table = table[key]
        return dict(table)
    except (ValueError, KeyError, TypeError):
        return {}


def is_uv_project(folder: Path, *, has_all_files: bool = False) -> bool:
    """Returns True if a project has a lock file, or settings for uv. `has_all_files`: whether
    workers get the whole project."""
    read = reader_of(folder)
    if read(LOCK):
        return True
    if has_dynamic_dependencies(read) and not has_all_files:
        return False  # uv would have to build the project, whose files may not be in the bundle.
    return bool(read("uv.toml") or _table(read(PYPROJECT), "tool", "uv"))


def has_dynamic_dependencies(read: Read) -> bool:
    return "dependencies" in str(_table(read(PYPROJECT), "project").get("dynamic"))


def build_paths(folder: Path) -> list[str]:
    """Returns the files and folders that build backends read by convention."""
    name = str(_table(reader_of(folder)(PYPROJECT), "project").get("name"))
    module = re.sub(r"[-.]", "_", name).lower()
    patterns = ("README*", "LICEN[CS]E*", "setup.*", "requirements*")
    found = [path.name for pattern in patterns for path in folder.glob(pattern)]
    return [*found, module, f"{module}.py", f"src/{module}"]


def is_package(folder: Path) -> bool:
    """Returns True if `uv sync` installs the project itself, and not just its dependencies."""
    project = reader_of(folder)(PYPROJECT)
    return bool(_table(project, "tool", "uv").get("package", _table(project, "build-system")))


def local_paths(read: Read) -> list[str]:
    """Returns the files and folders from which a project installs other packages."""
    sources = _table(read(PYPROJECT), "tool", "uv", "sources")
    found = [
        each.get("path")
        for name, each in sources.items()
        if isinstance(each, dict) and name != "grampus"
    ]
    return [
        path
        for path in dict.fromkeys([*found, *_locked_paths(read(LOCK))])
        if isinstance(path, str) and path != "." and "://" not in path and not os.path.isabs(path)
    ]


@lru_cache(maxsize=4)
def _locked_paths(lock: bytes) -> list[str]:
    try:
        packages = tomllib.loads(lock.decode()).get("package", [])
        sources = [each["source"] for each in packages if each["name"] != "grampus"]
        kinds = ("editable", "directory", "path", "virtual", "registry")
        return [source[kind] for source in sources for kind in kinds if kind in source]
    except (ValueError, KeyError, TypeError, RecursionError):
        return []


def locked_versions(read: Read) -> dict[str, list[str]]:
    """Returns the versions of the packages that a lock file takes from an index. A package has
    several if they depend on the platform."""
    found: dict[str, list[str]] = {}
    with suppress(ValueError, KeyError, TypeError, RecursionError):  # uv reports a damaged file.
        for each in tomllib.loads(read(LOCK).decode())["package"]:
            if "registry" in each["source"] and each["name"] != "grampus":
                found.setdefault(each["name"], []).append(each["version"])
    return found


def workspace_lock(folder: Path) -> Path | None:
    """Returns the lock file of a workspace above `folder` that includes its project."""
    folder = folder.absolute()
    for above in folder.parents:
        if relative_name(folder, above) in _locked_paths(reader_of(above)(LOCK)):
            return above / LOCK
    return None


def check_project(folder: Path, line: ProjectLine) -> list[str]:
    """Returns warnings. Raises ValueError if the lock file is out of date, or lacks the extras or
    the group that `line` names."""
    read = reader_of(folder)
    if not read(PYPROJECT):
        raise ValueError(f"{LOCK} needs its {PYPROJECT} beside it")
    if re.search(rb"https?://[^/\s\"']+:[^/\s\"']+@", b"\n".join(map(read, PROJECT_FILES))):
        raise ValueError(
            "the project has a URL with a password, which others could read on the cluster: name"
            " the index, and set UV_INDEX_NAME_USERNAME and UV_INDEX_NAME_PASSWORD on the workers"
        )
    if not read(LOCK):
        return []
    locked_requirements(folder, line)
    doubt = _check_lock(folder.absolute(), tuple(map(read, PROJECT_FILES)))
    return [doubt] if doubt else []


@lru_cache(maxsize=16)
def _check_lock(folder: Path, contents: tuple[bytes, ...]) -> str:
    """`contents` is only part of the cache key."""
    done = _run_uv(folder, "lock", "--check", f"--python={sys.executable}")
    if done.returncode == 1:
        raise ValueError(f"{LOCK} is out of date: run `uv lock`. uv says: {_reason(done)}")
    return (
        f"uv couldn't check that {LOCK} is up to date: {_reason(done)}" if done.returncode else ""
    )


def locked_requirements(folder: Path, line: ProjectLine) -> str:
    """Returns the locked versions as the text of a requirements file. Raises ValueError."""
    return _export(folder.absolute(), line, tuple(map(reader_of(folder), PROJECT_FILES)))


@lru_cache(maxsize=16)
def _export(folder: Path, line: ProjectLine, contents: tuple[bytes, ...]) -> str:
    options = [f"--extra={extra}" for extra in line.extras]
    options.append(f"--only-group={line.group}" if line.group else "--no-default-groups")
    done = _run_uv(folder, "export", "--frozen", "--no-hashes", "--no-emit-project", *options)
    if done.returncode:
        raise ValueError(f"uv can't use {LOCK}: {_reason(done)}")
    return done.stdout


def _run_uv(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """If the project's `required-version` excludes Grampus's uv, tries those on the PATH."""
    own = find_uv() or "uv"
    others = filter(None, (shutil.which("uv", path=each) for each in os.get_exec_path()))
    for uv in dict.fromkeys([own, *others]):
        done = _run(uv, folder, *arguments)
        if "Required uv version" not in done.stderr:
            return done
    if "--frozen" in arguments:  # Reading a lock file needs none of the project's settings.
        return _run(own, folder, "--no-config", *arguments)
    done.stderr = "put a uv that matches the project's `required-version` on your PATH"
    return done


def _run(uv: str, folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    argv = [uv, "--color=never", "--no-python-downloads", *arguments]
    env = {
        name: text for name, text in os.environ.items() if name not in ("UV_FROZEN", "UV_LOCKED")
    }
    if not has_uv_cache(env):
        env["UV_NO_CACHE"] = "1"
    try:
        return subprocess.run(
            argv, cwd=folder, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True,
            errors="replace", timeout=_TIMEOUT_S, check=False,
        )  # fmt: skip
    except (OSError, subprocess.TimeoutExpired) as error:
        return subprocess.CompletedProcess(argv, 2, "", str(error))


def _reason(done: subprocess.CompletedProcess[str]) -> str:
    return " ".join(done.stderr.rpartition("error:")[2].split())[:500]
