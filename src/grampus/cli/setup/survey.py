"""Collects the facts for a plan. It opens no ledger, because even that would change a folder."""

from __future__ import annotations

import re
from pathlib import Path

import psutil

from grampus.cli.setup.machine import Machine
from grampus.cli.setup.plan import Content, Facts
from grampus.cli.setup.unit import Service

#: What may be in a folder before a node's first start.
_PREPARED = {"lost+found", "grampus.toml"}
#: The first of these paths that exists tells what has used a data folder.
_SIGNS: dict[str, Content] = {
    "joined": "worker",
    "trail": "server",
    "introduction": "server",
    "worker-credential": "node",
    "generation": "restored",
    "ledger/*": "node",
    "node.toml": "unused",
    "state": "unused",
}
#: The kernel rounds the time of the boot, and with it the start of each process.
_START_PRECISION_S = 1


def read_units(machine: Machine) -> dict[str, str]:
    files = sorted(machine.units.glob("grampus*.service"))
    return {
        file.stem: file.read_text("utf-8", "replace") if file.exists() else "" for file in files
    }


def read_facts(machine: Machine, service: Service) -> Facts:
    own, owner = machine.account(service.user), ""
    if service.data.exists():
        uid = service.data.stat().st_uid
        account = own if own and own.uid == uid else machine.account(uid)
        owner = account.name if account else str(uid)
    state = machine.state(service.unit)
    return Facts(
        units=read_units(machine),
        has_account=own is not None,
        content=read_content(service.data),
        owner=owner,
        is_enabled=state.is_enabled,
        is_running=state.is_running,
        override=_find_override(machine, service),
        is_outdated=_is_outdated(state.pid, service.program),
    )


def _find_override(machine: Machine, service: Service) -> Path | None:
    for file in machine.units.glob(f"{service.unit}.service.d/*.conf"):
        if file.is_file() and re.search(rb"^\s*ExecStart\s*=", file.read_bytes(), re.MULTILINE):
            return file
    return None


def _is_outdated(pid: int, program: Path) -> bool:
    """pip and uv rewrite the program's script whenever they install Grampus."""
    try:
        started: float = psutil.Process(pid).create_time()
        return program.stat().st_mtime > started + _START_PRECISION_S
    except (psutil.Error, OSError):
        return False


def read_content(data: Path) -> Content:
    if not data.is_dir():
        nearest = next(each for each in (data, *data.parents) if each.is_symlink() or each.exists())
        return "missing" if nearest.is_dir() else "foreign"
    if {each.name for each in data.iterdir()} <= _PREPARED:
        return "empty"
    return next((content for sign, content in _SIGNS.items() if any(data.glob(sign))), "foreign")
