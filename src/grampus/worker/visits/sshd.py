"""Prepares OpenSSH's `sshd -i` for one connection, as the command of a visit.

This runs in the command's own process, inside the attempt, just before `exec`. The configuration,
the keys and the attempt's variables are files in memory. `sshd` closes the descriptors that it
inherits, so a shell above it keeps them open, and `sshd` reads them through `/proc`.
"""

from __future__ import annotations

import ctypes
import os
import pwd
import shlex
import shutil
from contextlib import suppress
from pathlib import Path

import msgspec

from grampus.domain.training.job_files import EARLIER_VARIABLE
from grampus.errors import Refused
from grampus.protocol.visits import SshLogin
from grampus.system.syscalls import memfd_create

_LOGIN_BYTES = 4096
_NEWNS, _MS_BIND, _MS_REC, _MS_SLAVE = 0x20000, 0x1000, 0x4000, 0x80000
_SBIN = ("/usr/local/sbin", "/usr/sbin", "/sbin")
#: Where distributions put `sftp-server`, below the prefix of `sshd`.
_SFTP_FOLDERS = ("lib/openssh", "libexec/openssh", "lib/ssh", "libexec/ssh", "libexec")
#: PAM is off by default, and an `sshd` built without it complains of `UsePAM no`.
_CONFIG = """\
HostKey {host_key}
AuthorizedKeysFile {user_key}
AuthenticationMethods publickey
PasswordAuthentication no
KbdInteractiveAuthentication no
PermitRootLogin prohibit-password
StrictModes no
PermitUserRC no
AllowTcpForwarding local
AllowStreamLocalForwarding local
AllowAgentForwarding no
X11Forwarding no
PrintMotd no
PrintLastLog no
LogLevel ERROR
Subsystem sftp "{sftp}"
ForceCommand exec /bin/sh {session}
"""
_libc = ctypes.CDLL(None, use_errno=True)


def prepare_sshd(env: dict[str, str], shell: list[str]) -> list[str]:
    """Reads the login from stdin, and returns the command line. Raises Refused and OSError."""
    login = _read_login()
    sshd, sftp = _find_programs(env.get("PATH", ""))
    if _enter_own_mounts():
        _add_account(login.user, env.get("HOME", "/"))
    else:
        _check_account(login)
    if os.geteuid() == 0:
        with suppress(OSError):  # If `sshd` needs this folder, it says so.
            os.makedirs("/run/sshd", 0o755, exist_ok=True)
    config = _CONFIG.format(
        host_key=_keep_in_memory(login.host_key),
        user_key=_keep_in_memory(login.user_key),
        session=_keep_in_memory(session_script(env, os.getcwd(), shell)),
        sftp=sftp,
    )
    return ["/bin/sh", "-c", '"$@"; exit', "sh", sshd, "-i", "-e", "-f", _keep_in_memory(config)]


def session_script(env: dict[str, str], folder: str, shell: list[str]) -> str:
    """`sshd` clears the variables and goes to the home folder. This script undoes both."""
    prompt = f"{env.get('GRAMPUS_TASK', '')}$ "
    variables = env | {"SHELL": shell[0]}
    exports = [
        f"command export {name}={shlex.quote(text)}"
        for name, text in variables.items()
        # A shell can't set other names, and these describe the connection.
        if name.isascii() and name.isidentifier() and name not in ("TERM", "SSH_ORIGINAL_COMMAND")
    ]
    return "\n".join([
        *exports,
        f"cd {shlex.quote(folder)} || exit",
        f'[ -z "$SSH_ORIGINAL_COMMAND" ] || exec {shlex.join(shell)} -c "$SSH_ORIGINAL_COMMAND"',
        f'[ -z "${EARLIER_VARIABLE}" ] || echo "${EARLIER_VARIABLE}" >&2',
        f"PS1={shlex.quote(prompt)} HISTFILE= exec {shlex.join(shell)}\n",
    ])  # fmt: skip


def _read_login() -> SshLogin:
    """Reads byte by byte, because everything after the line is for `sshd`."""
    line = bytearray()
    while len(line) < _LOGIN_BYTES and (byte := os.read(0, 1)) not in (b"", b"\n"):
        line += byte
    try:
        return msgspec.json.decode(line, type=SshLogin)
    except msgspec.DecodeError as error:
        raise Refused(f"this is no login from `grampus run ssh-setup`: {error}") from None


