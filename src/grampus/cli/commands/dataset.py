"""`grampus dataset`: lists, downloads and uploads the folders that last from run to run."""

from __future__ import annotations

import re
import shlex
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.commands.dataset_undone import note_undone
from grampus.cli.hints import repair_command
from grampus.cli.options import Connect, Format, Output, Yes, confirm, find_own_run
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
from grampus.cli.transfer_progress import ProgressLine
from grampus.errors import NotFound, UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import (
        DatasetFile,
        DatasetGap,
        DatasetInfo,
        DatasetPartition,
        DatasetPut,
        DatasetTask,
        DatasetVersion,
    )
    from grampus.sdk.datasets.addresses import Address
    from grampus.sdk.datasets.registry import Datasets

app = CommandGroup("dataset")
Name = Annotated[
    str,
    typer.Argument(metavar="NAME", help="A dataset, or partitions such as sales/day=2027-01-*."),
]
Version = Annotated[
    str,
    typer.Argument(
        metavar="NAME[@VERSION]",
        help="A dataset, a version such as shop@41, or partitions: sales/day=2027-01-*.",
    ),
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
    """List datasets with their latest versions and missing dates."""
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
                count_text(each.gaps.missing, each.gaps.unit) if each.gaps else "",
            )
            for each in found
        ]
        print_table(
            ("NAME", "VERSION", "SIZE", "FILES", "WRITTEN", "BY", "WRITING NOW", "MISSING"), rows
        )
        for each in found:
            if each.gaps:
                _note_gap(each.name, each.gaps.newest[0])
            if each.gaps and len(each.gaps.newest) > 1:
                note(f"to see its earlier gaps: grampus dataset show {each.name}")


def _note_gap(name: str, gap: DatasetGap) -> None:
    dates = gap.first if gap.first == gap.last else f"{gap.first} to {gap.last}"
    command = gap.command or f"grampus dataset put '{name}/*' FOLDER"
    note(f"{name} is missing {dates}. To fill the gap: {command}")


