"""Runs the installer for the environment of a kernel: `uv` if that is on PATH, else pip."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

from grampus.tasks.installer.installer_output import find_reason, read_log
from grampus.tasks.installer.installer_settings import for_uv
from grampus.tasks.installer.process import MAX_INSTALL_S, bound_to_parent
from grampus.tasks.installer.variables import for_installer
from grampus.tasks.notebook.packages.environment import KernelEnvironment, activated
from grampus.tasks.notebook.packages.lock import PackagesFailed

#: Seconds between two looks at the output.
_LOOK_S = 0.2


class Installer:
    def __init__(
        self,
        environment: KernelEnvironment,
        environ: Mapping[str, str],
        on_output: Callable[[str], None],
    ) -> None:
        """`environ`: the variables of the attempt. `on_output` gets whole lines as they come."""
        self._environment = environment
        self._env = activated(for_installer(environ), environment.place)
        self._on_output = on_output
        #: Any thread may set it to end the installation.
        self.cancelled = threading.Event()

    def install(self, arguments: Sequence[str], folder: Path, sources: Sequence[str]) -> None:
        """`sources`: see `Requirements`. Raises PackagesFailed, OSError."""
        python, env = self._environment.python, self._env
        if (uv := self._uv()) is None:
            return self._run([python, "-I", "-u", "-m", "pip", "install", *arguments], folder, env)
        try:
            env, more = for_uv(env, sources)
        except ValueError as error:
            raise PackagesFailed(f"the package index is unknown: {error}") from None
        return self._run([uv, "pip", "install", "--python", python, *more, *arguments], folder, env)

    def install_exactly(self, lines: Sequence[str], folder: Path, sources: Sequence[str]) -> None:
        """Installs lines of a lock, without what they depend on. Raises like `install`."""
        with tempfile.NamedTemporaryFile("w", dir=self._environment.place, suffix=".txt") as file:
            file.write("".join(f"{line}\n" for line in (*sources, *lines)))
            file.flush()
            self.install(["--no-deps", "--requirement", file.name], folder, sources)

    def uninstall(self, names: Sequence[str]) -> None:
        """Raises like `install`."""
        python = self._environment.python
        command = [python, "-I", "-u", "-m", "pip", "uninstall", "--yes"]
        if uv := self._uv():
            command = [uv, "pip", "uninstall", "--python", python]
        self._run([*command, *names], self._environment.place, self._env)

    def _uv(self) -> str | None:
        folders = self._env["PATH"].split(os.pathsep)[1:]
        if find_spec("pip"):
            # Unlike uv, pip reuses the worker's packages. So skip the uv that comes with Grampus.
            folders = [each for each in folders if each != os.path.dirname(sys.executable)]
        return shutil.which("uv", path=os.pathsep.join(folders))

    def _run(self, argv: list[str], folder: Path, env: Mapping[str, str]) -> None:
        with tempfile.NamedTemporaryFile(dir=self._environment.place, suffix=".log") as log:
            process = subprocess.Popen(
                bound_to_parent(argv), stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                cwd=folder, env=env, start_new_session=True,
            )  # fmt: skip
            try:
                output = self._follow(process, Path(log.name))
            finally:
                if process.poll() is None:
                    with suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)
                    process.wait()
        if code := process.returncode:
            ended = f"the installer was ended by signal {-code}" if code < 0 else ""
            raise PackagesFailed(ended or find_reason(output) or f"exit code {code}")

    def _follow(self, process: subprocess.Popen[bytes], log: Path) -> str:
        """Passes the output on until the process has ended, and returns it."""
        deadline, shown = time.monotonic() + MAX_INSTALL_S, ""
        while True:
            with suppress(subprocess.TimeoutExpired):
                process.wait(_LOOK_S)
            has_ended, output = process.returncode is not None, read_log(log)
            whole = output if has_ended else output[: output.rfind("\n") + 1]
            # Of a very long output `read_log` returns only the end, which is passed on last.
            if whole != shown and (has_ended or whole.startswith(shown)):
                self._on_output(whole.removeprefix(shown))
                shown = whole
            if has_ended:
                return output
            if self.cancelled.is_set():
                raise PackagesFailed("the installation was interrupted")
            if time.monotonic() > deadline:
                raise PackagesFailed(f"it took longer than {MAX_INSTALL_S / 60:g} minutes")
