"""Tries bubblewrap and the container engine, so that a worker offers images only if both work."""

from __future__ import annotations

import asyncio
import logging
import os
import shutil
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

from grampus.worker.staging.environments.environment_build import EnvironmentFailed
from grampus.worker.staging.environments.images.engine import Engine, find_engine, has_programs, run
from grampus.worker.staging.environments.images.sandbox import Bubblewrap

log = logging.getLogger("grampus.worker")

#: How long a worker waits for the first check before it registers, and between failed checks.
FIRST_CHECK_S, RETRY_S = 3.0, 30.0


class ImageSupport:
    """Whether a worker can run images. A good result holds until a pull fails, because podman
    changes the machine's mounts, and each such change ends the warm processes."""

    def __init__(self, environ: Mapping[str, str]) -> None:
        self.works = False
        self._environ = environ
        self._is_installed = has_programs(environ.get("PATH"))
        self._is_checked, self._is_doubted = asyncio.Event(), asyncio.Event()

    async def run(self, on_change: Callable[[], None]) -> None:
        """Checks until it is cancelled. Calls `on_change` when `works` changes after
        `first_check` has returned."""
        logged = ""
        while self._is_installed:
            self._is_doubted.clear()
            problem = await find_problem(self._environ)
            if problem and not logged:
                log.info("tasks with an image do not run here: %s", problem)
            worked, self.works, logged = self.works, not problem, problem
            if worked != self.works and self._is_checked.is_set():
                on_change()
            self._is_checked.set()
            await (asyncio.sleep(RETRY_S) if problem else self._is_doubted.wait())

    async def first_check(self) -> None:
        if self._is_installed:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._is_checked.wait(), FIRST_CHECK_S)
            self._is_checked.set()

    def check_again(self) -> None:
        self._is_doubted.set()


async def find_problem(environ: Mapping[str, str]) -> str:
    """Returns why images can't run, with advice after the last "; ", or ""."""
    path = environ.get("PATH")
    try:
        await Engine(find_engine(path) or "podman", environ).check()
        await _try_bubblewrap(path)
    except EnvironmentFailed as error:
        return str(error)
    except OSError as error:
        return f"its programs cannot be started: {error}; check the disk and the process limit"
    return ""


async def _try_bubblewrap(path: str | None) -> str:
    """Returns the path of the program. Raises EnvironmentFailed."""
    program = shutil.which("bwrap", path=path)
    if program is None:
        raise EnvironmentFailed(
            "this worker cannot run images: install bubblewrap, such as by `apt install bubblewrap`"
        )
    try:
        command = [program, "--dev-bind", "/", "/", "/bin/sh", "-c", ":"]
        await run(command, {}, "bubblewrap does not work")
    except EnvironmentFailed as error:
        raise EnvironmentFailed(f"{error}; {_namespace_advice(program)}", error.log) from None
    return program


def _namespace_advice(program: str) -> str:
    rule = f"profile bwrap {os.path.realpath(program)} flags=(unconfined) {{ userns, }}"
    return (
        "allow the worker's user to create user namespaces. With AppArmor, as on Ubuntu 24.04,"
        f" write `abi <abi/4.0>, {rule}` to /etc/apparmor.d/bwrap and run"
        " `systemctl reload apparmor`"
    )


async def find_bubblewrap(path: str | None, folder: Path) -> Bubblewrap:
    """Returns the machine's bubblewrap, after trying what it can do with images in `folder`. Raises
    EnvironmentFailed."""
    program = await _try_bubblewrap(path)
    plain = [program, "--dev-bind", "/", "/"]
    overlay = ["--overlay-src", str(folder), "--tmp-overlay", str(folder)]
    try:
        await run([*plain, *overlay, "/bin/sh", "-c", ":"], {}, "images are read-only here")
    except EnvironmentFailed as error:
        log.warning("%s (writing needs bubblewrap 0.11 and Linux 5.11)", error)
        return Bubblewrap(program, has_overlay=False)
    return Bubblewrap(program, has_overlay=True)