@app.command()
def show(
    connect: Connect, version: Version, run: Trial = None, output: Output = Format.text
) -> None:
    """Show a dataset's versions or partitions, or the files of one.

    \b
    Examples:
      grampus dataset show shop              its versions, writers and readers
      grampus dataset show shop@41           the files of version 41
      grampus dataset show shop --run last   what your trial has made of it
      grampus dataset show 'sales/*'         its partitions
      grampus dataset show sales/day=5       the files of one partition
    """
    import msgspec

    from grampus.domain.datasets.versions import MAX_FILES

    address = _address(version)
    with connect() as client:
        if not address.version and not address.selector:
            dataset = client.datasets.show(version, run=run)
            print_json(dataset) if output is Format.json else _print_versions(dataset)
            return
        found = client.datasets.version(version, run=run)
        address, run = address.at(found.version), (found.trial or None) if run else None
        partitions = []
        if found.depth is not None and address.selector:
            partitions = _find_partitions(client.datasets, address, run)
            if [each.name for each in partitions] != [address.selector]:
                print_json(partitions) if output is Format.json else _print_partitions(partitions)
                return
        files = client.datasets.files(str(address), run=run)
    if output is Format.json:
        print_json({**msgspec.to_builtins(found), "entries": files})
    else:
        _print_partitions(partitions) if partitions else _print_version(found)
        _print_files(files)
    if len(files) == MAX_FILES < found.files:
        note(f"these are the first {MAX_FILES:,} files. To see others, name their partition")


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

    If you name partitions, or folders of any dataset, they arrive inside FOLDER, and the rest of it
    stays as it is.

    \b
    Examples:
      grampus dataset get shop ./data
      grampus dataset get shop@40 ./data --replace
      grampus dataset get 'sales/day=2027-01-*' ./sales
    """
    address = _address(version)
    folder = address.name if folder is None else folder
    with connect() as client, ProgressLine() as progress:
        found = client.datasets.get(version, folder, replace=replace, run=run, on_progress=progress)
    if output is Format.json:
        print_json(found)
    else:
        got = escape(str(address.at(found.version))) + _privacy(found)
        note(f"{escape(folder)} has {got}: {_contents(found)}")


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
    replace: Annotated[
        bool, typer.Option("--replace", help="Delete the partitions that the folder lacks.")
    ] = False,
    output: Output = Format.text,
) -> None:
    """Upload a folder as a new version, or go back to an old one.

    Only what has changed is uploaded. Going back adds a version too, so you can undo it. The dates
    that it undoes become outdated. To take back all datasets of a run, use `dataset undo`.

    If you name partitions, only those change. FOLDER is still the dataset's folder, which contains
    them. NAME/* uploads all that it has, and creates a partitioned dataset.

    \b
    Examples:
      grampus dataset put shop ./data
      grampus dataset put shop shop@40
      grampus dataset put 'sales/*' ./sales
      grampus dataset put sales/day=2027-01-05 ./sales
      grampus dataset put sales/day=2027-01-05 sales@40
    """
    earlier = _version_to_restore(_address(name), source)
    with connect() as client, ProgressLine() as progress:
        datasets = client.datasets
        added = (
            datasets.restore(earlier)
            if earlier
            else datasets.put(name, source, replace=replace, on_progress=progress)
        )
    if output is Format.json:
        print_json(added)
        return
    version = f"{added.name}@{added.version}"
    if not added.created:
        note(f"nothing has changed: {version} has this content already")
    else:
        note(f"added {version} from {escape(earlier or source)}{_changes(added)}")
    note_undone(added)
    if added.to_repair:
        note("some dates have read older data, and are outdated. To bring everything up to date:")
    for workflow in added.to_repair:
        note(f"  {repair_command(workflow)}")


def _version_to_restore(target: Address, source: str) -> str:
    """Returns "" if the source is a folder."""
    # For a whole dataset, `old@3/data` is the path of a folder.
    pattern = r"\w+@\d+(/.+)?|\w+/.+@\d+" if target.selector else r"\w+@\d+"
    if not re.fullmatch(pattern, source):
        return ""
    earlier = _address(source)
    if (
        target.version
        or earlier.name != target.name
        or earlier.selector not in ("", target.selector)
    ):
        raise UsageError(
            f"{source} isn't a version of {target}. To copy it, run `grampus dataset get {source}"
            f" FOLDER`, and put that folder. If it is a folder already, write ./{source}"
        )
    return str(target.at(earlier.version))


def _changes(added: DatasetPut) -> str:
    if (counts := added.partitions or added.files) is None:
        return ""
    new = count_text(counts.added, "partition" if added.partitions else "file")
    return f": {new} added, {counts.changed:,} changed, {counts.removed:,} removed"


@app.command()
def convert(
    connect: Connect,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the dataset.")],
    output: Output = Format.text,
) -> None:
    """Make partitions of a dataset's folders.

    This adds a version, and keeps the earlier ones. The data passes through a temporary folder on
    this machine. If the dataset changes meanwhile, nothing is converted. It first lists the readers
    that would fail afterwards.

    \b
    Examples:
      grampus dataset convert sales        folders such as year=2027/month=1
      grampus dataset convert 'logs/*/*'   two levels with any names
    """
    with connect() as client, ProgressLine() as progress:
        added = client.datasets.convert(name, on_progress=progress)
    if output is Format.json:
        print_json(added)
    elif added.partitions:
        count = count_text(added.partitions.added, "partition")
        note(f"added {added.name}@{added.version} with {count}")
    else:
        note(f"nothing has changed: {added.name} is partitioned already")


@app.command()
def undo(
    connect: Connect,
    run: Annotated[str, typer.Argument(metavar="RUN", help="The run's ID, or `last`.")],
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what this would undo, and change nothing.")
    ] = False,
    yes: Yes = False,
    output: Output = Format.text,
) -> None:
    """Undo what a run has written, in all of its datasets.

    They go back together, so a cursor still matches its rows. Of a partitioned dataset, only the
    run's partitions go back. It asks first if that would undo later writes too. Each dataset gets a
    new version, so you can return with `dataset put`.

    \b
    Examples:
      grampus dataset undo last --dry-run
      grampus dataset undo jw2npnt26xjg
    """
    with connect() as client:
        undone = client.datasets.undo(find_own_run(client, run).id, dry_run=True)
        if not dry_run:
            if not yes and (undone.undone_uploads or len(undone.undone_runs) > 1):
                note_undone(undone, "would undo")
                confirm("Undo the later writes too?", yes)
            undone = client.datasets.undo(undone.run)
    if output is Format.json:
        print_json(undone)
        return
    if not undone.datasets:
        note(f"nothing to undo: no dataset has writes of run {undone.run}")
    for each in undone.datasets:
        target = f"{each.name}@{each.to}" if each.to else "an empty folder"
        went = "would go" if dry_run else "went"
        note(f"what it wrote to {each.name} {went} back to {target}")
    note_undone(undone, "would undo" if dry_run else "undoes")


@app.command()
def delete(connect: Connect, name: Name, yes: Yes = False) -> None:
    """Delete a dataset with all its versions, or drop partitions.

    Dropping partitions adds a version without them, so you can go back. It outdates nothing.

    \b
    Examples:
      grampus dataset delete shop
      grampus dataset delete 'sales/day=2024-*'
    """
    with connect() as client:
        if _address(name).selector:
            _drop_partitions(client.datasets, name, yes)
            return
        found = client.datasets.show(name)
        versions = count_text(found.count, "version")
        confirm(f"Delete the dataset {name} ({versions}, {_contents(found.latest)})?", yes)
        client.datasets.delete(name)
    note(f"the dataset {name} is deleted")


def _drop_partitions(datasets: Datasets, name: str, yes: bool) -> None:
    from grampus.sdk.datasets.addresses import read_unversioned

    address = read_unversioned(name)
    found = [each for each in _find_partitions(datasets, address, None) if each.name]
    span = escape(" to ".join(dict.fromkeys(each.name for each in found[:1] + found[-1:])))
    size = short_size(sum(each.size for each in found))
    confirm(f"Drop {count_text(len(found), 'partition')} of {address.name} ({span}, {size})?", yes)
    added = datasets.delete(name)
    assert added is not None
    count = count_text(len(found), "partition")
    note(
        f"added {added.name}@{added.version} without {count}. To go back: grampus dataset put"
        f" {escape(shlex.quote(name))} {added.name}@{added.version - 1}"
    )


def _address(text: str) -> Address:
    from grampus.sdk.datasets.addresses import read_address

    return read_address(text)


def _find_partitions(
    datasets: Datasets, address: Address, run: str | None
) -> list[DatasetPartition]:
    from grampus.domain.datasets.partition_names import describe_no_match, takes_all

    found = datasets.partitions(str(address), run=run)
    if not found and not takes_all(address.selectors):
        raise NotFound(describe_no_match(address.whole, address.selector))
    return found


def _print_partitions(partitions: list[DatasetPartition]) -> None:
    rows = [
        (x.name or "(other files)", short_size(x.size), f"{x.files:,}", str(x.version), _age(x))
        for x in partitions
    ]
    print_table(("PARTITION", "SIZE", "FILES", "VERSION", "WRITTEN"), rows)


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
    for gap in dataset.gaps.newest if dataset.gaps else ():
        _note_gap(dataset.name, gap)
    if dataset.latest.depth is not None:
        run = f" --run {dataset.latest.trial}" if dataset.latest.trial else ""
        note(f"to list its partitions: grampus dataset show '{dataset.name}/*'{run}")


def _print_version(version: DatasetVersion) -> None:
    print_line(f"version   {version.name}@{_number(version)}")
    print_line(f"size      {_contents(version)}, {short_size(version.added)} new")
    print_line(f"written   {_age(version)} by {_written_by(version)}")
    for reader in version.readers:
        print_line(f"read by   {_task(reader)}")


def _print_files(files: list[DatasetFile]) -> None:
    if files:
        print()
    for file in files:  # Not a table, which would cut long paths.
        print_line(f"{short_size(file.size):>9} {file.path}{file.target and ' -> '}{file.target}")


def _number(version: DatasetVersion) -> str:
    return f"{version.version}{_privacy(version)}"


def _privacy(version: DatasetVersion) -> str:
    if version.is_draft:
        return " (draft)"
    return " (trial)" if version.trial else ""


def _age(version: DatasetVersion | DatasetPartition) -> str:
    from grampus.clock import SystemClock

    return ago(version.at, SystemClock().now())


def _contents(version: DatasetVersion) -> str:
    return f"{short_size(version.size)} in {count_text(version.files, 'file')}"


def _task(task: DatasetTask | DatasetVersion) -> str:
    return f"{task.workflow}{task.task and '/'}{task.task} ({task.run})"


def _written_by(version: DatasetVersion) -> str:
    back = f", back to {version.restored}" if version.restored else ""
    if version.run:
        return _task(version) + back
    return f"{version.author or 'a task that you may not see'}{back}"


def _read_by(version: DatasetVersion) -> str:
    names = list(dict.fromkeys(f"{r.workflow}{r.task and '/'}{r.task}" for r in version.readers))
    return ", ".join(names[:MAX_READERS]) + (" and others" if len(names) > MAX_READERS else "")
