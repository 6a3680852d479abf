"""`grampus notebook`: saves, lists and restores notebooks and files that every server has, and
runs notebooks."""

from __future__ import annotations

import sys
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.deadline import WaitTimeout, wait_limit
from grampus.cli.note.dependents import warn_of_dependents
from grampus.cli.note.schedule import read_note_params, schedule
from grampus.cli.note.transfers import open_source, write_target
from grampus.cli.options import (
    Connect,
    Format,
    Output,
    Yes,
    confirm,
)
from grampus.cli.output import ago, escape, note, print_data, print_json, print_result, print_table
from grampus.domain.note_path import read_note_path
from grampus.errors import ConditionFailed, NotFound, Refused, UsageError

if TYPE_CHECKING:
    from grampus.cli.note.files import NoteFiles
    from grampus.sdk.answers import NoteInfo, NoteVersion
    from grampus.sdk.client import Client

app = CommandGroup("notebook")
NotePath = Annotated[
    str, typer.Argument(metavar="PATH", help="Path in the cluster, such as reports/sales.ipynb.")
]


@app.command("list")
def list_(
    connect: Connect,
    folder: Annotated[
        str,
        typer.Argument(metavar="FOLDER", help="Only this folder (default: the root)."),
    ] = "",
    deleted: Annotated[
        bool, typer.Option("--deleted", help="List deleted files, which you can restore.")
    ] = False,
    output: Output = Format.text,
) -> None:
    """List notebooks, files and folders."""
    with connect() as client:
        found = client.notes.deleted() if deleted else list(client.notes.list(folder))
    if output is Format.json:
        print_json(found)
        return
    if not found:
        note("there is no note" if not folder else f"{folder} is empty")
        if not (folder or deleted):
            note("  save one: grampus notebook put FILE")
        return
    rows = [
        (
            f"{each.path}/" if each.kind == "folder" else each.path,
            "" if each.kind == "folder" else str(each.version),
            "" if each.kind == "folder" else _size(each.size),
            # `shared/` and the home are listed before anything was saved in them.
            _ago(each.deleted or each.saved) if each.saved.timestamp() else "",
            _by(each),
        )
        for each in found
    ]
    print_table(("PATH", "VERSION", "SIZE", "DELETED" if deleted else "SAVED", "BY"), rows)


@app.command()
def get(
    connect: Connect,
    path: NotePath,
    file: Annotated[
        Path | None,
        typer.Argument(metavar="FILE", help="Write it to this file (default: print it)."),
    ] = None,
    version: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help="An earlier version, even of a deleted file."),
    ] = None,
) -> None:
    """Print or download a notebook or file.

    `grampus notebook put` uploads it again, unless someone else has saved it in the meantime.

    \b
    Example:
      grampus notebook get reports/sales.ipynb sales.ipynb
    """
    with connect() as client:
        with client.notes.open(path, version) as found:
            if file is None or str(file) == "-":
                sys.stdout.flush()
                sys.stdout.buffer.writelines(found)
                sys.stdout.buffer.flush()
                return
            if file.is_dir():
                file = file / found.path.rpartition("/")[2]
            write_target(file, found)
        if found.tag:
            _files(connect, client).record(file, found.path, found.tag)
    note(
        f"{file}: version {found.version} of {escape(found.path)}, saved by {escape(found.author)}"
    )


@app.command()
def put(
    connect: Connect,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="File to save; `-` is stdin.")],
    path: Annotated[
        str | None,
        typer.Argument(metavar="PATH", help="Path in the cluster (default: the file's name)."),
    ] = None,
    replace: Annotated[
        bool,
        typer.Option("--replace", help="Overwrite it even if someone else has saved it."),
    ] = False,
    output: Output = Format.text,
) -> None:
    """Upload a notebook or file and print its version.

    If someone else has saved it since you downloaded it, nothing changes and the exit code is 4.
    Earlier versions are kept: see `grampus notebook history`.

    \b
    Examples:
      grampus notebook put sales.ipynb
      grampus notebook put sales.ipynb reports/sales.ipynb
    """
    is_stdin = str(file) == "-"
    if is_stdin and path is None:
        raise UsageError("stdin has no name: give a PATH after `-`")
    name = read_note_path(file.name if path is None else path)
    if path is not None and path.endswith("/"):
        name = read_note_path(f"{path}{file.name}")
    with open_source(file, name) as data, connect() as client:
        files = _files(connect, client)
        tag = "" if is_stdin else files.tag(file, name)
        try:
            saved = client.notes.put(name, data, tag=tag, replace=replace)
        except ConditionFailed as error:
            note(f"  see what changed:   grampus notebook history {quote(escape(name))}")
            note(f"  get the newest:     grampus notebook get {quote(escape(name))} FILE")
            note("  replace it anyway:  add --replace")
            raise Refused(str(error).partition(": send the")[0]) from error
        if not is_stdin:
            files.record(file, name, saved.tag)
    if output is Format.json:
        print_json(saved)
    else:
        print_data(str(saved.version))
        note(f"{escape(name)} is saved as version {saved.version}")


@app.command()
def history(connect: Connect, path: NotePath, output: Output = Format.text) -> None:
    """List the versions of a notebook or file, newest first.

    Grampus keeps the last 50 versions, plus one per day for 30 days. For files that cells,
    terminals and tasks write, it also keeps the last 3 from each author."""
    with connect() as client:
        found = client.notes.history(path)
    if output is Format.json:
        print_json(found)
        return
    rows = [(str(v.version), _ago(v.saved), _size(v.size), _by(v)) for v in found]
    print_table(("VERSION", "SAVED", "SIZE", "BY"), rows)
    note(f"  print one:    grampus notebook get {quote(escape(path))} --version N")
    note(f"  restore one:  grampus notebook restore {quote(escape(path))} N")


