"""Ends a set-up with the checks of `grampus doctor`, as the service would see them."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from grampus.cli.doctor.finding import Finding
from grampus.cli.setup.companions import drop_in
from grampus.cli.setup.machine import Machine
from grampus.cli.setup.unit import MAX_OPEN_FILES, Service, option_value

#: Accounts from this ID on are people's, by systemd's default.
_FIRST_LOGIN_UID = 1000
_TIMEOUT_S = 120


def find_problems(machine: Machine, service: Service) -> Iterator[Finding]:
    _, output = machine.call(_doctor_command(machine, service))
    try:
        findings = msgspec.json.decode(output, type=list[Finding])
    except msgspec.DecodeError:
        advice = f"run it as {service.user}: grampus doctor --data {service.data}"
        findings = [Finding("doctor", "warn", f"it didn't finish: {output[-200:]}", advice)]
    yield from (each for each in findings if each.state != "ok")
    if service.role != "server" and _loses_shared_memory(machine, service):
        found = f"when {service.user} logs out, logind deletes the shared memory of running tasks"
        yield Finding("account", "warn", found, f"sudo loginctl enable-linger {service.user}")


def _doctor_command(machine: Machine, service: Service) -> list[str]:
    """Limits, cgroups and AppArmor depend on the unit, so a change of account wouldn't do."""
    properties = [f"User={service.user}", f"LimitNOFILE={MAX_OPEN_FILES}", "Delegate=yes"]
    properties += ["SuccessExitStatus=1", f"RuntimeMaxSec={_TIMEOUT_S}"]
    if drop_in(machine, service).exists():
        properties.append(f"AppArmorProfile=-{service.unit}")
    variables = [f"GRAMPUS_DATA={service.data}"]
    if listen := option_value(service.options, "--listen"):
        variables.append(f"GRAMPUS_LISTEN={listen}")
    return [
        *("systemd-run", "--quiet", "--pipe", "--wait", "--collect"),
        *(f"--property={each}" for each in properties),
        *(f"--setenv={each}" for each in variables),
        *([str(service.launcher)] if service.launcher else []),
        *(str(service.program), "doctor", "-o", "json"),
    ]


def _loses_shared_memory(machine: Machine, service: Service) -> bool:
    account = machine.account(service.user)
    lingers = (machine.lib / "systemd/linger" / service.user).exists()
    if account is None or account.uid < _FIRST_LOGIN_UID or lingers:
        return False
    logind = ("org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager")
    return machine.call(["busctl", "get-property", *logind, "RemoveIPC"]) == (0, "b true")
