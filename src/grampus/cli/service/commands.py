"""The command group `grampus service`.

`update` has the commands that start an update and can wait for it. Logs, and the page in the
browser, have modules of their own.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.definitions import definition_of
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.origin import find_origin, print_origin
from grampus.cli.output import (
    ago,
    escape,
    note,
    print_data,
    print_json,
    print_json_line,
    print_line,
)
from grampus.cli.service import browser, logs, update
from grampus.cli.service.last_output import find_crashed, print_last_output
from grampus.cli.service.note_text import live_text, newest_text, note_text
from grampus.cli.service.options import Name
from grampus.cli.service.preflight import print_differences, print_findings, read_differences
from grampus.cli.service.records import service_records
from grampus.cli.service.served_models import service_models
from grampus.cli.service.traffic import (
    count_beside,
    explain_step,
    print_traffic,
    print_with_models,
    read_traffic,
)
from grampus.domain.service import revision_text

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from grampus.sdk.answers import Difference, Explanation, Origin, Replica, ServiceInfo

app = CommandGroup("service")
#: Maximum number of workers that a row of the table names.
MAX_WORKERS_SHOWN = 3


class ShowFormat(StrEnum):
    text = "text"
    yaml = "yaml"
    json = "json"


app.command("apply")(update.apply)


@app.command("list")
def list_(
    connect: Connect,
    all: Annotated[
        bool,
        typer.Option("--all", help="Include Grampus's own services, such as the notebook server."),
    ] = False,
    output: Output = Format.text,
) -> None:
    """List services by name.

    REVISION and MODEL show what is serving requests. READY is the number of healthy replicas, and
    WANTED the desired number. RESTARTS counts replicas that exited and were restarted."""
    with connect() as client:
        found = client.services(all=all)
    if output is Format.json:
        print_json(found)
        return
    if not found:
        note("there are no services yet; to start one: grampus service apply FILE")
        return
    print_with_models(HEAD, [_row(each) for each in found])


HEAD = ("NAME", "REVISION", "READY", "WANTED", "WHERE", "RESTARTS", "MODEL", "NOTE")


def _row(info: ServiceInfo) -> tuple[str, ...]:
    workers = [*info.workers[:MAX_WORKERS_SHOWN]]
    if len(info.workers) > MAX_WORKERS_SHOWN:
        workers.append(f"{len(info.workers) - MAX_WORKERS_SHOWN} more")
    version, where = str(info.live or info.version), ", ".join(workers)
    ready, wanted = str(info.ready), str(0 if info.stopped else info.replicas)
    model = info.live_model if info.live else info.model
    return info.name, version, ready, wanted, where, str(info.restarts), model, note_text(info)


@app.command()
def show(
    connect: Connect,
    name: Name,
    output: Annotated[
        ShowFormat, typer.Option("-o", "--output", help="Output format.")
    ] = ShowFormat.text,
) -> None:
    """Show a service with its address, replicas and requests.

    `-o yaml` prints it as a file for `grampus service apply`. Its line `bundle` names the code that
    this cluster has stored; remove that line to use the files next to it instead."""
    with connect() as client:
        info = client.service(name).info(passwords=output is ShowFormat.yaml)
        traffic = read_traffic(client, name) if output is ShowFormat.text else None
        origin = find_origin(client, name, info.version) if output is ShowFormat.text else None
        differences = read_differences(client, info) if output is ShowFormat.text else []
    if output is ShowFormat.json:
        print_json(info)
    elif output is ShowFormat.yaml:
        from grampus.sdk.loading.load import to_yaml

        print(to_yaml(definition_of(info), info.replicas, with_bundle=True), end="")
    else:
        _print(info, origin, differences)
        if traffic is not None:
            print_traffic(info, traffic)


def _print(
    info: ServiceInfo, origin: Origin | None = None, differences: Sequence[Difference] = ()
) -> None:
    from grampus.clock import SystemClock

    now = SystemClock().now()
    if info.live in (0, info.version):
        state = f"revision {info.version}, applied {ago(info.applied_at, now)}"
    else:
        state = f"revision {info.live}; revision {info.version} applied {ago(info.applied_at, now)}"
    print(f"service   {info.name}, {state}")
    if text := (info.definition or {}).get("description"):
        print(f"          {escape(text)}")
    print_origin(origin)
    if info.model:
        print_line(f"model     {_model_text(info)}")
    if back := info.rolled_back:
        print(f"rollback  {back.change}, by {escape(back.author)} {ago(back.at, now)}")
    print(f"address   {info.url or 'none'}")
    if info.url_problem:
        print(f"          {escape(info.url_problem)}")
    beside = count_beside(info)
    also = f", and {beside} of {newest_text(info)}" if beside else ""
    print(f"replicas  {info.ready - beside} of {0 if info.stopped else info.replicas} ready{also}")
    if info.scaling:
        print_line(f"scaling   {info.scaling}")
    if info.note:
        print(f"note      {escape(note_text(info))}")
    print_findings(info)
    print_differences(differences)
    if info.members:
        print()
        rows = [
            (
                m.run,
                str(m.version),
                m.model,
                m.state,
                m.worker,
                str(m.attempt),
                ago(m.since, now),
                m.reason,
            )
            for m in info.members
        ]
        head = ("RUN", "REVISION", "MODEL", "STATE", "WORKER", "ATTEMPT", "SINCE", "REASON")
        print_with_models(head, rows)


def _model_text(info: ServiceInfo) -> str:
    """Returns the model that serves, and then the one that does not yet or was rejected."""
    text = info.model
    if info.live and info.live_model != info.model:
        fate = "was rejected" if info.rejected else "is next"
        text = f"{info.live_model or live_text(info)} serves; {info.model} {fate}"
    return f"{text} (follows {info.alias})" if info.alias else text


app.command("scale")(update.scale)
app.command("restart")(update.restart)
app.command("rollback")(update.rollback)
app.command("rollout")(update.update)


@app.command()
def stop(connect: Connect, name: Name, output: Output = Format.text) -> None:
    """Stop a service until you restart or apply it."""
    with connect() as client:
        info = client.service(name).stop()
    note(f"{name} is stopped; to start it again: grampus service restart {name}")
    if output is Format.json:
        print_json(info)


@app.command()
def delete(connect: Connect, name: Name, yes: Yes = False) -> None:
    """Stop a service and delete all its versions."""
    confirm(f"Stop service {name} and delete all its versions?", yes)
    with connect() as client:
        client.service(name).delete()
    note(f"{name} is deleted")


app.command("logs")(logs.logs)
app.command("models")(service_models)
app.command("records")(service_records)


@app.command("history")
def story(connect: Connect, name: Name, output: Output = Format.text) -> None:
    """Print what happened to a service, in order.

    It shows who changed the service, how its rollouts ended, and when replicas started and stopped.
    `grampus run history RUN` has the details of one replica."""
    from grampus.cli.run.story import clock_text

    with connect() as client:
        day = ""
        for line in client.service(name).story():
            if output is Format.json:
                print_json_line(line)
                continue
            if (today := f"{line.at.astimezone():%Y-%m-%d}") != day:
                day = today
                note(day)
            who = f"{line.run}  " if line.run else ""
            print(f"{clock_text(line.at)}  {who}{escape(line.text)}")


@app.command()
def explain(connect: Connect, name: Name, output: Output = Format.text) -> None:
    """Explain why replicas are not ready or a rollout is waiting.

    Each reason has a code in brackets that does not change between versions."""
    with connect() as client:
        info = client.service(name).info()
        waiting = [member for member in info.members if member.state != "READY"]
        found = {member.run: client.explain(member.run) for member in waiting}
        step = "" if info.update is None else explain_step(info, read_traffic(client, name))
        if output is Format.json:
            print_json({"service": info, "replicas": list(found.values())})
            return
        _print_explanation(info, waiting, found, step)
        if crashed := find_crashed(client, info, found):
            print_last_output(client, crashed)


def _print_explanation(
    info: ServiceInfo, waiting: Sequence[Replica], found: Mapping[str, Explanation], step: str
) -> None:
    from grampus.cli.run.explain import reason_text

    wanted = 0 if info.stopped else info.replicas
    ready = info.ready - count_beside(info)
    print_line(
        f"{info.name}: {ready} of {wanted} replicas are ready" + (info.note and f"; {info.note}")
    )
    if step:
        print_line(f"  {step}")
    for member in waiting:
        where = f" on {member.worker}" if member.worker else ""
        revision = revision_text(member.version, member.model)
        print(f"{member.run} of {revision} is {member.state}{where}")
        explanation = found[member.run]
        reasons = [*explanation.reasons, *(r for t in explanation.tasks for r in t.reasons)]
        if member.state == "STOPPING" and member.reason:
            reasons = []  # The run of a replica doesn't know that it is retiring.
        if not reasons and member.reason:
            print(f"  {escape(member.reason)}")
        for reason in reasons:
            print(f"  {reason_text(reason)}")


@app.command()
def token(
    connect: Connect,
    name: Name,
    renew: Annotated[
        bool, typer.Option("--renew", help="Replace the token: the earlier one becomes invalid.")
    ] = False,
) -> None:
    """Print the API token of a service.

    \b
    It opens this service only. Send it with each request:
      curl -H "Authorization: Bearer $(grampus service token NAME)" ADDRESS
    `grampus service show NAME` prints the address."""
    with connect() as client:
        text = client.service(name).token(renew=renew)
    print_data(text)
    if renew:
        note(f"the earlier token of {name} is invalid now")


app.command("open")(browser.open_)
