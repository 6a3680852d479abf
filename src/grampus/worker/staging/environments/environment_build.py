"""Makes a Python environment with uv, or with `venv` and pip if the installation lacks uv.

The settings of the worker for packages apply: its pip.conf and uv.toml, proxies, and variables that
begin with PIP_ or UV_ (see `installer_settings`). All other variables are those of tasks, because a
package that is built from its source runs code of its own.
"""

from __future__ import annotations

import asyncio
import logging
import os
import shutil
import signal
import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

import msgspec

from grampus.domain.definition.pins import Pin, Pins, canonical_pins
from grampus.domain.definition.project_lines import (
    BUILT_MODULES,
    has_project,
)
from grampus.domain.definition.python_lines import PYTHON, without_python
from grampus.domain.definition.requirements import CONSTRAINT, local_path
from grampus.errors import GrampusError
from grampus.system.uv_program import find_uv
from grampus.tasks.installer.installer_output import find_reason, read_log
from grampus.tasks.installer.layer import SITE_CONFIG
from grampus.tasks.installer.process import MAX_INSTALL_S, bound_to_parent
from grampus.tasks.launch import PythonEnvironment
from grampus.worker.process.confined_command import confined
from grampus.worker.staging.environments.frozen_pins import frozen_overrides
from grampus.worker.staging.environments.other_python import describe_missing, other_pythons
from grampus.worker.staging.environments.pin_files import (
    compiled_pins,
    constraints,
    hashed_requirements,
    installed_pins,
    pinned_urls,
    python_pins,
)
from grampus.worker.staging.environments.project_build import (
    mirror_steps,
    overriding_variables,
    project_steps,
)
from grampus.worker.staging.environments.project_copy import adapt_project

log = logging.getLogger("grampus.worker")

#: The first version of pip that can install into another environment.
_PIP_FOR_OTHERS = (22, 3)
#: Of Python 3, for Grampus itself.
_OLDEST_MINOR = 11
_LOG, _LIST, _PINS, _URLS = "install.log", "requirements.txt", "pins.txt", "urls.txt"
_RESOLVED = "resolved.txt"
_FROZEN = "frozen.txt"
#: These override the settings of a worker or project that would change the output.
_COMPILE_OPTIONS = ("--no-universal", "--no-annotate", "--no-strip-extras", "--strip-markers")
#: The folder with the copy of a project. It stays, because editable installs point to it.
_PROJECT = "project"


class EnvironmentFailed(GrampusError):
    """The environment of a task cannot be made. The text is one line that says why."""

    def __init__(self, reason: str, log: str = "") -> None:
        super().__init__(reason)
        #: The output of the installer.
        self.log = log


class _Steps(NamedTuple):
    """The commands that make an environment, and their variables."""

    #: These create it, and install what lock files name. The first lacks uv's `--python`.
    first: list[list[str]]
    #: Installs everything else. Empty if there is nothing else.
    install: list[str]
    env: Mapping[str, str]
    has_uv: bool = False
    #: These fetch the PyPI packages of lock files from the worker's own index.
    mirror: Sequence[list[str]] = ()