def _find_programs(path: str) -> tuple[str, str]:
    advice = "install the package openssh-server on the worker, or in the task's image"
    # An `sshd` among the task's packages may lack the folders and accounts that it needs.
    if not (found := shutil.which("sshd", path=os.pathsep.join((*_SBIN, path)))):
        raise Refused(f"sshd is missing: {advice}")
    sshd = Path(found).resolve()
    folders = os.pathsep.join(str(sshd.parent.parent / each) for each in _SFTP_FOLDERS)
    if not (sftp := shutil.which("sftp-server", path=folders)):
        raise Refused(f"{sshd} has no sftp-server: {advice}")
    return str(sshd), sftp


def _enter_own_mounts() -> bool:
    """Returns False where that is forbidden, as in most containers and under Landlock."""
    return _libc.unshare(_NEWNS) == 0 and _mount("none", "/", _MS_REC | _MS_SLAVE)


def _add_account(name: str, home: str) -> None:
    """Gives the worker's user ID this name and a shell, in the mounts of this connection.

    The worker's own account may be locked, have `nologin` as its shell, or not exist. The group
    `tty` goes, because `sshd` would give terminals to it, which a user namespace forbids."""
    home = home if os.path.isdir(home) and ":" not in home else "/"
    account = f"{name}:*:{os.geteuid()}:{os.getegid()}::{home}:/bin/sh"
    files = {
        "passwd": [*_lines_without("/etc/passwd", name), os.fsencode(account)],
        "group": _lines_without("/etc/group", "tty"),
    }
    # Only a file in a mounted folder can be mounted. Every task has /proc, and none can replace it.
    if not _mount("grampus", "/proc", 0, b"tmpfs"):
        raise OSError(ctypes.get_errno(), "can't mount a folder for the accounts of sshd")
    for file, lines in files.items():
        Path("/proc", file).write_bytes(b"\n".join([*lines, b""]))
        if not _mount(f"/proc/{file}", f"/etc/{file}", _MS_BIND):
            raise OSError(ctypes.get_errno(), f"can't mount /etc/{file} for sshd")
    _libc.umount(b"/proc")
    # Where `nscd` runs, the C library asks it, and it only knows the machine's own files.
    _mount("/dev/null", "/var/run/nscd/socket", _MS_BIND)


def _lines_without(path: str, name: str) -> list[bytes]:
    lines = Path(path).read_bytes().splitlines()
    return [line for line in lines if not line.startswith(f"{name}:".encode())]


def _mount(source: str, target: str, flags: int, kind: bytes | None = None) -> bool:
    arguments = source.encode(), target.encode(), kind, ctypes.c_ulong(flags), None
    return bool(_libc.mount(*arguments) == 0)


def _check_account(login: SshLogin) -> None:
    """Raises Refused unless `sshd` can log in to the worker's account as it is."""
    cause = "this worker can't use namespaces, so SSH needs its own account"
    try:
        account = pwd.getpwuid(os.geteuid())
    except KeyError:
        raise Refused(f"{cause}: add the user ID {os.geteuid()} to its /etc/passwd") from None
    if account.pw_uid == 0 and "CapEff:\t0000000000000000" in Path("/proc/self/status").read_text():
        raise Refused("sshd can't run as root under Landlock: run the worker as another user")
    if os.path.basename(account.pw_shell) in ("nologin", "false"):
        raise Refused(f"{cause}, with a shell: run `usermod -s /bin/sh {account.pw_name}` there")
    if login.user != account.pw_name:
        raise Refused(f"{cause}: connect to {account.pw_name}@{login.host}")


def _keep_in_memory(text: str) -> str:
    """Returns a path with this text, which lasts as long as this process."""
    fd = memfd_create("grampus-ssh")
    os.set_inheritable(fd, True)
    os.fchmod(fd, 0o600)
    with open(fd, "wb", closefd=False) as file:
        file.write(os.fsencode(text))
    return f"/proc/{os.getpid()}/fd/{fd}"
