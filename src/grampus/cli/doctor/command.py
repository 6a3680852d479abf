"""`grampus doctor`: checks whether a node runs well on this machine, and prints a line per check.

Rule: it changes nothing, and works with or without a running node. The checks are in
`machine_checks` and `node_checks`.
"""

from __future__ import annotations

import sys
from typing import Annotated

import typer

from grampus.cli.options import DataFolder, Format, Output


def doctor(
    data: DataFolder = None,
    listen: Annotated[
        str | None, typer.Option(metavar="HOST:PORT", help="Address that a node here would use.")
    ] = None,
    output: Output = Format.text,
) -> None:
    """Check whether this machine is ready to run Grampus.

    Each check reports ok, warn or fail, with advice. The exit code is 1 if a check fails. Nothing
    is changed, and no node has to run. It also checks the cluster in GRAMPUS_SERVER, or else your
    node here, and shows how each worker is connected."""
    from grampus.cli.doctor.machine_checks import check_machine
    from grampus.cli.output import escape, paint, print_json
    from grampus.config import load_config

    findings = check_machine(load_config({"data": data, "listen": listen}))
    if output is Format.json:
        print_json(findings)
    else:
        width = max(len(each.name) for each in findings)
        for each in findings:
            state = {"ok": "SUCCEEDED", "warn": "RETRYING", "fail": "FAILED"}[each.state]
            advice = f"  → {each.advice}" if each.advice else ""
            mark = paint(f"{each.state:<4}", state, sys.stdout)
            print(f"{mark}  {each.name:<{width}}  {escape(each.found)}{advice}")
    if any(each.state == "fail" for each in findings):
        raise typer.Exit(1)
