"""Shows the changes of `grampus setup`, asks for confirmation, and reports the result."""

from __future__ import annotations

import difflib
import shlex
import textwrap

from grampus.cli.options import confirm
from grampus.cli.output import note
from grampus.cli.setup import checkup, companions, driver, tokens
from grampus.cli.setup.installation import check_installation
from grampus.cli.setup.machine import Machine
from grampus.cli.setup.plan import Plan, choose_service, installed_service, make_plan, setup_command
from grampus.cli.setup.readiness import find_node
from grampus.cli.setup.request import Request
from grampus.cli.setup.survey import read_facts, read_units
from grampus.cli.setup.unit import COMMANDS, Service, option_name, option_value, render_unit
from grampus.errors import Refused


def set_up(machine: Machine, request: Request, timeout_s: float, yes: bool, dry_run: bool) -> None:
    if not dry_run:
        _check_machine(machine, request.role)
    service = choose_service(request, read_units(machine), machine.program, machine.lib)
    facts = read_facts(machine, service)
    if not facts.override:  # That would replace the launcher too.
        service = companions.with_launcher(machine, service)
    plan = make_plan(request, service, facts)
    check_installation(machine, service)
    has_joined = plan.facts.content == service.role
    if token := tokens.read_given_token(request.token_file):
        tokens.check_token(token, service, has_joined)
    if has_joined and request.first_start and not plan.first_start:
        option = option_name(request.first_start[0])
        note(f"{service.data} already belongs to a cluster, so {option} has no effect")
    file = request.token_file
    exposed = file if file and tokens.is_exposed(file) else None
    changes = _describe(machine, plan)
    if exposed:
        changes.insert(0, f"make {exposed} private, because everyone can read the token in it")
    _show(changes)
    if dry_run:
        _check_systemd(machine, request.role)
        return
    if changes:
        confirm("Make these changes?", yes)
    if plan.needs_token and not token:
        token = tokens.ask_for_token(service.role)
        tokens.check_token(token, service, has_joined)
    if exposed:
        exposed.chmod(0o600)
    driver.carry_out(machine, plan, token, timeout_s)
    _report(machine, plan)
    note(f"checking this machine as {service.user}")
    for each in checkup.find_problems(machine, service):
        advice = f"  → {each.advice}" if each.advice else ""
        note(f"  {each.state}  {each.name}: {each.found}{advice}")


def undo(machine: Machine, request: Request, yes: bool, dry_run: bool) -> None:
    if not dry_run:
        _check_machine(machine, request.role)
    units = read_units(machine)
    if installed_service(request, units) is None:
        others = f" This machine has: {', '.join(units)}." if units else ""
        print(f"There is no {request.unit}.service, so there is nothing to undo.{others}")
        return
    service = choose_service(request, units, machine.program, machine.lib)
    files = [machine.unit_file(service.unit), *companions.find_installed(machine, service)]
    _show([f"stop {service.unit}.service", *(f"delete {file}" for file in files)])
    print(f"The data in {service.data} stays, and so does its owner, the account {service.user}.")
    if service.role != "node":
        group = "cluster" if service.role == "server" else "worker"
        print(f"The cluster counts on this {service.role} until: grampus {group} remove NAME")
    if not dry_run:
        confirm("Make these changes?", yes)
        driver.remove(machine, service)
        options = shlex.join([f"--user={service.user}", f"--data={service.data}", *service.options])
        print(f"Removed {service.unit}.service.")
        note(f"To bring it back: {setup_command(service)} {options}")


def _check_machine(machine: Machine, role: str) -> None:
    _check_systemd(machine, role)
    if not machine.is_root:
        program = shlex.quote(str(machine.program))
        raise Refused(f"only root can change services: repeat the command with `sudo {program}`")


def _check_systemd(machine: Machine, role: str) -> None:
    if not machine.has_systemd:
        raise Refused(
            "this machine doesn't run systemd. Have your container runtime or process supervisor"
            f" run `grampus {' '.join(COMMANDS[role])}` instead"
        )


def _describe(machine: Machine, plan: Plan) -> list[str]:
    service, facts, changes = plan.service, plan.facts, []
    if plan.creates_account:
        changes.append(f"create the system account {service.user}")
    if plan.creates_folder and facts.content == "missing":
        changes.append(f"create the data folder {service.data}")
    elif plan.creates_folder:
        changes.append(f"make {service.user} the owner of the unused folder {service.data}")
    if plan.writes_unit:
        lines = render_unit(service).splitlines()
        if plan.old_unit is not None:
            compared = difflib.ndiff(plan.old_unit.splitlines(), lines)
            lines = [line for line in compared if line.startswith(("-", "+"))]
        text = textwrap.indent("\n".join(lines), " " * 6)
        changes.append(f"write {machine.unit_file(service.unit)}:\n{text}")
    changes += [f"write {x.path}, {x.purpose}" for x in companions.find_missing(machine, service)]
    changes += [f"delete {path}" for path in companions.find_replaced(machine, service)]
    if plan.starts and facts.is_running:
        effect = "" if service.role == "server" else ", which interrupts its running tasks"
        changes.append(f"restart the {service.role}{effect}")
    elif plan.starts:
        data = f" with the data in {service.data}" if facts.content == service.role else ""
        changes.append(f"start the {service.role}{data}")
    if plan.founds_cluster:
        origin = " from the single node's data" if facts.content == "node" else ""
        changes.append(f"create a cluster{origin}, and join tokens for its other machines")
    if servers := option_value(plan.first_start, "--join"):
        changes.append(f"join the cluster at {servers}")
    if not facts.is_enabled:
        changes.append(f"start the {service.role} at every boot")
    return changes


def _show(changes: list[str]) -> None:
    heading = "This will:" if changes else "Nothing needs to change."
    print(heading, *changes, sep="\n  - ", flush=True)


def _report(machine: Machine, plan: Plan) -> None:
    service = plan.service
    node = find_node(service, machine.state(service.unit).pid)
    address = f" at {node.url}" if node else ""
    print(f"The {service.role} is ready{address}, and starts at every boot.", flush=True)
    if plan.facts.is_outdated and not plan.starts:
        note(
            f"Grampus was reinstalled after the {service.role} started. To run the new version:"
            f" sudo systemctl restart {service.unit}"
        )
    note(f"To read its log: sudo journalctl -u {service.unit}")
    if node:
        note(f"To run commands: {_client_command(machine, service)} cluster status")
    if node and plan.founds_cluster:
        tokens.invite_others(machine, service, node)
    elif service.role == "server":
        note(f"To create a join token: {_client_command(machine, service)} cluster token")


def _client_command(machine: Machine, service: Service) -> str:
    data = [] if service.data == machine.lib / "grampus" else [f"GRAMPUS_DATA={service.data}"]
    return shlex.join(["sudo", "-Hu", service.user, *data, str(service.program)])
