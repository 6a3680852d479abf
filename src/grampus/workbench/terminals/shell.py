"""Runs a shell on a pseudo-terminal, without blocking the event loop."""

from __future__ import annotations

import asyncio
import codecs
import fcntl
import os
import re
import shutil
import signal
import struct
import termios
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

import psutil

from grampus.system.syscalls import SessionSpawner
from grampus.workbench.terminals.activation import shell_start

#: Seconds between the hangup of a terminal and the kill of its remaining processes.
GRACE_S = 2.0
_READ_BYTES = 1 << 16
#: Linux has this flag, but Python names it only from 3.13. With it, Backspace erases a whole
#: character.
_IUTF8 = 0o40000
_OWNERS_ACCESS = ("GRAMPUS_API", "GRAMPUS_API_CREDENTIAL", "GRAMPUS_CA")


def shell_environment(environ: Mapping[str, str], in_team: bool = False) -> dict[str, str]:
    """Returns the variables of a shell: those of the interpreter, without its credentials. In a
    team it keeps the one with which `grampus` acts as the owner of the terminal."""
    kept = ("GRAMPUS_STATE", *(_OWNERS_ACCESS if in_team else ()))
    env = {
        name: text
        for name, text in environ.items()
        if name in kept or not name.startswith(("GRAMPUS_", "SPARK_REMOTE"))
    }
    shell = shutil.which(env.get("SHELL", ""))
    # Accounts of services have a shell that only refuses.
    if shell is None or Path(shell).name in ("nologin", "false"):
        shell = shutil.which("bash") or "/bin/sh"
    # The path of a working copy is long. With PROMPT_DIRTRIM, bash shows only its end.
    return {
        "LANG": "C.UTF-8",
        "PROMPT_DIRTRIM": "2",
        **env,
        "SHELL": shell,
        "TERM": "xterm-256color",
    }


def with_home(env: Mapping[str, str], home: Path) -> dict[str, str]:
    """Returns the variables with another home folder, which programs use for their settings."""
    kept = {name: text for name, text in env.items() if not re.fullmatch(r"XDG_\w+_HOME", name)}
    return {**kept, "HOME": str(home)}


class Shell:
    """An interactive shell. It is no login shell, because `/etc/profile` would replace the PATH
    that has the environment of the folder."""

    def __init__(
        self, folder: Path, env: Mapping[str, str], on_output: Callable[[str], None]
    ) -> None:
        self._on_output = on_output
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._loop = asyncio.get_running_loop()
        # The other side stays open here too. Otherwise reads fail while no process has it open.
        self._fd, self._other = os.openpty()
        modes = termios.tcgetattr(self._other)
        modes[0] |= _IUTF8
        termios.tcsetattr(self._other, termios.TCSANOW, modes)
        os.set_blocking(self._fd, False)
        self.resize(24, 80)
        arguments, env = shell_start(env)
        # The first terminal that the leader of a session opens becomes its controlling terminal.
        script = 'exec <>"$1"; shift; cd "$0"; exec "$SHELL" "$@"'
        command = ["sh", "-c", script, str(folder), os.ttyname(self._other), *arguments]
        defaults = signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}
        spawner = SessionSpawner([self._other, self._other], defaults)
        self._pid = spawner.spawn("/bin/sh", command, env)
        self._process = psutil.Process(self._pid)
        self._is_reading = False
        self.set_reading(True)

    def set_reading(self, is_reading: bool) -> None:
        """While the output is not read, programs wait in their writes."""
        if is_reading and not self._is_reading:
            self._loop.add_reader(self._fd, self.read)
        elif self._is_reading and not is_reading:
            self._loop.remove_reader(self._fd)
        self._is_reading = is_reading

    def read(self) -> None:
        """Passes on the output that is there."""
        data = bytearray()
        with suppress(OSError):
            while len(data) < _READ_BYTES and (more := os.read(self._fd, _READ_BYTES)):
                data += more
        if text := self._decoder.decode(data):
            self._on_output(text)

    async def write(self, text: str) -> None:
        """Types the text. Waits while the terminal takes no more."""
        rest = memoryview(text.encode("utf-8", "replace"))
        while rest:
            try:
                rest = rest[os.write(self._fd, rest) :]
            except BlockingIOError:
                await asyncio.sleep(0.01)

    def drop_input(self) -> None:
        """Drops what was typed and not read yet."""
        termios.tcflush(self._other, termios.TCIFLUSH)

    def resize(self, rows: int, columns: int) -> None:
        fcntl.ioctl(self._fd, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def has_ended(self) -> bool:
        return os.waitid(os.P_PID, self._pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None

    def is_busy(self) -> bool:
        """Returns True while a program runs, also in the background."""
        with suppress(psutil.Error):
            return bool(self._process.children())
        return False

    async def close(self) -> None:
        """Hangs up, and kills the processes of the terminal that go on. The worker ends those that
        have left its session."""
        self.set_reading(False)
        os.close(self._other)
        os.close(self._fd)
        for number in (signal.SIGHUP, signal.SIGKILL):
            processes = self._session()
            for process in processes:
                with suppress(psutil.Error):
                    process.send_signal(number)
            await asyncio.to_thread(psutil.wait_procs, processes, GRACE_S)

    def _session(self) -> list[psutil.Process]:
        found = []
        for process in psutil.process_iter():
            with suppress(OSError, psutil.Error):
                if os.getsid(process.pid) == self._pid and process.status() != "zombie":
                    found.append(process)
        return found
