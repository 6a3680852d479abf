"""The user's side of SSH into a task: keys, the configuration of `ssh`, and names of hosts.

`ssh` runs `grampus run exec --ssh` as its ProxyCommand. Both key pairs are made here, so `ssh`
knows the host's key in advance. The keys open nothing by themselves: every connection needs the
user's Grampus credential.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_ssh_private_key,
)

from grampus.errors import UsageError
from grampus.http_client.transport import Transport
from grampus.protocol.visits import SshLogin
from grampus.system.portable import IS_WINDOWS

_SUFFIX, _SERVERS = ".grampus", "servers"
_CONFIG = """\
# Written by `grampus run ssh-setup`, which replaces this file.
Host *{suffix}
  ProxyCommand {proxy} {quote}%r@%h{quote}
  HostName %h
  User task
  IdentityFile "{folder}/user_key"
  IdentitiesOnly yes
  PubkeyAuthentication yes
  PreferredAuthentications publickey
  HostKeyAlias grampus
  UserKnownHostsFile "{folder}/known_hosts"
  StrictHostKeyChecking yes
  UpdateHostKeys no
  # A shared connection to last{suffix} would stay in an earlier run.
  ControlPath none
"""


def set_up(folder: Path, ssh_config: Path, options: list[str]) -> bool:
    """Writes Grampus's files, and keeps keys that exist. `options` select the cluster. Returns True
    if it has changed `ssh_config`."""
    path = folder.as_posix()
    if found := re.search(r'["%$*?\[\\\n]', path):
        raise UsageError(f"ssh would misread the {found[0]!r} in {path}: set GRAMPUS_STATE")
    words = [sys.executable, "-P", "-m", "grampus.cli.main", "run", "exec", *options, "--ssh", path]
    proxy = (subprocess.list2cmdline if IS_WINDOWS else shlex.join)(words).replace("%", "%%")
    include = f'Include "{path}/config"'
    try:
        folder.mkdir(0o700, parents=True, exist_ok=True)
        for name in ("user_key", "host_key"):
            if not (folder / name).exists():
                _replace(folder / name, _new_key())
        (folder / _SERVERS).unlink(missing_ok=True)
        _replace(folder / "known_hosts", f"grampus {_public_key(folder / 'host_key')}\n".encode())
        quote = '"' if IS_WINDOWS else "'"  # A shell would expand a host's name in double quotes.
        text = _CONFIG.format(suffix=_SUFFIX, proxy=proxy, folder=path, quote=quote)
        _replace(folder / "config", os.fsencode(text))
    except (OSError, ValueError) as error:
        raise UsageError(f"can't set up {folder}: {error}. Delete it, and try again") from None
    try:
        return _put_first(os.fsencode(include), ssh_config.resolve())
    except OSError as error:
        advice = f"make this its first line yourself: {include}"
        raise UsageError(f"can't change {ssh_config} ({error.strerror}), so {advice}") from None


def read_login(folder: Path, destination: str) -> bytes:
    """Returns the line that the worker reads before it starts `sshd`."""
    user, _, host = destination.rpartition("@")
    try:
        keys = (folder / "host_key").read_text(), _public_key(folder / "user_key")
    except (OSError, ValueError) as error:
        raise UsageError(f"can't read your keys ({error}): run `grampus run ssh-setup`") from None
    return msgspec.json.encode(SshLogin(user, host, *keys)) + b"\n"


class ServerMemory:
    """Keeps the servers that the cluster has named for the next connection. So `ssh` still finds
    the cluster after all servers in its configuration were replaced."""

    def __init__(self, folder: Path) -> None:
        self._file = folder / _SERVERS
        #: The latest transport, and the URL that it has begun with.
        self._latest: tuple[Transport, str] | None = None

    def recall(self, transport: Transport) -> None:
        given, known = transport.address, transport.known
        self._latest = transport, given.url
        with suppress(OSError, ValueError):
            url, named = self._file.read_text().split()
            if url == given.url and known is not None:
                known.on_named(named, given)
                for each in reversed(transport.all_addresses()):
                    if each in known.addresses:
                        transport.prefer(each)

    def save(self) -> None:
        if self._latest is None or (known := self._latest[0].known) is None:
            return
        if named := ",".join(each.url.partition("://")[2] for each in known.addresses):
            with suppress(OSError):
                _replace(self._file, f"{self._latest[1]} {named}\n".encode())


def widen_pipes() -> None:
    """With more room in the pipes to `ssh`, a copy takes fewer and larger frames."""
    if sys.platform == "linux":
        import fcntl

        with suppress(OSError):
            for fd in 0, 1:
                fcntl.fcntl(fd, fcntl.F_SETPIPE_SZ, 1 << 20)


def split_host(destination: str) -> tuple[str, str | None]:
    """Returns the run and the task in `USER@[TASK.]ID.grampus`."""
    task, _, run = destination.rpartition("@")[2].removesuffix(_SUFFIX).rpartition(".")
    return run, task or None


def restore_case(task: str, names: list[str]) -> str:
    """Returns the task that a host means. `ssh` turns `%h` into lower case, and before version 8.1
    it can't pass on the name as it was typed."""
    name, dot, element = task.partition(".")
    found = [each for each in names if each.lower() == name.lower()]
    if len(found) > 1:
        advice = "rename one, or use `grampus run exec --task`"
        raise UsageError(f"ssh can't tell the tasks {' and '.join(found)} apart: {advice}")
    return found[0] + dot + element if found else task


def _put_first(line: bytes, file: Path) -> bool:
    """Below a `Host` line, an `Include` would only apply to that host."""
    lines = file.read_bytes().splitlines(keepends=True) if file.exists() else []
    if lines and lines[0].strip() == line:
        return False
    file.parent.mkdir(0o700, parents=True, exist_ok=True)
    _replace(file, b"".join([line, b"\n", *(each for each in lines if each.strip() != line)]))
    return True


def _new_key() -> bytes:
    key = Ed25519PrivateKey.generate()
    return key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())


def _public_key(file: Path) -> str:
    key = load_ssh_private_key(file.read_bytes(), None).public_key()
    return key.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()


def _replace(file: Path, data: bytes) -> None:
    """Writes the file in one step. It keeps its mode, and a new one is private."""
    partial = file.with_name(f".{file.name}.{os.getpid()}")
    try:
        partial.touch(0o600)
        partial.write_bytes(data)
        if file.exists():
            partial.chmod(file.stat().st_mode)
        partial.replace(file)
    finally:
        partial.unlink(missing_ok=True)
