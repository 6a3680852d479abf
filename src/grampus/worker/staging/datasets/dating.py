"""Gives an attempt's inputs the times that `datasets.input_times` chooses."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from grampus.worker.datasets.deployed_files import set_time
from grampus.worker.datasets.input_times import plan_times
from grampus.worker.staging.checks.contents import Contents
from grampus.worker.staging.datasets.filling import Part


def date_inputs(
    workflow: str, bundle: Contents, work: str, parts: Sequence[Part], now: int
) -> None:
    """Dates the deployed files in `work`, and leaves those in datasets to their parts. It blocks,
    and raises OSError."""
    inside = tuple(f"/{part.folder}/" for part in parts)
    shown = {f"/{x.folder}/{name}" for x in parts for name in x.opened.deployed.shown}
    paths: dict[str, object] = {path: tuple(content) for path, content in bundle.files.items()}
    paths |= {path: sorted(names) for path, names in bundle.folders.items() if path}
    times = plan_times(
        workflow,
        {
            path: value
            for path, value in paths.items()
            if path in shown or not f"{path}/".startswith(inside)
        },
        bundle.time_of,
        {part.given.key: part.opened for part in parts if not part.writes},
        {part.given.key: part.opened for part in parts if part.writes},
        now * 1_000_000,
    )
    os.utime(work)  # No later attempt may take the folder for an unchanged one.
    for path in times.deployed.keys() - shown:
        set_time(Path(work + path), times.deployed[path])
    for part, start in zip(parts, inside, strict=True):
        name = part.given.key
        deployed = (
            (x.removeprefix(start), at) for x, at in times.deployed.items() if x.startswith(start)
        )
        stored = ((os.fsdecode(path), at) for path, at in times.read.get(name, {}).items())
        part.times, part.inputs = (*deployed, *stored), times.notes.get(name)
