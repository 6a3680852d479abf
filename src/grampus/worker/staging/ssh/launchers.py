"""Puts scripts in front of `ssh`, `scp` and `sftp` that pass them the settings in `HOME`.

Giving the account a home instead would move its default data folder, and `GIT_SSH_COMMAND` would
override a task's own `core.sshCommand`. A task's own `-F` comes later than ours, so it wins.
"""

from __future__ import annotations

import os
import pwd
import shlex
import shutil
import sys
from collections.abc import Container, Mapping
from pathlib import Path

from grampus.errors import FolderError
from grampus.storage import secret_file

_PROGRAMS = ("ssh", "scp", "sftp")
#: Read now, because an upgrade may replace the file.
_WRITER = Path(__file__).with_name("settings.py").read_bytes()
_SCRIPT = """#!/bin/sh
# OpenSSH ignores HOME, so Grampus points it at $HOME/.ssh.
{condition}_settings=$({writer}) && set -- -F "$_settings" "$@"
exec {program} "$@"
"""
#: In a user namespace, root doesn't own the machine's settings, so OpenSSH refuses their includes.
_IN_NAMESPACE = '[ "$(stat -Lc %u /etc/ssh)" != 0 ] && '


def with_ssh(env: Mapping[str, str], folder: Path, unusable: Container[str]) -> Mapping[str, str]:
    """Returns the variables of tasks, with `folder` in their PATH if they need the scripts.
    They do if the account's home is missing, or one of `unusable`. They also may if the machine's
    settings include files, as on Debian 13."""
    has_home = _has_home(unusable)
    if has_home and not _may_refuse_includes():
        return env
    if not (ssh := shutil.which("ssh", path=env["PATH"])):
        return env
    try:
        _write_launchers(folder, Path(ssh).parent, _IN_NAMESPACE if has_home else "")
    except (OSError, FolderError):  # A full disk mustn't keep the worker from starting.
        return env
    path = env["PATH"].split(os.pathsep)
    path.insert(list(map(Path, path)).index(Path(ssh).parent), str(folder))
    return {**env, "PATH": os.pathsep.join(path)}


def _may_refuse_includes() -> bool:
    return os.geteuid() != 0 and any(Path("/etc/ssh/ssh_config.d").glob("*.conf"))


def _has_home(unusable: Container[str]) -> bool:
    try:
        home = pwd.getpwuid(os.geteuid()).pw_dir
    except KeyError:  # OpenSSH doesn't run at all then.
        return True
    return os.path.isdir(home) and os.path.abspath(home) not in unusable


def _write_launchers(folder: Path, originals: Path, condition: str) -> None:
    folder.mkdir(mode=0o700, exist_ok=True)
    writer = folder / "settings.py"
    command = shlex.join([sys.executable, "-I", "-S", str(writer)])
    _update(writer, _WRITER, 0o600)
    for name in _PROGRAMS:
        if (program := originals.absolute() / name).exists():
            script = _SCRIPT.format(
                condition=condition, writer=command, program=shlex.quote(str(program))
            )
            _update(folder / name, os.fsencode(script), 0o700)


def _update(file: Path, content: bytes, mode: int) -> None:
    if not file.exists() or file.read_bytes() != content:
        secret_file.write(file, content, mode)
