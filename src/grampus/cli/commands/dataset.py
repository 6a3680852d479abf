"""`grampus dataset`: lists, downloads and uploads the folders that last from run to run."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.commands.dataset_undone import note_undone
from grampus.cli.model.progress import ProgressLine
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.output import (
    ago,
    count_text,
    escape,
    note,
    print_json,
    print_line,
    print_table,
    short_size,
)
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import (
        DatasetFile,
        DatasetInfo,
        DatasetTask,
        DatasetVersion,
    )

app = CommandGroup("dataset")
Name = Annotated[str, typer.Argument(metavar="NAME", help="Name of the dataset.")]
Version = Annotated[
    str, typer.Argument(metavar="NAME[@VERSION]", help="A dataset, or a version such as shop@41.")
]
Trial = Annotated[
    str | None,
    typer.Option(
        "--run",
        metavar="RUN",
        help="Use a trial's private copy, or an atomic run's draft. RUN@1 is the draft of its"
        " first round, if a retry has replaced it.",
        show_default=False,
    ),
]
#: How many readers of each version `dataset show NAME` names.
MAX_READERS = 2


@app.command("list")
def list_(connect: Connect, run: Trial = None, output: Output = Format.text) -> None:
    """List datasets with their latest versions."""
    with connect() as client:
        found = client.datasets.list(run=run)
    if output is Format.json:
        print_json(found)
    elif not found:
        note(
            'there are no datasets yet. Give a task writes={"shop": "data"}, or upload a folder:'
            " grampus dataset put shop ./data"
        )
    else:
        rows = [
            (
                each.name,
                _number(each.latest),
                short_size(each.latest.size),
                f"{each.latest.files:,}",
                _age(each.latest),
                _written_by(each.latest),
                _task(each.writer) if each.writer else "",
            )
            for each in found
        ]
        print_table(("NAME", "VERSION", "SIZE", "FILES", "WRITTEN", "BY", "WRITING NOW"), rows)


@app.command()
def show(
    connect: Connect, version: Version, run: Trial = None, output: Output = Format.text
) -> None:
    """Show a dataset's versions, or the files of one.

    \b
    Examples:
      grampus dataset show shop              its versions, writers and readers
      grampus dataset show shop@41           the files of version 41
      grampus dataset show shop --run last   what your trial has made of it
    """
    import msgspec

    with connect() as client:
        if "@" not in version:
            dataset = client.datasets.show(version, run=run)
            print_json(dataset) if output is Format.json else _print_versions(dataset)
            return
        found = client.datasets.version(version, run=run)
        files = client.datasets.files(str(found), run=(found.trial or None) if run else None)
    if output is Format.json:
        print_json({**msgspec.to_builtins(found), "entries": files})
    else:
        _print_files(found, files)


@app.command()
def get(
    connect: Connect,
    version: Version,
    folder: Annotated[
        str | None,
        typer.Argument(
            metavar="FOLDER", help="Where to save it (default: ./NAME).", show_default=False
        ),
    ] = None,
    replace: Annotated[
        bool,
        typer.Option("--replace", help="Overwrite the folder, and delete the other files in it."),
    ] = False,
    run: Trial = None,
    output: Output = Format.text,
) -> None:
    """Download a dataset into a folder.

    The folder changes only once the download is complete. If you interrupt it, the same command
    continues. With --replace, only what differs from your folder is downloaded.

    \b
    Examples:
      grampus dataset get shop ./data
      grampus dataset get shop@40 ./data --replace
    """
    folder = version.partition("@")[0] if folder is None else folder
    with connect() as client, ProgressLine() as progress:
        found = client.datasets.get(version, folder, replace=replace, run=run, on_progress=progress)
    if output is Format.json:
        print_json(found)
    else:
        note(f"{escape(folder)} has {found.name}@{_number(found)}: {_contents(found)}")


@app.command()
def put(
    connect: Connect,
    name: Name,
    source: Annotated[
        str,
        typer.Argument(
            metavar="FOLDER|NAME@VERSION", help="The folder to upload, or a version to go back to."
        ),
    ],
    output: Output = Format.text,
) -> None:
    """Upload a folder as a new version, or go back to an old one.

    Only what has changed is uploaded. Going back adds a version too, so you can undo it. The dates
    that it undoes become outdated. To take back all datasets of a run, use `dataset undo`.

    \b
    Examples:
      grampus dataset put shop ./data
      grampus dataset put shop shop@40
    """
    earlier = re.fullmatch(r"(\w+)@\d+", source)
    if earlier and earlier[1] != name:
        raise UsageError(
            f"{source} isn't a version of {name}. To copy it, run `grampus dataset get {source}"
            f" FOLDER`, and put that folder. If it is a folder already, write ./{source}"
        )
    with connect() as client, ProgressLine() as progress:
        datasets = client.datasets
        added = (
            datasets.restore(source)
            if earlier
            else datasets.put(name, source, on_progress=progress)
        )
    if output is Format.json:
        print_json(added)
        return
    version = f"{added.name}@{added.version}"
    if not added.created:
        note(f"nothing has changed: {version} has this content already")
    else:
        files, counts = added.files, ""
        if files is not None:
            counts = f": {count_text(files.added, 'file')} added, {files.changed:,} changed"
            counts += f", {files.removed:,} removed"
        note(f"added {version} from {escape(source)}{counts}")
    note_undone(added)


@app.command()
def undo(
    connect: Connect,
    run: Annotated[str, typer.Argument(metavar="RUN", help="The run's ID, or `last`.")],
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what this would undo, and change nothing.")
    ] = False,
    output: Output = Format.text,
) -> None:
    """Take all datasets that a run has written back to before it.

    They go back together, so a cursor still matches its rows. This also undoes later writes to
    them. Each gets a new version, so you can return with `dataset put`.

    \b
    Examples:
      grampus dataset undo last --dry-run
      grampus dataset undo jw2npnt26xjg
    """
    with connect() as client:
        undone = client.datasets.undo(run, dry_run=dry_run)
    if output is Format.json:
        print_json(undone)
        return
    if not undone.datasets:
        note(f"nothing to undo: no dataset has writes of run {undone.run}")
    for each in undone.datasets:
        target = f"{each.name}@{each.to}" if each.to else "an empty folder"
        note(f"{'would go' if dry_run else 'went'} back from {each.name}@{each.latest} to {target}")
    note_undone(undone, "would undo" if dry_run else "undoes")


@app.command()
def delete(connect: Connect, name: Name, yes: Yes = False) -> None:
    """Delete a dataset with all its versions."""
    with connect() as client:
        found = client.datasets.show(name)
        versions = count_text(found.count, "version")
        confirm(f"Delete the dataset {name} ({versions}, {_contents(found.latest)})?", yes)
        client.datasets.delete(name)
    note(f"the dataset {name} is deleted")


def _print_versions(dataset: DatasetInfo) -> None:
    rows = [
        (
            _number(each) + " (undone)" * each.is_undone,
            _age(each),
            short_size(each.size),
            short_size(each.added),
            f"{each.files:,}",
            _written_by(each),
            f"{each.tick:%Y-%m-%d %H:%M}" if each.tick else "",
            str(each.before or ""),
            _read_by(each),
        )
        for each in dataset.versions
    ]
    print_table(
        ("VERSION", "WRITTEN", "SIZE", "NEW", "FILES", "BY", "DATE", "BEFORE", "READ BY"), rows
    )
    if dataset.count > len(rows):
        note(f"and {count_text(dataset.count - len(rows), 'older version')}")
    if dataset.writer:
        note(f"{_task(dataset.writer)} is writing the next version")


def _print_files(version: DatasetVersion, files: list[DatasetFile]) -> None:
    print_line(f"version   {version.name}@{_number(version)}")
    print_line(f"size      {_contents(version)}, {short_size(version.added)} new")
    print_line(f"written   {_age(version)} by {_written_by(version)}")
    for reader in version.readers:
        print_line(f"read by   {_task(reader)}")
    if files:
        print()
    for file in files:  # Not a table, which would cut long paths.
        print_line(f"{short_size(file.size):>9} {file.path}{file.target and ' -> '}{file.target}")


def _number(version: DatasetVersion) -> str:
    if version.is_draft:
        return f"{version.version} (draft)"
    return f"{version.version}{' (trial)' if version.trial else ''}"


def _age(version: DatasetVersion) -> str:
    from grampus.clock import SystemClock

    return ago(version.at, SystemClock().now())


def _contents(version: DatasetVersion) -> str:
    return f"{short_size(version.size)} in {count_text(version.files, 'file')}"


def _task(task: DatasetTask | DatasetVersion) -> str:
    return f"{task.workflow}{task.task and '/'}{task.task} ({task.run})"


def _written_by(version: DatasetVersion) -> str:
    if version.run:
        return _task(version)
    back = f", back to {version.restored}" if version.restored else ""
    return f"{version.author or 'a task that you may not see'}{back}"


def _read_by(version: DatasetVersion) -> str:
    names = list(dict.fromkeys(f"{r.workflow}{r.task and '/'}{r.task}" for r in version.readers))
    return ", ".join(names[:MAX_READERS]) + (" and others" if len(names) > MAX_READERS else "")
