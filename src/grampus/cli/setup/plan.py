"""Decides what `grampus setup` changes on a machine, or why it refuses. Does no I/O.

Rule: no plan deletes data, or gives it another owner.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from grampus.cli.setup.request import Request
from grampus.cli.setup.unit import (
    UNITS,
    Service,
    is_generated,
    option_name,
    option_value,
    parse_unit,
    render_unit,
)
from grampus.errors import Refused, UsageError

#: `unused` is the folder of a node that hasn't joined anything. `foreign` has other files.
Content = Literal["missing", "empty", "foreign", "unused", "restored", "node", "server", "worker"]


class Facts(Struct, frozen=True):
    """The state of the machine, as far as it concerns one service."""

    #: The text of each unit whose name starts with `grampus`.
    units: Mapping[str, str] = {}
    has_account: bool = False
    content: Content = "missing"
    owner: str = ""
    is_enabled: bool = False
    is_running: bool = False
    #: A drop-in that replaces the unit's command.
    override: Path | None = None
    #: True if Grampus was installed again after the node started.
    is_outdated: bool = False


class Plan(Struct, frozen=True, kw_only=True):
    service: Service
    facts: Facts
    creates_account: bool
    creates_folder: bool
    writes_unit: bool
    starts: bool
    #: Options that only the start by this plan gets.
    first_start: tuple[str, ...]
    founds_cluster: bool
    needs_token: bool

    @property
    def old_unit(self) -> str | None:
        return self.facts.units.get(self.service.unit)


def installed_service(request: Request, units: Mapping[str, str]) -> Service | None:
    """Returns what an earlier set-up has installed as this unit. Raises Refused for other units."""
    unit = request.unit
    if unit not in units:
        return None
    service = parse_unit(unit, units[unit])
    if service is None or not is_generated(units[unit]):
        raise Refused(
            f"{unit}.service wasn't written by this command, so it stays as it is. To replace it,"
            f" first run: sudo systemctl disable --now {unit} && sudo mv"
            f" /etc/systemd/system/{unit}.service ~"
        )
    if service.role != request.role:
        raise Refused(f"{unit}.service runs a {service.role}: choose another name with --unit")
    return service


def choose_service(request: Request, units: Mapping[str, str], program: Path, lib: Path) -> Service:
    """Fills in what the request leaves open, from the installed unit or else the defaults."""
    # Commands of an account without a home look for their server in /var/lib/grampus.
    name = "grampus" if request.unit == UNITS["server"] else request.unit
    before = installed_service(request, units)
    if before is None:
        user, data = request.user or name, request.data or lib / name
        before = Service(request.role, request.unit, user, data, program)
    if request.data not in (None, before.data) or request.user not in (None, before.user):
        raise Refused(
            f"{before.unit}.service runs as {before.user}, with its data in {before.data}. To add"
            f" another {before.role}, pass --unit grampus-NAME. To replace this one, first run:"
            f" {setup_command(before)} --undo"
        )
    replaced = set(map(option_name, request.options))
    kept = [each for each in before.options if option_name(each) not in replaced]
    options = tuple(sorted([*kept, *request.options], key=option_name))
    return replace(before, program=program, options=options)


def make_plan(request: Request, service: Service, facts: Facts) -> Plan:
    """Raises Refused or UsageError."""
    _check_neighbors(service, facts.units)
    _check_folder(request, service, facts)
    is_new = service.role not in ("node", facts.content)
    if is_new and facts.content != "restored":
        _check_first_start(request, service)
    writes_unit = facts.units.get(service.unit) != render_unit(service)
    if writes_unit and facts.override:
        raise Refused(
            f"{facts.override} replaces the service's command, so your options would have no"
            " effect. Change them in that file, or remove its ExecStart= lines and try again"
        )
    starts = writes_unit or not facts.is_running or is_new
    # A worker that has joined can still use --join, to find servers that have moved.
    first_start = request.first_start if is_new or (starts and service.role == "worker") else ()
    has_secret = option_value(service.options, "--secret-file") is not None
    return Plan(
        service=service,
        facts=facts,
        creates_account=not facts.has_account,
        creates_folder=facts.owner != service.user,
        writes_unit=writes_unit,
        starts=starts,
        first_start=first_start,
        founds_cluster="--init" in first_start,
        needs_token=is_new and not has_secret and bool(option_value(first_start, "--join")),
    )


def setup_command(service: Service) -> str:
    unit = [] if service.unit == UNITS[service.role] else ["--unit", service.unit]
    return shlex.join(["sudo", str(service.program), "setup", service.role, *unit])


def _check_neighbors(service: Service, units: Mapping[str, str]) -> None:
    for unit, text in units.items():
        other = parse_unit(unit, text)
        if other is None or unit == service.unit:
            continue
        if service.data.is_relative_to(other.data) or other.data.is_relative_to(service.data):
            raise Refused(
                f"{unit}.service already uses {other.data}. Choose another folder with --data, or"
                f" remove that service first: {setup_command(other)} --undo"
            )
        if other.user == service.user and [other.role, service.role].count("server") == 1:
            raise Refused(
                f"{unit}.service already runs as {other.user}, so tasks could read the server's"
                " token and become an admin. Choose another account with --user"
            )


def _check_folder(request: Request, service: Service, facts: Facts) -> None:
    data, content = service.data, facts.content
    if content == "missing" or (content == "empty" and facts.owner in ("root", service.user)):
        return
    if content == "foreign":
        raise Refused(f"{data} is neither an empty folder nor a data folder: choose another --data")
    if facts.owner != service.user:
        raise Refused(
            f"{data} belongs to {facts.owner}, not to {service.user}. Run the service as its owner"
            f" with --user {facts.owner}, or choose another folder with --data"
        )
    if (content, service.role) == ("node", "server"):
        if "--init" not in request.first_start or request.data is None:
            raise Refused(
                f"{data} has the data of a single node. To turn it into a cluster for good, pass"
                f" --init --data {shlex.quote(str(data))}. Otherwise choose another --data"
            )
    elif content == "restored":
        if service.role == "worker" or option_value(request.first_start, "--join"):
            raise Refused(f"{data} has a restored backup: to join a cluster, choose another --data")
    elif content not in ("unused", service.role):
        raise Refused(
            f"{data} has the data of a {content}: run `grampus setup {content}` for it, or choose"
            " another folder with --data"
        )


def _check_first_start(request: Request, service: Service) -> None:
    if service.role == "worker":
        if not request.first_start:
            raise UsageError("a new worker needs the address of a server: pass --join HOST:PORT")
    elif not request.first_start and option_value(service.options, "--peers") is None:
        raise UsageError(
            "a new server needs --init to create a cluster, or --join HOST:PORT to join one"
        )
    elif option_value(service.options, "--listen") is None:
        # The default is a loopback address, and a cluster there can never span machines.
        raise UsageError(
            "a new server needs the address at which other machines reach it, such as --listen"
            " 10.0.0.1:8470"
        )
