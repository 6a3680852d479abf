"""The files beside a unit that keep Ubuntu's defaults from harming its tasks.

The AppArmor profile attaches to a launcher, and the programs that this runs inherit it. With
systemd's `AppArmorProfile=`, `apparmor_restrict_unprivileged_unconfined` would stack it on the
restricted profile instead of replacing that.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from grampus.cli.output import note
from grampus.cli.setup.machine import Account, Machine
from grampus.cli.setup.unit import LAUNCHERS, Service

_HEADER = "# Written by `grampus setup`.\n"
_SHEBANG = "#!/bin/sh\n"
_RESTRICTION = "proc/sys/kernel/apparmor_restrict_unprivileged_userns"


class Companion(NamedTuple):
    path: Path
    text: str
    purpose: str


def with_launcher(machine: Machine, service: Service) -> Service:
    """Adds the launcher if this machine needs the profile, unless its admin has written one."""
    profile = _profile(machine, service)
    with suppress(OSError):
        if service.role != "server" and (machine.root / _RESTRICTION).read_text().strip() == "1":
            if _is_missing(profile, service) or profile.path.read_text() == profile.text:
                return replace(service, launcher=_launcher(machine, service).path)
    return service


def find_missing(machine: Machine, service: Service) -> list[Companion]:
    """Returns those that this machine needs. A file that somebody has changed stays as it is."""
    wanted = []
    if (machine.root / "etc/needrestart").is_dir():
        wanted.append(_exemption(machine, service))
    if service.launcher:
        wanted += [_launcher(machine, service), _profile(machine, service)]
    return [each for each in wanted if _is_missing(each, service)]


def find_replaced(machine: Machine, service: Service) -> dict[Path, str]:
    """Returns the drop-in of an earlier release, with its text. It would override the launcher."""
    path = drop_in(machine, service)
    return {path: path.read_text()} if service.launcher and _is_generated(path) else {}


def find_installed(machine: Machine, service: Service) -> list[Path]:
    paths = [make(machine, service).path for make in (_exemption, _launcher, _profile)]
    return list(filter(_is_generated, [*paths, drop_in(machine, service)]))


def install(machine: Machine, service: Service, account: Account, *, will_start: bool) -> None:
    for each in find_missing(machine, service):
        if each == _launcher(machine, service):
            # Whoever can run it gets user namespaces, so only the service's group can.
            machine.write(each.path, each.text, 0o750, replace(account, uid=os.geteuid()))
        elif each != _profile(machine, service):
            machine.write(each.path, each.text, 0o644)
        elif not _load(machine, each):
            return
        elif not will_start:
            note(f"To use the AppArmor profile: sudo systemctl restart {service.unit}")
    for path in find_replaced(machine, service):
        path.unlink()
        machine.run("systemctl", "daemon-reload")


def remove(machine: Machine, service: Service) -> None:
    for path in find_installed(machine, service):
        if path == _profile(machine, service).path:
            machine.call(["apparmor_parser", "--remove", str(path)])
        path.unlink()


def drop_in(machine: Machine, service: Service) -> Path:
    return machine.units / f"{service.unit}.service.d/apparmor.conf"


def _load(machine: Machine, profile: Companion) -> bool:
    """Returns False, and leaves the file as it was, if AppArmor refuses it."""
    earlier = profile.path.read_text() if profile.path.exists() else None
    machine.write(profile.path, profile.text, 0o644)
    code, error = machine.call(["apparmor_parser", "--replace", str(profile.path)])
    if code:
        profile.path.unlink()
        if earlier is not None:
            machine.write(profile.path, earlier, 0o644)
        note(f"warning: tasks may get no namespaces, because AppArmor has refused: {error}")
    return not code


def _is_generated(path: Path) -> bool:
    return path.is_file() and path.read_text().removeprefix(_SHEBANG).startswith(_HEADER)


def _is_missing(companion: Companion, service: Service) -> bool:
    """An earlier release's profile counts as missing, because it attaches to nothing."""
    try:
        return companion.path.read_bytes() == _profile_text(service.unit).encode()
    except PermissionError:  # A dry run needs no root.
        return False
    except FileNotFoundError:
        return True


def _profile(machine: Machine, service: Service) -> Companion:
    return Companion(
        machine.root / "etc/apparmor.d" / service.unit,
        _profile_text(f'{service.unit} "{_launcher(machine, service).path}"'),
        "an AppArmor profile that allows user namespaces",
    )


def _profile_text(head: str) -> str:
    return f"{_HEADER}abi <abi/4.0>,\n\nprofile {head} flags=(unconfined) {{\n  userns,\n}}\n"


def _launcher(machine: Machine, service: Service) -> Companion:
    # AppArmor matches paths without links.
    return Companion(
        (machine.root / "usr/local/libexec").resolve() / LAUNCHERS / service.unit,
        f'{_SHEBANG}{_HEADER}exec "$@"\n',
        "which starts the service with its AppArmor profile",
    )


def _exemption(machine: Machine, service: Service) -> Companion:
    return Companion(
        machine.root / f"etc/needrestart/conf.d/{service.unit}.conf",
        f"{_HEADER}$nrconf{{override_rc}}{{qr(^\\Q{service.unit}.service\\E$)}} = 0;\n",
        "so that package upgrades don't restart the service",
    )