class Build:
    """Makes an environment in a new folder. Its methods raise EnvironmentFailed and OSError."""

    def __init__(
        self, folder: Path, requires: Sequence[str], source: Path | None, env: Mapping[str, str]
    ) -> None:
        """`source` is the folder to which paths in `requires` are relative, if there are any."""
        self._folder, self._requires, self._source, self._env = folder, requires, source, env
        self._steps: _Steps
        #: The arguments that let the pins of a freeze override what packages require.
        self._frozen: list[str] = []

    async def create(self, pins: Pins | None = None) -> None:
        """Creates the environment with the packages of lock files, in the Python of the `pins`.
        Call it first."""
        folder, requires = self._folder, without_python(self._requires)
        pinned = [f"{PYTHON}=={pin.version}" for pin in pins or () if pin.name == PYTHON]
        others = await asyncio.to_thread(other_pythons, [*self._requires, *pinned], self._source)
        listed = await asyncio.to_thread(_write_list, folder, requires, self._source)
        self._steps = await asyncio.to_thread(_steps, folder, listed, requires, self._env)
        if frozen := await asyncio.to_thread(frozen_overrides, requires, self._source):
            self._frozen = self._file_options("override", self._write(_FROZEN, frozen))
        create, *syncs = self._steps.first
        if others:
            await self._create_in_other(create, others)
        else:
            await self._run([*create, "--python", sys.executable] if self._steps.has_uv else create)
        try:
            for step in self._steps.mirror:
                await self._run(step)
        except EnvironmentFailed as error:
            # The index may have only private packages.
            log.info("the URLs of uv.lock are used in place of the worker's index: %s", error)
        for step in syncs:
            await self._run(step)

    async def _create_in_other(self, create: list[str], choices: list[str]) -> None:
        if not self._steps.has_uv:
            text = f"this worker needs uv to get Python {choices[-1]}: run `pip install uv`"
            raise EnvironmentFailed(text)
        for versions in choices:
            try:
                return await self._run([*create, f"--python={versions}"])
            except EnvironmentFailed as error:
                output = error.log
        reason = await asyncio.to_thread(find_reason, output)
        raise EnvironmentFailed(describe_missing(versions, reason).strip(), output)

    async def resolve(self, is_refresh: bool, preferred: Pins = ()) -> Pins | None:
        """Returns what `install` would install, or None if only installing can tell: with pip, and
        on top of a lock file. A refresh doesn't trust uv's cached copy of an index."""
        if not self._steps.has_uv or len(self._steps.first) > 1:
            return None
        if preferred:  # uv keeps the versions in its output file, wherever they fit.
            self._write(_RESOLVED, (f"{pin.name}=={pin.version}" for pin in preferred))
        options = ["--generate-hashes", *(self._refresh() if is_refresh else [])]
        try:
            lines = await self._compile(*options)
        except EnvironmentFailed as error:
            if not self._frozen or "No solution found" not in error.log:
                raise
            # Overrides come last, because packages that aren't frozen then get their newest
            # versions, even if those need later versions of the frozen ones.
            lines = await self._compile(*options, *self._frozen)
        return checked_pins([*compiled_pins(lines), *python_pins(self._folder)])

    async def install(self, pins: Pins | None, is_refresh: bool = False) -> None:
        pins = tuple(pin for pin in pins or () if pin.name != PYTHON)
        if self._steps.install and pins:
            await self._install_pinned(pins)
        elif self._steps.install:
            refresh = self._refresh() if is_refresh else []
            await self._run([*self._steps.install, *self._frozen, *refresh])
        if python_pins(self._folder) and runs_grampus(self._folder):
            await self._add_compiled_packages()
        await asyncio.to_thread(shutil.rmtree, self._folder / "sources", True)
        if self._source is not None and has_project(self._requires):
            await asyncio.to_thread(_mark_built_modules, self._folder, self._source)

    async def _add_compiled_packages(self) -> None:
        """Some packages that the worker lends only work in its own Python. Their builds for this
        one go behind the environment's own packages, so they don't affect its versions."""
        from grampus.worker.staging.environments.worker_packages import compiled_packages

        target, uv = self._folder.absolute() / "compiled", self._steps.first[0][:3]
        install = [*uv, "pip", "install", "--python", interpreter(self._folder), "--no-deps"]
        lines = await asyncio.to_thread(compiled_packages)
        own = {pin.name for pin in await asyncio.to_thread(list, installed_pins(self._folder))}
        missing = [line for name, line in lines.items() if name not in own]
        # Commands need none of them, and most functions only msgspec.
        for wanted in (missing, ["msgspec"]) if missing else ():
            try:
                await self._run([*install, "--only-binary=:all:", f"--target={target}", *wanted])
                break
            except EnvironmentFailed as error:
                log.warning("an environment lacks packages that Grampus needs: %s", error)
        (_site_of(self._folder) / "grampus_compiled.pth").write_text(f"{target}\n")

    async def _install_pinned(self, pins: Pins) -> None:
        """Pins are added to the list, so that its options and a project's sources still apply."""
        has_uv = self._steps.has_uv
        overrides = [*self._frozen, *await self._pin_urls(pins)] if has_uv else []
        install = [*self._steps.install, *overrides]
        # Given one hash, pip demands them for everything, even for folders.
        limits = self._write(_PINS, constraints(pins, checks_hashes=has_uv))
        lines = (self._folder / _LIST).read_text().splitlines()
        if overrides:
            # An override drops the extras with which other packages require it.
            lines += [pin.name for pin in pins if pin.version]
        if has_uv:
            # uv 0.9 ignores the hashes of constraints.
            lines += hashed_requirements(pins, self._requires)
            install += self._file_options("constraint", limits)
        else:
            lines = ["".join(pinned_urls(pins, [line]).values()) or line for line in lines]
            lines.append(f"-c {_PINS}")
        self._write(_LIST, lines)
        try:
            await self._run(install)
        except EnvironmentFailed as error:
            if "No solution found" not in error.log and "Hash mismatch" not in error.log:
                raise
            # uv's cached copy of the index may be older than the release that was pinned.
            await self._run([*install, *self._refresh()])

    async def _pin_urls(self, pins: Pins) -> list[str]:
        """Returns the arguments that pin packages from URLs and repositories. Pins have no URLs,
        so uv has to find those that only a project or another package names."""
        wanted = {pin.name for pin in pins if not pin.version}
        if not wanted:
            return []
        urls = pinned_urls(pins, self._requires)
        arguments = self._file_options("override", self._write(_URLS, urls.values()))
        while wanted - urls.keys():
            found = pinned_urls(pins, await self._compile(*self._frozen, *arguments))
            if found.keys() <= urls.keys():
                break  # The others come from a lock file.
            urls = found | urls
            self._write(_URLS, urls.values())
        return arguments

    async def _compile(self, *options: str) -> list[str]:
        """Runs `uv pip compile` on what `install` would install, and returns its lines."""
        argv, editable, project = [], [], self._folder / _PROJECT
        for argument in self._steps.install:
            if argument.startswith("--editable="):
                extras = argument.removeprefix(f"--editable={project}")
                editable.append(f"-e {project.absolute().as_uri()}{extras}")
            else:
                argv.append(argument.removeprefix("--requirement="))
        argv[argv.index("install")] = "compile"
        if editable:
            argv.append(str(self._write("editable.txt", editable)))
        output = self._folder / _RESOLVED
        await self._run([*argv, *_COMPILE_OPTIONS, *options, f"--output-file={output}"])
        text = output.read_text()
        output.unlink()
        return text.replace("\\\n", " ").splitlines()

    def _file_options(self, option: str, file: Path) -> list[str]:
        """Repeats the files in uv's variable, which the option would replace. `file` becomes a URL,
        because uv splits a path at its spaces."""
        others = self._steps.env.get(f"UV_{option.upper()}", "").split()
        return [f"--{option}={each}" for each in (file.as_uri(), *others)]

    def _refresh(self) -> list[str]:
        """Returns the option with which uv checks its cached copies of indexes and files."""
        return ["--refresh"] if self._steps.has_uv and not self._env.get("UV_OFFLINE") else []

    def _write(self, name: str, lines: Iterable[str]) -> Path:
        (self._folder / name).write_text("".join(f"{line}\n" for line in lines))
        return self._folder.absolute() / name

    async def _run(self, argv: list[str]) -> None:
        await _run(argv, self._folder, self._steps.env)


