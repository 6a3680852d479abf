"""`grampus model score`: applies a model to files on the workers."""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Any

import typer

from grampus.cli.deadline import WaitTimeout, wait_limit
from grampus.cli.model.own_run import start_own_run
from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import count_text, escape, note, print_data, print_json
from grampus.errors import GrampusError, UsageError

if TYPE_CHECKING:
    from grampus.cli.run.score_progress import ScoreProgress
    from grampus.domain.workflow import Resources
    from grampus.sdk.answers import ModelVersion, Run, Worker
    from grampus.sdk.client import Client

#: Maximum number of workers whose machines are compared with this one.
MAX_WORKERS_ASKED = 1_000


class OnError(StrEnum):
    fail = "fail"
    mark = "mark"


def score(
    connect: Connect,
    model: Annotated[
        str,
        typer.Argument(
            metavar="MODEL", help="NAME for the newest version, NAME@ALIAS or NAME@VERSION."
        ),
    ],
    target: Annotated[
        str,
        typer.Option("--out", metavar="FOLDER", help="Folder for the results."),
    ],
    source: Annotated[
        list[str] | None,
        typer.Option(
            "--in",
            metavar="PATTERN",
            help="A folder or pattern, such as 'parts/*.parquet' or 'photos/*.jpg'; may be"
            " repeated.",
        ),
    ] = None,
    files: Annotated[
        list[str] | None, typer.Argument(metavar="FILE", help="Input files, instead of --in.")
    ] = None,
    columns: Annotated[
        str | None,
        typer.Option(
            metavar="NAME,NAME…",
            help="Input columns, in training order (default: from the model's signature).",
        ),
    ] = None,
    keep: Annotated[
        str | None,
        typer.Option(
            metavar="NAME,NAME…",
            help="Columns that are copied into the results (default: all; '' for none).",
        ),
    ] = None,
    batch: Annotated[
        int | None,
        typer.Option(
            min=1,
            metavar="N",
            help="Rows per batch (default: 8192, or 32 for Hugging Face models and files).",
        ),
    ] = None,
    rename: Annotated[
        list[str] | None,
        typer.Option(metavar="OLD=NEW", help="Rename an output of the model; may be repeated."),
    ] = None,
    on_error: Annotated[
        OnError,
        typer.Option(
            help="What a bad row does: fail its file, or get marked in an `error` column."
        ),
    ] = OnError.fail,
    version_column: Annotated[
        str, typer.Option(metavar="NAME", help="Add a column with the model's version.")
    ] = "",
    param: Annotated[
        list[str] | None,
        typer.Option(
            *("-p", "--param"),
            metavar="KEY=VALUE",
            help="Value for a param in the signature of an MLflow model; may be repeated.",
        ),
    ] = None,
    parts: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=1000,
            metavar="N",
            help="Tasks that share the work (default: all that fit).",
        ),
    ] = None,
    group: Annotated[
        str | None, typer.Option(metavar="GROUP", help="Worker group to run it on.")
    ] = None,
    gpu: Annotated[
        str | None, typer.Option(metavar="N", help="GPUs for each task, such as 1 or 0.5.")
    ] = None,
    gpu_type: Annotated[
        list[str] | None,
        typer.Option(metavar="TYPE", help="Use only such GPUs, such as A100; may be repeated."),
    ] = None,
    gpu_memory: Annotated[
        str | None, typer.Option(metavar="SIZE", help="Least memory of each GPU, such as 24G.")
    ] = None,
    cpu: Annotated[
        str | None, typer.Option(metavar="N", help="CPUs for each task, such as 8 or 0.5.")
    ] = None,
    memory: Annotated[
        str | None, typer.Option(metavar="SIZE", help="Memory limit of each task, such as 16G.")
    ] = None,
    wait: Annotated[
        bool,
        typer.Option("--wait", help="Show progress and wait until all files are scored."),
    ] = False,
    timeout: WaitTimeout = None,
    output: Output = Format.text,
) -> None:
    """Score tables or other files with a model (batch inference).

    Each output file has the name and columns of its input, followed by the predictions. Other files
    become one row each in a CSV file. The workers share the work, so they must all see the files at
    the same path. To resume, run the same command again: it scores only what is missing or out of
    date.

    Exit codes with --wait: 0 all files were scored, 1 a file failed, 5 cancelled; 130 after Ctrl-C
    or --timeout (the run continues).

    \b
    Examples:
      grampus model score delay@prod --in 'parts/*.parquet' --out scored/ --wait
      grampus model score delay@prod --in flights.csv --out scored/ --keep id
      grampus model score resnet --in photos/ --out scored/ --on-error mark
    """
    from grampus.cli.run.arguments import parse_pairs
    from grampus.cli.run.score_progress import ScoreProgress
    from grampus.cli.submit.follow import warn_if_impossible
    from grampus.sdk.models.scoring import count_parts, score_workflow
    from grampus.tasks.scoring.files import is_visible

    limit, params = wait_limit(timeout, wait), parse_pairs(param or [])
    paths = [*(source or ()), *(files or ())]
    if not paths:
        raise UsageError("name the files: --in 'parts/*.parquet'")
    renamed = parse_pairs(rename or [], "--rename")
    resources = _read_resources(
        gpu=gpu, gpu_type=gpu_type, gpu_memory=gpu_memory, cpu=cpu, memory=memory
    )
    with connect() as client:
        version = client.models.resolve(model)
        workers = [*client.workers()]
        count, unseen = count_parts(workers, group, paths, target, version, resources)
        if unseen and all(map(is_visible, paths)) and _has_worker_here(client, workers, group):
            # A worker on this machine finds the same files. It may run under another account, so it
            # may find more in folders that cannot be listed here.
            raise UsageError(unseen)
        if unseen:
            note(f"note: {escape(unseen)}")
        count = parts or count
        workflow = score_workflow(
            model, paths, target, columns=_names(columns) or (), keep=_names(keep), batch=batch,
            parts=count, group=group, params=params, rename=renamed, resources=resources,
            on_error="mark" if on_error is OnError.mark else "fail",
            version_column=version_column,
        )  # fmt: skip
        started = start_own_run(client, workflow)
        if wait:
            progress = ScoreProgress(connect, started.id)
            raise typer.Exit(_follow(client, progress, started.id, version, target, output, limit))
        if any((gpu, cpu, memory)):
            warn_if_impossible(client, started.id)
    if output is Format.json:
        print_json(started)
    else:
        print_data(started.id)
    note(f"{version} is applied by {count} task{'' if count == 1 else 's'}")
    note(f"  follow it:  grampus run wait {started.id}")


