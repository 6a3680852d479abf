"""Follows docs/operations/systemd.md in a guest."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from tests.platforms import debian, programs
from tests.platforms.guest import Guest, UserModeLinux
from tests.platforms.operating import WORK

GRAMPUS = "sudo -Hu grampus /opt/grampus/bin/grampus"
UNATTENDED = "--yes --timeout 9m"


@contextmanager
def machine(folder: Path, version: str) -> Iterator[Guest]:
    """Boots a guest that has the manual's installation."""
    guest = UserModeLinux(folder, debian.x86_system(), programs.installation(version))
    with closing(guest):
        guest.boot()
        guest.sh(f"install -d -m 777 {WORK}")
        yield guest


def set_up(guest: Guest, command: str) -> str:
    """Runs a `grampus setup` command of the manual, and returns its output."""
    return guest.sh(f"cd {WORK}; {command} {UNATTENDED} 2>&1")


def enable(guest: Guest, unit: str, text: str) -> None:
    guest.write(f"/etc/systemd/system/{unit}.service", text)
    guest.sh(f"systemctl enable --now {unit}; sync")


def crash(guest: Guest, unit: str) -> None:
    """Kills the main process, and waits until systemd has started another."""

    def main_process():
        return guest.sh(f"systemctl show --value -p MainPID {unit}")

    before = main_process()
    guest.sh(f"systemctl kill --kill-whom=main -s KILL {unit}")
    guest.until(lambda: main_process() not in ("0", before))


def install_checkout(guest: Guest) -> None:
    """Upgrades the installation in place, while its programs keep running."""
    shutil.copytree(programs.installation("checkout") / "wheels", guest.share / "wheels")
    released = guest.sh("/opt/grampus/bin/grampus --version")
    guest.sh("/opt/grampus/bin/pip install --no-index -f /share/wheels /share/wheels/grampus-*.whl")
    assert guest.sh("/opt/grampus/bin/grampus --version") != released
