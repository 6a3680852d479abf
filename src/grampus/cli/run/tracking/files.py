"""`grampus run files`: lists and downloads the files that a task has kept."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path, PurePosixPath
from typing import IO, TYPE_CHECKING, Annotated, BinaryIO, NamedTuple

import typer

from grampus.cli.options import Connect, Format, Output, RunArgument, find_run
from grampus.cli.output import escape, note, print_json, print_table, short_size
from grampus.cli.task_names import task_name
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.errors import NotFound, Refused, UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers.tracking import TaskFiles
    from grampus.sdk.client import Client

#: From so many files on, a task's files come in one request, unless you want only some of them.
_MANY_FILES = 10


class _Source(NamedTuple):
    task: str
    #: Where its files go: "3/" for the element `fit.3` of a whole `map`, else "".
    folder: str
    files: TaskFiles


def files(
    connect: Connect,
    run: RunArgument,
    task: Annotated[
        str | None,
        typer.Argument(
            metavar="TASK", callback=task_name, help="A task or element, such as fit.3."
        ),
    ] = None,
    names: Annotated[
        list[str] | None,
        typer.Argument(metavar="NAME", help="Files, folders or patterns to download."),
    ] = None,
    to: Annotated[
        str | None,
        typer.Option(
            metavar="DIR",
            help="Download into this folder, or - for stdout. Without NAME, download all files.",
        ),
    ] = None,
    attempt: Annotated[
        int | None, typer.Option(min=1, metavar="N", help="Default: the last one that kept files.")
    ] = None,
    force: Annotated[bool, typer.Option("--force", help="Overwrite existing files.")] = False,
    output: Output = Format.text,
) -> None:
    """List or download the files that a task has kept.

    A task keeps the files that its option `files` names, also if it fails. After a success, the
    workflow's authors also get the other files that it left in its folder. For a sweep or a `map`,
    each element's files go into a folder with its number.

    \b
    Examples:
      grampus run files last train                  list them
      grampus run files last train report.html      download one into this folder
      grampus run files last train --to results     download all
    """
    with connect() as client:
        id = find_run(client, run).id
        task = task or _only_task(client, id)
        found = client.files(id, task, attempt=attempt)
        sources = [_Source(task, "", found)]
        if not found.items and client.task(id, task).elements is not None:
            if not names and to is None:
                raise UsageError(
                    f"each element of {task} keeps its own files: name one, as in `grampus run"
                    f" files {id} {task}.0`, or download them all with --to DIR"
                )
            sources = [
                _Source(each.name, f"{each.number}/", client.files(id, each.name, attempt=attempt))
                for each in client.elements(id, task)
            ]
        if not names and to is None:
            if output is Format.json:
                print_json(found)
            elif found.items:
                print_table(("NAME", "SIZE"), [(f.name, short_size(f.size)) for f in found.items])
            elif not found.left_out:
                note(f"{task} has kept no files. Those that `files` names are kept when it ends")
        else:
            targets = _download(client, id, sources, names or ["*"], to or ".", force)
            if output is Format.json and targets:
                print_json({name: str(path) for name, path in targets.items()})
    for warning in found.warnings:
        note(f"warning: {escape(warning)}")
    if output is Format.text and not names:
        for line in _left_out(sources):
            note(f"not kept: {escape(line)}")


def _left_out(sources: list[_Source]) -> list[str]:
    return [source.folder + line for source in sources for line in source.files.left_out]


def _download(
    client: Client, run: str, sources: list[_Source], wanted: list[str], to: str, force: bool
) -> dict[str, Path]:
    """Returns where each file was saved."""
    owners: dict[str, list[_Source]] = {}
    for source in sources:
        for each in source.files.items:
            owners.setdefault(each.name, []).append(source)
    writers = {
        source.folder + name: partial(
            client.download_file, run, source.task, name, attempt=source.files.attempt
        )
        for name in _choose(list(owners), wanted, _left_out(sources))
        for source in owners[name]
    }
    targets = {} if to == "-" else _targets(list(writers), Path(to), force)
    for source in sources:
        wanted_here = [each for each in source.files.items if source.folder + each.name in targets]
        if len(wanted_here) == len(source.files.items) >= _MANY_FILES:
            for name in _save_together(client, run, source, targets):
                del writers[name]
    for name, write in writers.items():
        if to == "-":
            write(sys.stdout.buffer)
        else:
            save_file(targets[name], write)
    return targets


def _save_together(client: Client, run: str, source: _Source, targets: dict[str, Path]) -> set[str]:
    """Returns the files that it has saved."""
    import shutil

    from grampus.sdk.operations.kept_folders import read_all_files

    saved: set[str] = set()

    def save(name: str, content: IO[bytes]) -> None:
        if target := targets.get(source.folder + name):
            save_file(target, partial(shutil.copyfileobj, content))
            saved.add(source.folder + name)

    with suppress(NotFound):  # The request for the file itself then says what is missing.
        read_all_files(client._transport, run, source.task, source.files.attempt, save)
    return saved


def _only_task(client: Client, run: str) -> str:
    names = [each.name for each in client.tasks(run)]
    if len(names) != 1:
        raise UsageError(f"name one of the tasks of run {run}: {', '.join(names[:30])}")
    return names[0]


def _choose(kept: list[str], wanted: list[str], left_out: list[str]) -> list[str]:
    """Returns the files that the names, folders or patterns select. Raises NotFound."""
    chosen: list[str] = []
    for text in wanted:
        folder = text.rstrip("/") + "/"
        found = [name for name in kept if fnmatchcase(name, text) or name.startswith(folder)]
        if text not in kept and not found:
            why = "".join(f"\nnot kept: {escape(line)}" for line in left_out)
            what = f"no file {text}{did_you_mean(text, kept)}" if kept else "no files"
            raise NotFound(f"the task has kept {what}{why}")
        chosen += [text] if text in kept else found
    return list(dict.fromkeys(chosen))


def _targets(names: list[str], folder: Path, force: bool) -> dict[str, Path]:
    """Returns where each file goes. Raises Refused before anything is written."""
    for name in names:
        if name.startswith("/") or ".." in PurePosixPath(name).parts:
            raise Refused(f"{escape(name)} would be saved outside of {folder}")
        if not force and (folder / name).exists():
            raise Refused(f"{folder / name} exists: use --force, or --to with another folder")
    return {name: folder / name for name in names}


def save_file(path: Path, write: Callable[[BinaryIO], object]) -> None:
    """The file appears when it is complete."""
    unfinished = path.with_name(f".grampus-{os.getpid()}.part")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        with open(unfinished, "wb") as file:
            write(file)
        unfinished.replace(path)
    except OSError as error:
        raise Refused(f"{path} can't be written: {error.strerror}") from None
    finally:
        with suppress(OSError):
            unfinished.unlink()
    note(f"saved {escape(str(path))} ({short_size(path.stat().st_size)})")
