"""Carries out a plan of `grampus setup`, or removes a service.

If the node doesn't come up, the unit is put back as it was. Accounts and data always stay.
"""

from __future__ import annotations

import os
import time
from contextlib import suppress
from pathlib import Path

from grampus.cli.output import note
from grampus.cli.setup import companions
from grampus.cli.setup.machine import Account, Machine, make_public_folders
from grampus.cli.setup.plan import Plan
from grampus.cli.setup.readiness import not_ready_reason
from grampus.cli.setup.survey import read_content
from grampus.cli.setup.tokens import invitations_file
from grampus.cli.setup.unit import Service, option_value, render_first_start, render_unit
from grampus.errors import Refused, ServerUnreachable

POLL_INTERVAL_S = 0.5
#: After this long, the node's log tells the user what it is waiting for.
_SHOW_LOG_AFTER_S = 20


def carry_out(machine: Machine, plan: Plan, token: str, timeout_s: float) -> None:
    """Returns once the node is ready. Raises Refused or ServerUnreachable."""
    service = plan.service
    account = _prepare(machine, plan)
    replaced = companions.find_replaced(machine, service)
    try:
        companions.install(machine, service, account, will_start=plan.starts)
        _start(machine, plan, account, token)
        reason = _wait(machine, service, timeout_s)
        if reason and not _waits_for_others(service):
            raise ServerUnreachable(f"the {service.role} hasn't joined after {timeout_s:g} s")
    except BaseException:
        _forget_first_start(machine, service)
        for path, text in replaced.items():
            machine.write(path, text, 0o644)
        _roll_back(machine, plan)
        raise
    _forget_first_start(machine, service)
    if not plan.facts.is_enabled:
        machine.run("systemctl", "enable", service.unit)
    machine.run("sync", "--file-system", str(machine.units))
    if reason:
        raise ServerUnreachable(
            f"the {service.role} is installed, but isn't ready after {timeout_s:g} s: {reason}. It"
            " keeps trying. To wait again, repeat this command"
        )


def remove(machine: Machine, service: Service) -> None:
    machine.run("systemctl", "disable", "--now", service.unit)
    machine.call(["systemctl", "reset-failed", service.unit])
    machine.unit_file(service.unit).unlink()
    companions.remove(machine, service)
    invitations_file(machine, service).unlink(missing_ok=True)
    _forget_first_start(machine, service)
    machine.run("systemctl", "daemon-reload")


def _prepare(machine: Machine, plan: Plan) -> Account:
    service = plan.service
    if plan.creates_account:
        machine.create_account(service.user)
    account = machine.account(service.user)
    if account is None:
        raise Refused(f"`getent passwd {service.user}` doesn't find the new account")
    if plan.creates_folder:
        make_public_folders(service.data.parent)
        service.data.mkdir(mode=0o700, exist_ok=True)
        os.chown(service.data, account.uid, account.gid)
    return account


def _start(machine: Machine, plan: Plan, account: Account, token: str) -> None:
    service = plan.service
    _forget_first_start(machine, service)  # In case an earlier set-up was killed.
    if plan.writes_unit:
        machine.write(machine.unit_file(service.unit), render_unit(service), 0o644)
    drop_in, token_file = _first_start_files(machine, service)
    options = list(plan.first_start)
    # A worker that has joined needs a token again once its certificate has expired.
    if token and option_value(options, "--join"):
        machine.write(token_file, token, 0o400, account)
        options.append(f"--token-file={token_file}")
    if options:
        machine.write(drop_in, render_first_start(service, options), 0o644)
    if plan.starts:
        note(f"starting {service.unit}.service")
        machine.run("systemctl", "daemon-reload")
        machine.run("systemctl", "restart", service.unit)


def _wait(machine: Machine, service: Service, timeout_s: float) -> str:
    """Returns "" once the node is ready, or why it isn't at the timeout. Raises Refused."""
    began, invocation = time.monotonic(), machine.state(service.unit).invocation
    shown: list[str] = []
    while True:
        state = machine.state(service.unit)
        has_exited = not state.is_running or state.invocation != invocation
        reason = "it has exited" if has_exited else not_ready_reason(machine, service, state.pid)
        if not reason:
            return ""
        waited = time.monotonic() - began
        if has_exited or waited >= timeout_s or (waited >= _SHOW_LOG_AFTER_S and not shown):
            lines = machine.log(invocation)
            for line in lines:
                if line not in shown:
                    note(f"  | {line}")
            shown = lines
        if has_exited:
            raise Refused(
                f"the {service.role} exited with the messages above. Fix the cause, and repeat this"
                f" command. For the whole log: journalctl -u {service.unit}"
            )
        if waited >= timeout_s:
            return reason
        time.sleep(POLL_INTERVAL_S * (4 if shown else 1))


def _waits_for_others(service: Service) -> bool:
    """Servers need each other for a majority, so one that is waiting has to stay."""
    has_peers = option_value(service.options, "--peers") is not None
    return has_peers or service.role in ("node", read_content(service.data))


def _roll_back(machine: Machine, plan: Plan) -> None:
    service, file = plan.service, machine.unit_file(plan.service.unit)
    if not plan.starts or not file.exists():
        return
    if plan.old_unit is None:
        remove(machine, service)
        note(f"removed {file.name} again; the account {service.user} and {service.data} stay")
    else:
        machine.write(file, plan.old_unit, 0o644)
        machine.run("systemctl", "daemon-reload")
        machine.run("systemctl", "restart" if plan.facts.is_running else "stop", service.unit)
        note(f"{file.name} is back as it was")


def _first_start_files(machine: Machine, service: Service) -> tuple[Path, Path]:
    drop_in = machine.runtime / f"systemd/system/{service.unit}.service.d/zz-first-start.conf"
    return drop_in, machine.runtime / f"{service.unit}.join"


def _forget_first_start(machine: Machine, service: Service) -> None:
    drop_in, token_file = _first_start_files(machine, service)
    token_file.unlink(missing_ok=True)
    if drop_in.exists():
        drop_in.unlink()
        with suppress(OSError):
            drop_in.parent.rmdir()
        machine.run("systemctl", "daemon-reload")
