"""`grampus service models`: lists the model versions that a service has served."""

from __future__ import annotations

from datetime import datetime
from typing import Annotated

import typer

from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import escape, note, print_json, print_table
from grampus.cli.times import local_time, parse_time


def service_models(
    connect: Connect,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the service.")],
    at: Annotated[
        str | None,
        typer.Option(metavar="TIME", help="A moment, such as 2026-11-17T14:00 or 3d."),
    ] = None,
    output: Output = Format.text,
) -> None:
    """List the model versions that a service has served.

    It shows the last 200 periods; use --at for an earlier one.
    To follow a version back to its code and data, run: grampus model show NAME@VERSION"""
    from grampus.clock import SystemClock

    now = datetime.fromtimestamp(SystemClock().now() / 1000).astimezone()
    moment = None if at is None else parse_time("--at", at, now)
    with connect() as client:
        periods = client.models.served_by(name, at=moment)
        if not periods and moment is None:
            client.service(name).info()  # Raises NotFound for a misspelled name.
    if output is Format.json:
        print_json(periods)
    elif not periods:
        when = " at that time" if moment else ""
        note(f"no model that you may see is recorded for {escape(name)}{when}")
    else:
        rows = [
            (
                f"{each.model}@{each.version}" + " (rollout)" * each.canary,
                each.alias,
                each.promoted_by,
                local_time(each.began),
                "now" if each.ended is None else local_time(each.ended),
            )
            for each in periods
        ]
        print_table(("MODEL", "ALIAS", "PROMOTED BY", "FROM", "UNTIL"), rows)
