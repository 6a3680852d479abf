"""`grampus cluster diagnostics`: saves what every node knows about itself."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import note, print_json
from grampus.clock import SystemClock
from grampus.errors import UsageError


def diagnostics(
    connect: Connect,
    file: Annotated[
        Path | None,
        typer.Argument(
            metavar="FILE", help="File to create (default: grampus-diagnostics-TIME.tar.gz)."
        ),
    ] = None,
    nodes: Annotated[
        list[str] | None,
        typer.Option("--node", metavar="NAME", help="Ask only this node. Can be repeated."),
    ] = None,
    output: Output = Format.text,
) -> None:
    """Save every node's status, settings and recent log.

    It writes a support bundle in which secrets are masked, and names the nodes that didn't answer.
    Without a leader, you get the servers but not the workers. You need the admin role.

    \b
    Example:
      grampus cluster diagnostics outage.tar.gz
    """
    now = datetime.fromtimestamp(SystemClock().now() / 1000, UTC)
    file = file or Path(f"grampus-diagnostics-{now:%Y%m%dT%H%M%SZ}.tar.gz")
    if os.path.lexists(file):
        raise UsageError(f"{file} already exists: name a new file")
    with connect() as client:
        asked = client.save_diagnostics(file, nodes or ())
    if output is Format.json:
        print_json({"file": str(file), "nodes": asked})
        return
    print(file)
    missing = [node for node in asked if node.problem]
    note(f"{len(asked) - len(missing)} of {len(asked)} nodes answered")
    for node in missing:
        note(f"warning: {node.role} {node.name} is missing: {node.problem}")
    if missing:
        note("read the logs of missing nodes on their machines, with journalctl or kubectl logs")