def checked_pins(found: Iterable[Pin]) -> Pins:
    """Like `canonical_pins`, but raises EnvironmentFailed."""
    try:
        return canonical_pins(found)
    except (ValueError, msgspec.DecodeError) as error:
        raise EnvironmentFailed(f"the versions of its packages can't be pinned: {error}") from None


def _mark_built_modules(folder: Path, source: Path) -> None:
    copy = folder / _PROJECT
    modules = (path for path in copy.rglob("*") if path.suffix in (".py", ".so"))
    if any(not (source / path.relative_to(copy)).exists() for path in modules):
        (folder / BUILT_MODULES).touch()


def interpreter(folder: Path) -> str:
    return str(folder / "bin" / "python")


def _site_of(folder: Path) -> Path:
    (site,) = (folder / "lib").glob("python*/site-packages")
    return site


def runs_grampus(folder: Path) -> bool:
    """Returns False if the environment's Python is too old. It can still run commands."""
    return all(int(pin.version.partition(".")[2]) >= _OLDEST_MINOR for pin in python_pins(folder))


def connect(folder: Path, packages: str) -> None:
    """Lets the environment import from `packages`, after its own packages. Raises OSError."""
    if not runs_grampus(folder):
        return
    site = _site_of(folder)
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
    listed = folder / _LIST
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
        found = None if source is None or os.path.isabs(path) else source / path
        if found is None or not found.exists():
            raise EnvironmentFailed(f"requires: the workflow has no file {path}")
        if source is not None and has_project([line]):
            if not (folder / _PROJECT).exists():
                shutil.copytree(source, folder / _PROJECT)
                adapt_project(folder / _PROJECT)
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


