"""Checks that a service can run this installation of Grampus, also after a reboot."""

from __future__ import annotations

import itertools
import os
import shlex
import sys
from importlib.util import find_spec
from pathlib import Path

from grampus.cli.missing_raft import describe_old_raft, install_advice, installed_sources
from grampus.cli.setup.machine import Account, Machine
from grampus.cli.setup.unit import Service
from grampus.errors import Refused

#: Stands in for an account that doesn't exist yet.
_NOBODY = Account("nobody", 65534, 65534)
_TEMPORARY = ("tmp", "var/tmp", "run", "dev/shm")
_CAN_INSTALL = "import ensurepip, sys; sys.exit(sys.version_info < (3, 11))"


def check_installation(machine: Machine, service: Service) -> None:
    """Raises Refused. Only root can try the program as another account."""
    account = (machine.account(service.user) or _NOBODY) if machine.is_root else None
    program = service.program
    if _is_temporary(machine, service.data):
        raise Refused(
            f"{service.data} is in a temporary folder, which the system cleans up: choose another"
            " --data"
        )
    if _is_temporary(machine, program):
        advice = _advice(machine, service, account)
        raise Refused(f"{program} is in a temporary folder, which the system cleans up. {advice}")
    code, error = machine.call([str(program), "--version"], account)
    if code:
        cause = error.rpartition("\n")[2]
        raise Refused(
            f"the account {service.user} can't run {program} ({cause}). It has to be able to read"
            f" both Grampus and {os.path.realpath(sys.executable)}."
            f" {_advice(machine, service, account)}"
        )
    if service.role == "server" and find_spec("grampus_raft") is None:
        raise Refused(
            f"a server needs grampus_raft. To install it, {install_advice(sys.executable)}"
        )
    if service.role == "server" and (problem := describe_old_raft(sys.executable)):
        raise Refused(problem)


def _is_temporary(machine: Machine, path: Path) -> bool:
    if path.is_relative_to(machine.runtime / "media"):  # Some distributions mount disks there.
        return False
    return any(path.is_relative_to(machine.root / each) for each in _TEMPORARY)


def _advice(machine: Machine, service: Service, account: Account | None) -> str:
    for python in (os.path.realpath(sys.executable), "/usr/local/bin/python3", "/usr/bin/python3"):
        if machine.call([python, "-c", _CAN_INSTALL], account)[0] == 0:
            first = "Install"
            break
    else:
        first = "Install your distribution's Python 3.11 or newer, with python3-venv. Then install"
    names = itertools.chain(["grampus"], (f"grampus-{number}" for number in itertools.count(2)))
    target = next(path for name in names if not (path := machine.root / "opt" / name).exists())
    create = [python, "-m", "venv", str(target)]
    install = [f"{target}/bin/pip", "install", *installed_sources(service.role == "server")]
    script = f"umask 022 && {shlex.join(create)} && {shlex.join(install)}"
    return (
        f"{first} Grampus for all accounts, with any extras that you use, and repeat this command"
        f" with {target}/bin/grampus:\n  sudo sh -c {shlex.quote(script)}"
    )
