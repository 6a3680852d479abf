"""Reaches the accounts, files and systemd of a machine. Tests replace `root` and `call`."""

from __future__ import annotations

import os
import shlex
import subprocess
import sysconfig
from collections.abc import Sequence
from pathlib import Path

from msgspec import Struct

from grampus.errors import Refused

#: Stopping a worker can take as long as its `--drain`.
_TIMEOUT_S = 3600
_ENVIRONMENT = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "LANG": "C.UTF-8",
}


class Account(Struct, frozen=True):
    name: str
    uid: int
    gid: int


class UnitState(Struct, frozen=True):
    is_enabled: bool
    is_running: bool
    pid: int
    #: systemd's ID of the latest start.
    invocation: str


class Machine:
    def __init__(self, root: Path = Path("/")) -> None:
        self.root = root
        self.units = root / "etc/systemd/system"
        self.lib = root / "var/lib"
        #: Emptied at each boot.
        self.runtime = root / "run"
        self.program = Path(sysconfig.get_path("scripts"), "grampus")
        self.is_root = os.geteuid() == 0

    @property
    def has_systemd(self) -> bool:
        return (self.runtime / "systemd/system").is_dir()

    def unit_file(self, unit: str) -> Path:
        return self.units / f"{unit}.service"

    def call(self, command: Sequence[str], account: Account | None = None) -> tuple[int, str]:
        """Returns the exit code, and the output or the error message."""
        try:
            done = subprocess.run(
                command, env=_ENVIRONMENT, cwd="/", stdin=subprocess.DEVNULL, capture_output=True,
                text=True, errors="replace", timeout=_TIMEOUT_S,
                user=account.uid if account else None, group=account.gid if account else None,
                extra_groups=os.getgrouplist(account.name, account.gid) if account else None,
            )  # fmt: skip
        except (OSError, subprocess.TimeoutExpired) as error:
            return 126, str(error)
        return done.returncode, (done.stderr if done.returncode else done.stdout).strip()

    def run(self, *command: str) -> str:
        """Returns the output of a command that has to succeed. Raises Refused."""
        code, output = self.call(command)
        if code:
            raise Refused(f"`{shlex.join(command)}` failed: {output or f'exit code {code}'}")
        return output

    def account(self, name_or_id: str | int) -> Account | None:
        code, entry = self.call(["getent", "passwd", str(name_or_id)])
        if code:
            return None
        name, _, uid, gid, *_ = entry.split(":")
        return Account(name, int(uid), int(gid))

    def create_account(self, name: str) -> None:
        has_group = self.call(["getent", "group", name])[0] == 0
        self.run(
            "useradd", "--system", f"--gid={name}" if has_group else "--user-group",
            "--no-create-home", "--home-dir=/nonexistent", "--shell=/usr/sbin/nologin", name,
        )  # fmt: skip

    def state(self, unit: str) -> UnitState:
        if not self.has_systemd:
            return UnitState(False, False, 0, "")
        wanted = "--property=UnitFileState,SubState,MainPID,InvocationID"
        lines = self.run("systemctl", "show", wanted, unit).splitlines()
        found = dict(line.split("=", 1) for line in lines)
        return UnitState(
            found.get("UnitFileState") == "enabled",
            found.get("SubState") == "running",
            int(found.get("MainPID", 0)),
            found.get("InvocationID", ""),
        )

    def log(self, invocation: str) -> list[str]:
        """Returns the last lines that one start of a unit has logged."""
        self.call(["journalctl", "--sync"])
        matches = [f"_SYSTEMD_INVOCATION_ID={invocation}", "+", f"INVOCATION_ID={invocation}"]
        _, text = self.call(["journalctl", "--quiet", "--output=cat", "--lines=15", *matches])
        return text.splitlines()

    def write(self, path: Path, text: str, mode: int, owner: Account | None = None) -> None:
        """Replaces a file at once. Nobody else can read it before it has its `mode`."""
        make_public_folders(path.parent)
        new = path.with_name(f".{path.name}.new")
        new.unlink(missing_ok=True)
        descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with open(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
        new.chmod(mode)
        if owner is not None:
            os.chown(new, owner.uid, owner.gid)
        new.replace(path)


def make_public_folders(folder: Path) -> None:
    """Creates the missing folders of a path so that everyone can enter, whatever the umask."""
    for each in [*reversed(folder.parents), folder]:
        if not each.exists():
            each.mkdir()
            each.chmod(0o755)
