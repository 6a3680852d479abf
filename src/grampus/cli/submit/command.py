"""Declares `grampus submit` and its flags. The job is a trial of a workflow with one shell task."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any

import typer

from grampus.cli.command_group import LeafCommand
from grampus.cli.errors import INTERRUPTED, run_guarded
from grampus.cli.options import Connect, Format, Output, find_own_run
from grampus.cli.output import escape, note, print_data, print_json
from grampus.errors import UsageError

#: Exit code for errors of Grampus, as in `docker run`. Lower ones belong to the job's command.
OWN_ERROR = 125


class SubmitCommand(LeafCommand):
    """Gives everything after the first word of the job's command to that command, and exits with
    `OWN_ERROR` after an error."""

    allow_interspersed_args = False

    def parse_args(self, ctx: Any, args: list[str]) -> Any:
        parse = super().parse_args
        return _guarded(lambda: parse(ctx, args))

    def invoke(self, ctx: Any) -> Any:
        invoke = super().invoke
        return _guarded(lambda: invoke(ctx))


def _guarded(call: Callable[[], object]) -> object:
    try:
        return call()
    except typer.Exit:
        raise
    except Exception as error:

        def fail(error: Exception = error) -> None:
            raise error

        code = run_guarded(fail)
        raise typer.Exit(code if code in (0, INTERRUPTED) else OWN_ERROR) from None


def _option(metavar: str, text: str, *names: str) -> Any:
    return typer.Option(*names, metavar=metavar, help=text, show_default=False)


Text = str | None
Texts = list[str] | None
Count = int | None


COMMAND_CLASS = SubmitCommand


def submit(
    connect: Connect,
    command: Annotated[
        Texts, typer.Argument(metavar="COMMAND", help="The program and its arguments.")
    ] = None,
    each: Annotated[
        Texts,
        _option("NAME=A,B", "Run once for each value, in place of {NAME}. Repeat it for a grid."),
    ] = None,
    max_parallel: Annotated[Count, _option("N", "Run at most N of a sweep at a time.")] = None,
    detach: Annotated[
        bool, typer.Option("-d", "--detach", help="Print the run's ID instead of following it.")
    ] = False,
    name: Annotated[
        Text, _option("NAME", "Name of the job's workflow (default: job_FOLDER).", "--name")
    ] = None,
    description: Annotated[Text, _option("TEXT", "What this job is for.")] = None,
    folder: Annotated[
        Path | None, _option("PATH", "The folder to send (default: the current one).")
    ] = None,
    no_folder: Annotated[bool, typer.Option("--no-folder", help="Send no files.")] = False,
    include: Annotated[Texts, _option("PATTERN", "Also send ignored or hidden files.")] = None,
    exclude: Annotated[Texts, _option("PATTERN", "Don't send these files.")] = None,
    requires: Annotated[
        Texts, _option("FILE", "Install a requirements file, or a package such as torch==2.5.")
    ] = None,
    python: Annotated[
        Text,
        _option("VERSION", "Such as 3.13 (default: a Python that fits the project)."),
    ] = None,
    image: Annotated[Text, _option("NAME", "Run in this container image.")] = None,
    mount: Annotated[
        Texts, _option("PATH[:ro]", "A path of the worker that is visible in the image.")
    ] = None,
    env: Annotated[
        Texts,
        _option("NAME[=VALUE]", "Set a variable; without a value, copy yours.", "-e", "--env"),
    ] = None,
    secret: Annotated[Texts, _option("VARIABLE=NAME", "Set a variable to a stored secret.")] = None,
    cwd: Annotated[Text, _option("PATH", "Working directory on the worker.")] = None,
    cpu: Annotated[Text, _option("N", "CPUs, such as 8 or 0.5.")] = None,
    memory: Annotated[Text, _option("SIZE", "Memory limit, such as 16G.")] = None,
    max_memory: Annotated[
        Text, _option("SIZE", "When memory runs out, retry with twice as much, up to this size.")
    ] = None,
    no_enforce: Annotated[
        bool, typer.Option("--no-enforce", help="Reserve --cpu and --memory, but set no limit.")
    ] = False,
    gpu: Annotated[Text, _option("N", "GPUs on each worker, or a share such as 0.25.")] = None,
    gpu_type: Annotated[Texts, _option("TYPE", "Such as H100. Repeat it to allow several.")] = None,
    gpu_memory: Annotated[Text, _option("SIZE", "The least memory of each GPU.")] = None,
    nodes: Annotated[Count, _option("N", "Start on N workers together.")] = None,
    engine: Annotated[Text, _option("NAME", "Start a spark, ray or dask cluster for it.")] = None,
    label: Annotated[Texts, _option("KEY=VALUE", "Use only workers with this label.")] = None,
    group: Annotated[Text, _option("NAME", "Use this group of workers.")] = None,
    slots: Annotated[Count, _option("N", "Slots that it occupies (default: 1).")] = None,
    pool: Annotated[Text, _option("NAME", "Take a place in this pool.")] = None,
    spark: Annotated[Text, _option("SERVICE", "Connect to this Spark service.")] = None,
    priority: Annotated[
        Count, _option("N", "Higher ones start first (default: 0, and -1 for a sweep).")
    ] = None,
    checkpoints: Annotated[
        bool,
        typer.Option("--checkpoints", help="Keep the folder {checkpoints} across all attempts."),
    ] = False,
    resume: Annotated[
        Text,
        _option(
            "RUN", "Continue from this job's checkpoints. Its command and options are the defaults."
        ),
    ] = None,
    preemptible: Annotated[
        Text, _option("NOTICE", "Give way to other jobs after this notice, such as 2m or 0.")
    ] = None,
    retry: Annotated[Count, _option("N", "Retry up to N times after a failure.")] = None,
    timeout: Annotated[Text, _option("DURATION", "Stop an attempt after this time.")] = None,
    stall: Annotated[
        Text, _option("DURATION", "Fail after this time without output or metrics.")
    ] = None,
    grace: Annotated[Text, _option("DURATION", "Time between SIGTERM and SIGKILL.")] = None,
    lease: Annotated[
        Text, _option("DURATION", "How long its worker may be unreachable, or `keep`.")
    ] = None,
    max_lost: Annotated[Count, _option("N", "Restarts after the loss of a worker.")] = None,
    reads: Annotated[
        Texts, _option("DATASET=PATH", "Put a copy of a dataset into this folder of the job.")
    ] = None,
    read_only: Annotated[
        Texts, _option("DATASET=PATH", "Like --reads, but jobs share one copy and can't change it.")
    ] = None,
    writes: Annotated[
        Texts, _option("DATASET=PATH", "Like --reads, but a success saves the folder as a version.")
    ] = None,
    shared: Annotated[
        Texts, _option("DATASET=PATH", "Like --writes, for a dataset of another project.")
    ] = None,
    files: Annotated[Texts, _option("PATTERN", "Keep only these output files.")] = None,
    max_kept: Annotated[
        Text, _option("SIZE", "Limit for new files and checkpoints that are kept (default: 10G).")
    ] = None,
    mlflow: Annotated[
        bool, typer.Option("--mlflow", help="Record what MLflow's client logs.")
    ] = False,
    output: Output = Format.text,
) -> None:
    """Run a command on the cluster with this folder's files.

    It prints the command's output. Ctrl-C leaves the job running. It sends the files that git
    tracks, and new ones that are neither ignored nor hidden. Credential files such as .env need
    --include. If the folder has a uv.lock, the job runs with its packages.

    The files that the job writes are kept. To download them: grampus run files last --to DIR

    Exit codes: that of the command; 1 if a part of a sweep failed; 124 after --timeout; 125 if the
    job could not run or was cancelled; 130 after Ctrl-C.

    \b
    Examples:
      grampus submit -- python train.py --lr 3e-4
      grampus submit --gpu 1 --requires requirements.txt -- python train.py
      grampus submit --each lr=1e-3,3e-4 -- python train.py --lr {lr}
      grampus submit --nodes 4 --gpu 8 -- torchrun train.py --out {checkpoints}
      grampus submit --reads shop=data -- python train.py data/shop.duckdb
      grampus submit --reads 'sales/day=2027-01-*=data' -- python train.py
      grampus submit --resume last
    """
    from grampus.cli.publishing import warn_of_groups
    from grampus.cli.submit import definition, job_project, resuming, sent_files
    from grampus.cli.submit.follow import follow_job, warn_if_impossible
    from grampus.sdk.notices import WarningNote, labeled

    resources = {
        "cpu": definition.number(cpu), "memory": memory, "max_memory": max_memory,
        "gpu": definition.number(gpu), "gpu_type": gpu_type, "gpu_memory": gpu_memory,
        "enforce": False if no_enforce else None,
    }  # fmt: skip
    options = {
        "resources": {key: value for key, value in resources.items() if value is not None} or None,
        "max_parallel": max_parallel, "requires": requires, "image": image, "mounts": mount,
        "cwd": cwd, "nodes": nodes, "labels": definition.labels(label or []) or None,
        "group": group, "slots": slots, "pool": pool, "spark": spark, "retry": retry,
        "checkpoints": checkpoints or None, "timeout": timeout, "stall": stall, "grace": grace,
        "preemptible": True if preemptible in ("0", "true") else preemptible, "lease": lease,
        "max_lost": max_lost, "files": files, "mlflow": mlflow or None, "engine": engine,
        "reads": definition.entries("reads", reads or [], "read_only", read_only or []),
        "writes": definition.entries("writes", writes or [], "shared", shared or []),
    }  # fmt: skip
    earlier = None
    if resume is not None:
        with connect() as client:
            earlier = resuming.job_to_resume(client, find_own_run(client, resume), name)
        name = earlier.run.workflow
        task = definition.job_task(
            command or [], each or [], env or [], secret or [], options, earlier.grid()
        )
        task, command = earlier.fill(task), command or earlier.words()
    elif command:
        task = definition.job_task(command, each or [], env or [], secret or [], options)
    else:
        raise UsageError("name the command to run, as in: grampus submit -- python train.py")
    if max_kept is not None or earlier is None:
        task = definition.with_kept_files(task, "10G" if max_kept is None else max_kept)
    root = sent_files.choose_folder(folder, no_folder, has_patterns=bool(include or exclude))
    sent = sent_files.select(root, include or [], exclude or [])
    task, remarks = job_project.with_packages(task, sent, command[0], python)
    with connect() as client:
        if name and earlier and name.startswith("job_"):
            if name != definition.job_name(client, root):
                sending = f"this sends {root}" if root else "this sends no folder"
                note(f"note: {name} is named after another folder, but {escape(sending)}")
        name = name or definition.job_name(client, root)
        loaded = definition.load_job(name, task, sent, description)
        sent.refuse_unsent(command, loaded.workflow)
        remarks += [str(x) if isinstance(x, WarningNote) else x.message for x in loaded.notes]
        for remark in (*sent.remarks(command), *remarks):
            note(labeled(escape(remark)))
        if (
            gpu is None
            and not earlier
            and any(word.partition("=")[0] == "--gpu" for word in command)
        ):
            note("note: the job gets no GPU. To ask for one, put --gpu before the command")
        if earlier is None:
            default = -1 if each else 0
            started = client.submit_trial(
                loaded, priority=default if priority is None else priority
            )
        else:
            loaded = definition.as_checked_job(earlier.with_options(loaded, task))
            started = earlier.resume(client, loaded, priority)
            note(f"resuming {earlier.run.id}: {escape(' '.join(command))}")
        note(f"run {started.id} of {name}: {sent.summary()}")
        warn_of_groups(client, loaded)
        if not detach:
            raise typer.Exit(
                follow_job(
                    client, started.id, loaded.workflow.tasks[0].nodes, task.get("map"), output
                )
            )
        warn_if_impossible(client, started.id)
    if output is Format.json:
        print_json(started)
    else:
        print_data(started.id)
    note(f"  follow it:  grampus run wait {started.id}")
    note(f"  read logs:  grampus run logs {started.id} {'job.0' if 'map' in task else 'job'} -f")
    note(f"  cancel it:  grampus run cancel {started.id}")