@app.command()
def restore(
    connect: Connect,
    path: NotePath,
    version: Annotated[int, typer.Argument(min=1, metavar="VERSION", help="Its number.")],
    output: Output = Format.text,
) -> None:
    """Make an earlier version the newest one.

    No version is lost. This also restores deleted files: see `grampus notebook list --deleted`."""
    with connect() as client:
        saved = client.notes.restore(path, version)
    if output is Format.json:
        print_json(saved)
    else:
        print_data(str(saved.version))
        note(f"{escape(saved.path)} has the content of version {version} again")


@app.command()
def run(
    connect: Connect,
    path: NotePath,
    param: Annotated[
        list[str] | None,
        typer.Option(
            *("-p", "--param"),
            metavar="KEY=VALUE",
            help="Value for a variable of the cell tagged `parameters`, in the type of its default;"
            " may be repeated.",
        ),
    ] = None,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until the run ends, and print its result.")
    ] = False,
    timeout: WaitTimeout = None,
    version: Annotated[
        int | None, typer.Option(min=1, metavar="N", help="Version to run (default: the newest).")
    ] = None,
    group: Annotated[
        str | None, typer.Option(metavar="GROUP", help="Worker group to run it on.")
    ] = None,
    name: Annotated[
        str | None,
        typer.Option(
            "--name",
            metavar="NAME",
            help="Name of the run's workflow, which decides who can see it (default: note_NAME).",
        ),
    ] = None,
    output: Output = Format.text,
) -> None:
    """Run the cells of a notebook on a worker.

    The result is the value of the last cell. The executed notebook is kept with the run, and files
    that the cells write to the notebook's folder are saved. Exit codes with --wait: 0 the run
    succeeded, 1 failed, 5 was cancelled; 130 after Ctrl-C or --timeout (the run continues).

    \b
    Examples:
      grampus notebook run reports/sales.ipynb --wait
      grampus notebook run reports/sales.ipynb -p day=2026-11-21 -p rows=100
    """
    from grampus.sdk.loading.note_workflow import TASK

    limit = wait_limit(timeout, wait)
    read_note_params(b"", param)  # A wrong option is reported even if no server runs.
    with connect() as client:
        content = b""
        if param and client.notes.info(path).kind == "notebook":
            with suppress(NotFound):  # The run says that the version is missing.
                content = client.notes.get(path, version).content
        params = read_note_params(content, param)
        for unused in client.notes.check_params(path, params, version):
            note(f"note: {escape(unused)}")
        started = client.notes.run(path, params, version=version, group=group, name=name)
        if wait:
            from grampus.cli.run.wait import follow_run, print_summary

            if output is Format.text:
                note(f"run {started.id}")
            view = follow_run(client, started.id, limit, whole=True)
            succeeded = view.state == "SUCCEEDED"
            if output is Format.json:
                print_json(view)
            elif succeeded and (result := client.result(view.id, TASK)) is not None:
                print_result(result) if isinstance(result, str) else print_json(result)
            code = print_summary(client, view)
            # There is none if the worker lacks packages, or the run was cancelled before.
            if client.result_info(view.id, TASK).encoding != "none":
                note(f"  executed notebook:  grampus run result {view.id} {TASK} --notebook FILE")
            raise typer.Exit(code)
    if output is Format.json:
        print_json(started)
    else:
        print_data(started.id)
    note(f"  follow it:  grampus run wait {started.id}")
    note(f"  result:     grampus run result {started.id} {TASK}")


app.command()(schedule)


@app.command()
def move(
    connect: Connect,
    path: NotePath,
    to: Annotated[str, typer.Argument(metavar="TO", help="New path; nothing may exist there.")],
) -> None:
    """Rename a notebook, file or folder, with its history."""
    with connect() as client:
        client.notes.move(path, to)
        warn_of_dependents(client, read_note_path(path))
    note(f"{escape(path)} is {escape(to)} now")


@app.command()
def delete(connect: Connect, path: NotePath, yes: Yes = False) -> None:
    """Delete a notebook, a file or a whole folder. You can restore it for 30 days."""
    with connect() as client:
        found = client.notes.info(path)
        if found.kind == "folder":
            confirm(f"Delete the folder {escape(found.path)} and everything in it?", yes)
        client.notes.delete(path, all=True)
        warn_of_dependents(client, found.path)
    note(f"{escape(found.path)} is deleted")
    if found.kind != "folder":
        note(
            f"  bring it back: grampus notebook restore {quote(escape(found.path))} {found.version}"
        )


def _files(connect: Connect, client: Client) -> NoteFiles:
    from grampus.cli.note.files import NoteFiles

    state = connect.config().state
    return NoteFiles(state, client.notes.cluster())


def _by(save: NoteInfo | NoteVersion) -> str:
    return f"{save.author} (program)" if save.by_program else save.author


def _size(size: int) -> str:
    if size >= 10 << 20:
        return f"{size / (1 << 20):.0f} MiB"
    return f"{size} B" if size < 1024 else f"{size / 1024:,.0f} KiB"


def _ago(time: datetime) -> str:
    from grampus.clock import SystemClock

    return ago(time, SystemClock().now())
