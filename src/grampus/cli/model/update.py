"""`grampus model update`: trains a model further with new data."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer

from grampus.cli.deadline import WaitTimeout, wait_limit
from grampus.cli.model.own_run import start_own_run
from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import escape, note, print_data, print_json


def update(
    connect: Connect,
    model: Annotated[
        str, typer.Argument(metavar="MODEL", help="NAME@ALIAS; the alias gets the new version.")
    ],
    file: Annotated[
        Path,
        typer.Argument(
            metavar="FILE",
            help="New data: an npz file with x and y, or a CSV, Parquet or Arrow table.",
        ),
    ],
    target: Annotated[
        str | None,
        typer.Option(metavar="COLUMN", help="The table's column with the answers. Default: y."),
    ] = None,
    tolerance: Annotated[
        float,
        typer.Option(min=0, metavar="N", help="How far the score may drop below the best one."),
    ] = 0.02,
    unchecked: Annotated[
        bool, typer.Option("--unchecked", help="Also a model without a hold-out.")
    ] = False,
    key: Annotated[
        str, typer.Option(metavar="TEXT", help="Learn the same data again, once per key.")
    ] = "",
    accept: Annotated[
        bool,
        typer.Option("--accept", help="Accept a lower score, and compare later updates with it."),
    ] = False,
    group: Annotated[
        str | None, typer.Option(metavar="GROUP", help="Worker group to run it on.")
    ] = None,
    timeout: WaitTimeout = None,
    output: Output = Format.text,
) -> None:
    """Train a model on new data and print its new version.

    A worker trains the new version incrementally and scores it on the model's holdout set. If it is
    worse than the best version since you last added or accepted one, the alias does not move and
    the exit code is 1. Otherwise, services that follow the alias roll it out. The same data is
    never learned twice.

    \b
    Example:
      grampus model update delay@prod new_rows.npz
    """
    import msgspec

    from grampus.cli.run.wait import follow_run, print_summary
    from grampus.cli.transfer_progress import ProgressLine, note_packages
    from grampus.domain.model import Manifest
    from grampus.sdk.models.update_target import find_target, require_holdout
    from grampus.sdk.models.update_task import TASK, update_workflow

    limit = wait_limit(timeout)
    with connect() as client:
        name, alias = find_target(
            model, lambda name: [each.alias for each in client.models.info(name).aliases]
        )
        model = f"{name}@{alias}"
        base = client.models.show(model)
        manifest = msgspec.convert(base.manifest, Manifest)
        if not unchecked:
            require_holdout(base, manifest)
        with ProgressLine() as progress:
            parts = client.models.store_file(file, progress)
        workflow = update_workflow(
            model, manifest, file.name, parts, group, tolerance=tolerance, unchecked=unchecked,
            key=key, accept=accept, **({"target": target} if target else {}),
        )  # fmt: skip
        run = start_own_run(client, workflow).id
        note(f"run {run}: {base} learns {escape(file.name)}")
        note_packages(manifest)
        view = follow_run(client, run, limit, whole=True)
        if view.state != "SUCCEEDED":
            raise typer.Exit(print_summary(client, view))
        done: dict[str, Any] = client.result(view.id, TASK)
    if output is Format.json:
        print_json({"run": view.id, **done})
    else:
        print_data(done["model"])
    scores = ""
    if done["after"] is not None and done["changed"]:
        scores = f": {done['metric']} {done['before']:.4g} → {done['after']:.4g}"
    if done["changed"]:
        note(f"{escape(model)} is {done['model']} now{scores}")
    else:
        note(f"{escape(model)} stays {done['model']}: {escape(done['reason'])}")
    is_worse = bool(done["metric"]) and not done["changed"]
    raise typer.Exit(int(is_worse))