def _steps(folder: Path, listed: Path, requires: Sequence[str], env: Mapping[str, str]) -> _Steps:
    # Imported here, because few workers need it and it takes a part of their start.
    from grampus.tasks.installer.installer_settings import for_uv, has_own_index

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
        create = [*run, "venv", "--allow-existing", str(folder)]
        install = ["pip", "install", "--python", python, *more, f"--requirement={listed}"]
        if not has_project(requires):
            return _Steps([create], [*run, *install], env, has_uv=True)
        steps = project_steps(folder / _PROJECT, requires, python, install)
        unwanted = overriding_variables(folder / _PROJECT, requires)
        env = {name: text for name, text in env.items() if name not in unwanted}
        env = {**env, "UV_PROJECT_ENVIRONMENT": str(folder)}
        last = [uv, *steps.pop()] if "install" in steps[-1] else []
        mirror = []
        if has_own_index(env):
            exported = folder / "locked.txt"
            mirror = [[uv, *step] for step in mirror_steps(steps, install[:-1], exported)]
        first = [create, *([uv, *step] for step in steps)]
        return _Steps(first, last, env, has_uv=True, mirror=mirror)
    if has_project(requires):
        raise EnvironmentFailed("this worker needs uv to install a project: run `pip install uv`")
    if SITE_CONFIG.is_file():
        # pip looks for this file in the environment into which it installs.
        (folder / SITE_CONFIG.name).symlink_to(SITE_CONFIG)
    install = ["install", "--requirement", str(listed)]
    if _pip_version() >= _PIP_FOR_OTHERS:
        # Much faster than an environment with a pip of its own.
        create = [*own, "venv", "--without-pip", str(folder)]
        return _Steps([create], [*own, "pip", "--python", python, *install], env)
    return _Steps([[*own, "venv", str(folder)]], [python, "-m", "pip", *install], env)


def _pip_version() -> tuple[int, ...]:
    from importlib import metadata  # Here, because it takes a part of the start of each worker.

    try:
        parts = metadata.version("pip").split(".")[:2]
    except metadata.PackageNotFoundError:
        return ()
    return tuple(int(part) for part in parts if part.isdigit())


async def _run(argv: list[str], folder: Path, env: Mapping[str, str]) -> None:
    """Runs a command until its end. Its processes are killed if this is cancelled."""
    with (folder / _LOG).open("wb") as file:
        process = await asyncio.create_subprocess_exec(
            *bound_to_parent(confined(argv, env)),
            stdin=asyncio.subprocess.DEVNULL, stdout=file, stderr=file, cwd=folder, env=env,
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
