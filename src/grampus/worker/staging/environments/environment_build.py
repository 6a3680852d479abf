"""Makes a Python environment with uv, or with `venv` and pip if the installation lacks uv.

The settings of the worker for packages apply: its pip.conf and uv.toml, proxies, and variables that
begin with PIP_ or UV_ (see `installer_settings`). All other variables are those of tasks, because a
package that is built from its source runs code of its own.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

from grampus.domain.definition.project_lines import (
    BUILT_MODULES,
    has_project,
)
from grampus.domain.definition.requirements import CONSTRAINT, local_path
from grampus.errors import GrampusError
from grampus.system.uv_program import find_uv
from grampus.tasks.installer.installer_output import find_reason, read_log
from grampus.tasks.installer.process import MAX_INSTALL_S, bound_to_parent
from grampus.tasks.launch import PythonEnvironment
from grampus.worker.staging.environments.project_build import overriding_variables, project_steps

#: The first version of pip that can install into another environment.
_PIP_FOR_OTHERS = (22, 3)
_LOG = "install.log"
#: The folder with the copy of a project. It stays, because editable installs point to it.
_PROJECT = "project"


class EnvironmentFailed(GrampusError):
    """The environment of a task cannot be made. The text is one line that says why."""

    def __init__(self, reason: str, log: str = "") -> None:
        super().__init__(reason)
        #: The output of the installer.
        self.log = log


async def build(
    folder: Path, requires: Sequence[str], source: Path | None, env: Mapping[str, str]
) -> None:
    """Makes an environment with these requirements in the new folder `folder`.

    `source`: folder to which paths in `requires` are relative; None if there are none.
    Raises EnvironmentFailed, OSError."""
    listed = await asyncio.to_thread(_write_list, folder, requires, source)
    steps, env = await asyncio.to_thread(_steps, folder, listed, requires, env)
    for step in steps:
        await _run(step, folder, env)
    await asyncio.to_thread(shutil.rmtree, folder / "sources", True)
    if source is not None and has_project(requires):
        await asyncio.to_thread(_mark_built_modules, folder, source)


def _mark_built_modules(folder: Path, source: Path) -> None:
    copy = folder / _PROJECT
    modules = (path for path in copy.rglob("*") if path.suffix in (".py", ".so"))
    if any(not (source / path.relative_to(copy)).exists() for path in modules):
        (folder / BUILT_MODULES).touch()


def interpreter(folder: Path) -> str:
    return str(folder / "bin" / "python")


def connect(folder: Path, packages: str) -> None:
    """Lets the environment import from `packages`, after its own packages. Raises OSError."""
    (site,) = (folder / "lib").glob("python*/site-packages")
    link = site / "grampus_worker.pth"
    with suppress(FileNotFoundError):
        if link.read_text() == f"{packages}\n":
            return
    aside = site / "grampus_worker.new"
    aside.write_text(f"{packages}\n")
    aside.rename(link)


def environment_in(folder: Path, packages: str) -> PythonEnvironment:
    return PythonEnvironment(interpreter(folder), packages)


def _write_list(folder: Path, requires: Sequence[str], source: Path | None) -> Path:
    """Creates the folder with a requirements file, and returns the path of that."""
    folder.mkdir(mode=0o700)
    lines = _with_files(requires, source, folder)
    limits = [line.removeprefix(CONSTRAINT).strip() for line in lines if _is_limit(line)]
    lines = [line for line in lines if not _is_limit(line)]
    if limits:
        (folder / "constraints.txt").write_text("".join(f"{line}\n" for line in limits))
        lines.append("-c constraints.txt")
    listed = folder / "requirements.txt"
    listed.write_text("".join(f"{line}\n" for line in lines))
    return listed


def _is_limit(line: str) -> bool:
    return line.startswith(f"{CONSTRAINT} ")


def _with_files(requires: Sequence[str], source: Path | None, folder: Path) -> list[str]:
    """Returns the requirements with URLs in place of paths."""
    lines = []
    for number, line in enumerate(requires):
        path = local_path(line)
        if path is None:
            lines.append(line)
            continue
        found = None if source is None else source / path
        if found is None or not found.exists():
            raise EnvironmentFailed(f"requires: the workflow has no file {path}")
        if source is not None and has_project([line]):
            if not (folder / _PROJECT).exists():
                shutil.copytree(source, folder / _PROJECT)
            continue
        if found.is_dir():
            # The build of a package writes into its folder, which belongs to all attempts.
            own = folder / "sources" / str(number) / found.name
            shutil.copytree(found, own)
            found = own
        lines.append(found.absolute().as_uri())
    return lines


def find_installer(path: str | None) -> str:
    """Returns the program that makes environments: `uv`, `pip`, or `ensurepip`, by which venv
    installs a pip of its own. Returns "" if there is none. `path` is the PATH of the worker."""
    if find_uv(path):
        return "uv"
    if _pip_version() >= _PIP_FOR_OTHERS:
        return "pip"
    return "ensurepip" if find_spec("ensurepip") else ""


def _steps(
    folder: Path, listed: Path, requires: Sequence[str], env: Mapping[str, str]
) -> tuple[list[list[str]], Mapping[str, str]]:
    """Returns the commands that make the environment, and their variables."""
    # Imported here, because few workers need it and it takes a part of their start.
    from grampus.tasks.installer.installer_settings import SITE_CONFIG, for_uv

    python, own = interpreter(folder), [sys.executable, "-m"]
    if uv := find_uv(env.get("PATH")):
        try:
            env, more = for_uv(env, requires)
        except ValueError as error:
            raise EnvironmentFailed(f"the package index is unknown: {error}") from None
        # uv reads the settings of a pyproject.toml above its working directory. One that happens to
        # be above the data folder must not override the versions of tasks.
        start = next((each for each in folder.parents if (each / "uv.toml").is_file()), "/")
        run = [uv, "--project", str(start)]
        # `folder` exists already, with the list.
        create = [*run, "venv", "--allow-existing", "--python", sys.executable, str(folder)]
        install = ["pip", "install", "--python", python, *more, "--requirement", str(listed)]
        if not has_project(requires):
            return [create, [*run, *install]], env
        steps = project_steps(folder / _PROJECT, requires, python, install)
        unwanted = overriding_variables(folder / _PROJECT, requires)
        env = {name: text for name, text in env.items() if name not in unwanted}
        env = {**env, "UV_PROJECT_ENVIRONMENT": str(folder)}
        return [create, *([uv, *step] for step in steps)], env
    if has_project(requires):
        raise EnvironmentFailed("this worker needs uv to install a project: run `pip install uv`")
    if SITE_CONFIG.is_file():
        # pip looks for this file in the environment into which it installs.
        (folder / SITE_CONFIG.name).symlink_to(SITE_CONFIG)
    install = ["install", "--requirement", str(listed)]
    if _pip_version() >= _PIP_FOR_OTHERS:
        # Much faster than an environment with a pip of its own.
        return [
            [*own, "venv", "--without-pip", str(folder)],
            [*own, "pip", "--python", python, *install],
        ], env
    return [[*own, "venv", str(folder)], [python, "-m", "pip", *install]], env


def _pip_version() -> tuple[int, ...]:
    from importlib import metadata  # Here, because it takes a part of the start of each worker.

    try:
        parts = metadata.version("pip").split(".")[:2]
    except metadata.PackageNotFoundError:
        return ()
    return tuple(int(part) for part in parts if part.isdigit())


async def _run(argv: list[str], folder: Path, env: Mapping[str, str]) -> None:
    """Runs a command until its end. Its processes are killed if this is cancelled."""
    with (folder / _LOG).open("wb") as log:
        process = await asyncio.create_subprocess_exec(
            *bound_to_parent(argv),
            stdin=asyncio.subprocess.DEVNULL, stdout=log, stderr=log, cwd=folder, env=env,
            start_new_session=True,
        )  # fmt: skip
    reason = ""
    try:
        async with asyncio.timeout(MAX_INSTALL_S):
            code = await process.wait()
        if code < 0:
            reason = f"it was ended by signal {-code}"
    except TimeoutError:
        code, reason = 1, f"it took longer than {MAX_INSTALL_S / 60:g} minutes"
    finally:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    if code:
        program = argv[2] if argv[1] == "-m" else "uv"
        output = await asyncio.to_thread(read_log, folder / _LOG)
        reason = reason or await asyncio.to_thread(find_reason, output) or f"exit code {code}"
        raise EnvironmentFailed(f"{program} could not install its packages: {reason}", output)