def _read_resources(**flags: str | list[str] | None) -> Resources:
    """Converts flags that are named like the fields of `resources`. Raises UsageError."""
    from grampus.cli.submit.definition import number
    from grampus.domain.workflow import Resources
    from grampus.sdk.tracing.field_reader import RESOURCES

    fields = {}
    for name, value in flags.items():
        if value is not None:
            is_number = isinstance(value, str) and name in ("cpu", "gpu")
            try:
                fields[name] = RESOURCES[name](number(str(value)) if is_number else value)
            except ValueError as error:
                flag = name.replace("_", "-")
                raise UsageError(f"--{flag} takes {error}, not {value!r}") from None
    return Resources(**fields)


def _has_worker_here(client: Client, workers: list[Worker], group: str | None) -> bool:
    """Returns True if a live worker of the group is known to be on this machine."""
    import socket

    import msgspec

    from grampus.cluster.monitor import worker_key
    from grampus.config import default_name
    from grampus.domain.workflow import DEFAULT_GROUP

    group = group or DEFAULT_GROUP
    live = {each.name for each in workers if each.state == "LIVE" and each.group == group}
    if default_name() in live:
        return True
    try:
        keys = [*client.kv.range(worker_key(group, "").decode(), limit=MAX_WORKERS_ASKED)]
        found = [msgspec.json.decode(key.value) for key in keys]
        return any(each["host"] == socket.gethostname() and each["name"] in live for each in found)
    except (GrampusError, msgspec.DecodeError, KeyError, TypeError):
        return False  # Users may be allowed to run workflows, but not to read these keys.


def _follow(
    client: Client,
    progress: ScoreProgress,
    run: str,
    version: ModelVersion,
    target: str,
    output: Format,
    timeout: int | None,
) -> int:
    """Shows the progress of a run until it ends, then its result. Returns the exit code."""
    import msgspec

    from grampus.cli.run.wait import follow_run, print_summary
    from grampus.cli.transfer_progress import note_packages
    from grampus.domain.model import Manifest

    if output is Format.text:
        note(f"run {run}: {version}")
        note_packages(msgspec.convert(version.manifest, Manifest))
    with progress:
        view = follow_run(client, run, timeout, whole=True, status=progress.text)
    found = _total(client, view)
    if output is Format.json:
        print_json({"run": view.id, "state": view.state, "model": str(version), **found})
    code = print_summary(client, view)
    files, rows = found["files"], found["rows"]
    done = f"scored {count_text(files, 'file')} with {count_text(rows, 'row')}"
    before = f", {found['before']:,} were before" if found["before"] else ""
    if found.get("errors"):
        done += f" ({found['errors']:,} with an error)"
    note(f"{done}{before}: {escape(target)}")
    if code and progress.text():  # Without this text, the tasks have not even found their files.
        note("after you fix that, run the same command again: it scores only what is missing")
    return code


def _total(client: Client, run: Run) -> dict[str, int]:
    """Returns the sums of what the tasks of a run have scored. A failed task has no result, so its
    numbers come from its log."""
    found: list[Any] = [
        client.result(run.id, task.name) if task.output else _read_log(client, run, task.name)
        for task in client.tasks(run.id)
        if task.attempts
    ]
    errors = [each["errors"] for each in found if "errors" in each]
    return ({"errors": sum(errors)} if errors else {}) | {
        "files": sum(each["files"] for each in found),
        "rows": sum(each["rows"] for each in found),
        "before": max((each["before"] for each in found), default=0),
    }


def _read_log(client: Client, run: Run, task: str) -> dict[str, int]:
    """Returns the numbers of files and rows that a task has scored, from the lines that it has
    printed."""
    from grampus.tasks.scoring.progress import Done, Start, read_line

    text = "".join(piece.text for piece in client.logs(run, task, stream="stdout"))
    lines = [read_line(line) for line in text.splitlines()]
    rows = [line.rows for line in lines if isinstance(line, Done)]
    before = [line.before for line in lines if isinstance(line, Start)]
    return {"files": len(rows), "rows": sum(rows), "before": max(before, default=0)}


def _names(text: str | None) -> list[str] | None:
    """Splits a list of names that are separated by commas."""
    return None if text is None else [name.strip() for name in text.split(",") if name.strip()]
