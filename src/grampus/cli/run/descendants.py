"""`grampus run models`: lists the model versions that come from a run."""

from __future__ import annotations

from typing import Annotated

import typer

from grampus.cli.options import Connect, Format, Output, find_run
from grampus.cli.output import note, print_json, print_table
from grampus.errors import NotFound


def run_models(
    connect: Connect,
    run: Annotated[
        str, typer.Argument(metavar="RUN", help="A run, or the whole ID of a deleted one.")
    ],
    output: Output = Format.text,
) -> None:
    """List the models that come from a run, and who serves them."""
    with connect() as client:
        try:
            found = client.models.from_run(find_run(client, run).id)
        except NotFound:
            if not (found := client.models.from_run(run)):
                raise
    if output is Format.json:
        print_json(found)
    elif not found:
        note("no model that you may see comes from this run")
    else:
        rows = [
            (
                f"{each.model}@{each.version}",
                "trained it" if each.trained else "upstream",
                ", ".join(each.aliases),
                ", ".join(each.services),
            )
            for each in found
        ]
        print_table(("MODEL", "THIS RUN", "ALIASES", "SERVED BY"), rows)
