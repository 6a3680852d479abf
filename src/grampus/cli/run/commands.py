"""`grampus run`: starts, lists, shows and deletes runs, and waits for them.

The other commands of the group are in `logs`, `result`, `elements`, `control` (cancel, set, retry,
pause, resume, declare-lost), `story` and `explain`."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Annotated, Any

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.deadline import WaitTimeout, wait_limit
from grampus.cli.label_options import Owners, Tags
from grampus.cli.options import (
    Connect,
    Format,
    Output,
    RunArgument,
    Yes,
    confirm,
    find_own_run,
    find_run,
)
from grampus.cli.origin import find_origin
from grampus.cli.output import ago, note, print_data, print_json, print_table
from grampus.cli.run import approvals, control, elements, explain, logs, result, story
from grampus.cli.run import filters as selecting
from grampus.cli.run.arguments import (
    definition,
    given_params,
    values_for,
    values_for_new,
    with_suggestion,
    workflow_file,
)
from grampus.cli.run.calls import SHOWN_CALLS, is_dynamic, print_calls
from grampus.cli.run.datasets import note_private_copies
from grampus.cli.run.debug.command import debug
from grampus.cli.run.descendants import run_models
from grampus.cli.run.params_file import ParamsFiles
from grampus.cli.run.parts import check_like, name_reused, plan_like, start_like
from grampus.cli.run.rendered_inputs import rendered_inputs
from grampus.cli.run.rerun_plan import (
    Dependents,
    DryRun,
    name_dependents,
    print_plan,
    selected_tasks,
)
from grampus.cli.run.selections import OptionalRun, change_selected, check_choice
from grampus.cli.run.summary import (
    brief_reason,
    find_waits,
    print_pause_advice,
    print_retry_advice,
    print_run,
    shown_params,
    tasks_done,
    time_taken,
    warn_of_future,
)
from grampus.cli.run.tracking import files, metrics
from grampus.cli.run.visits.commands import exec_, open_, ssh_setup
from grampus.cli.task_names import workflow_name
from grampus.errors import NotFound, UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import Run

app = CommandGroup("run")


@app.command()
def start(
    connect: Connect,
    what: Annotated[
        str | None,
        typer.Argument(
            metavar="NAME|FILE",
            callback=workflow_name,
            help="Name of a published workflow, or a Python or YAML file; FILE:NAME chooses one of"
            " several in it. Not needed with --like.",
        ),
    ] = None,
    param: Annotated[
        list[str] | None,
        typer.Option(
            *("-p", "--param"),
            metavar="KEY=VALUE",
            help="Value of a param; may be repeated. `grampus workflow show` lists the params.",
        ),
    ] = None,
    params_file: ParamsFiles = None,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until the run ends.")] = False,
    timeout: WaitTimeout = None,
    key: Annotated[
        str | None,
        typer.Option(
            metavar="KEY",
            help="Idempotency key: the same request with the same key starts only one run.",
        ),
    ] = None,
    priority: Annotated[
        int,
        typer.Option(
            min=-1000, max=1000, metavar="N", help="Runs with a higher priority start first."
        ),
    ] = 0,
    version: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help="Version to run (default: the newest)."),
    ] = None,
    tick: Annotated[
        str | None,
        typer.Option(
            metavar="TIME",
            help="Run for this tick instead of for now: 2026-11-21, or 2026-11-21T03:00 if that day"
            " has several, in the time zone of the schedule.",
        ),
    ] = None,
    trial: Annotated[
        bool, typer.Option("--trial", help="Run a file without publishing it.")
    ] = False,
    like: Annotated[
        str | None,
        typer.Option(
            metavar="RUN",
            help="Copy this run's params, except those that you give. With --from, also reuse its"
            " upstream results.",
        ),
    ] = None,
    tasks: Annotated[
        list[str] | None,
        typer.Option(
            "--from", metavar="TASK", help="Begin with this task, as in `run retry`. Needs --like."
        ),
    ] = None,
    dependents: Dependents = False,
    dry_run: DryRun = False,
    keep_results: Annotated[
        bool,
        typer.Option(
            "--keep-results",
            help="With --from: reuse earlier results even if they depend on a changed param.",
        ),
    ] = False,
    fresh: Annotated[
        bool,
        typer.Option("--fresh", help="Run tasks with `cache` too, and replace their results."),
    ] = False,
    output: Output = Format.text,
) -> None:
    """Start a run of a workflow and print its ID.

    A file is published first: it becomes the newest version, and its schedule applies from then on.
    If the published version was deployed, applied, or started from another folder, the file has to
    be the same. With --trial, any file runs without being published.

    --like RUN copies the params of that run. Params that had their default get the default for the
    new tick. Add --from TASK to start in the middle with the newest version, for example after you
    fix a task. (`run retry` keeps the run's version.)

    Exit codes with --wait: 0 the run succeeded, 1 failed, 5 was cancelled; 130 after Ctrl-C or
    --timeout (the run continues).

    \b
    Examples:
      grampus run start hello.py --wait
      grampus run start hello -p name=Ada -p times=2
      grampus run start report --tick 2026-11-21
      grampus run start --like last --tick 2026-11-21
      grampus run start train.py --trial --like last --from train
    """
    limit = wait_limit(timeout, wait)
    texts = given_params(param, params_file)
    first = selected_tasks(tasks)
    check_like(like, first, tick)
    if dependents and (first is None or trial):
        raise UsageError("--dependents needs --like RUN and --from TASK, and no --trial")
    if dry_run and first is None:
        raise UsageError("--dry-run needs --like RUN and --from TASK")
    if keep_results and first is None:
        raise UsageError("--keep-results needs --like RUN and --from TASK")
    if what is None and like is None:
        raise UsageError("specify what to run: the name of a workflow, or a file")
    if what == "":
        raise UsageError("the name of the workflow is empty: give a name or a file")
    loaded = None if what is None else workflow_file(what)
    if loaded is not None and version is not None:
        raise UsageError(
            "--version needs the name of a workflow: a file becomes the newest version"
        )
    if loaded is not None and loaded.workflow.service is not None:
        raise UsageError(
            f"{loaded.workflow.name} is a service: to start it, grampus service apply {what}"
        )
    if loaded is None and trial:
        given = f": {what} is the name of a published workflow" if what else ""
        raise UsageError(f"--trial needs a file{given}")
    with connect() as client:
        if dry_run and like is not None and first is not None:
            plan = plan_like(
                client, what, loaded, like, first, texts, version=version,
                keep_results=keep_results, trial=trial, dependents=dependents,
            )  # fmt: skip
            print_plan(plan, output, dependents)
            return
        name = what or ""
        params: dict[str, Any] = {}
        if like is not None:
            started = start_like(
                client, what, loaded, like, first, texts, key=key, version=version,
                priority=priority, tick=tick, keep_results=keep_results, trial=trial, fresh=fresh,
                dependents=dependents,
            )  # fmt: skip
        elif loaded is not None:
            from grampus.sdk.http.naming import idempotency_key

            # Check everything before the file is published: an invalid request changes nothing.
            params = values_for_new(loaded.workflow, texts, tick)
            if key is not None:
                idempotency_key(key)
            if not trial:
                from grampus.cli.publishing import TRIAL_HINT, publish

                *_, applied = publish(
                    client, [*loaded.started(), loaded], TRIAL_HINT, to_start=True
                )
                name, version = applied.name, applied.version
        elif texts:
            params = values_for(definition(client, name, version), texts)
        if like is not None:
            pass
        elif loaded is not None and trial:
            from grampus.cli.publishing import warn_of_params

            warn_of_params(client, loaded)
            started = client.submit_trial(
                loaded, params, key=key, priority=priority, tick=tick, fresh=fresh
            )
        else:
            try:
                started = client.submit(
                    name,
                    params,
                    key=key,
                    version=version,
                    priority=priority,
                    tick=tick,
                    fresh=fresh,
                )
            except NotFound as error:
                raise with_suggestion(client, name, error) from error
        if loaded is not None and trial:
            note(
                f"{loaded.workflow.name} runs as a trial: nothing is published, and no schedule"
                " changes"
            )
            note_private_copies([loaded, *loaded.started()], started.id)
        if trial or (loaded is None and name):  # Publishing a file has said it already.
            from grampus.cli.publishing import warn_of_groups

            warn_of_groups(client, loaded or name, version)
        if loaded is not None and first is not None:
            name_reused(client, started.id)
        if dependents:
            name_dependents(client, started.id)
        if not started.created:
            note(f"run {started.id} was already started by the same request")
        if tick is not None and not trial:
            warn_of_future(client.run(started.id))
        if wait:
            from grampus.cli.run.wait import wait_and_exit

            file = what if what and loaded is not None else ""
            wait_and_exit(client, started.id, limit, output, tell_id=True, file=file)
        if output is Format.json:
            print_json(started)
        else:
            print_data(started.id)
        print_pause_advice(client, started.id)
        note(f"  follow it:  grampus run wait {started.id}")
        note(f"  read logs:  grampus run logs {started.id} -f")
        note(f"  cancel it:  grampus run cancel {started.id}")


@app.command("list")
def list_(
    connect: Connect,
    workflow: selecting.OfWorkflow = None,
    state: selecting.States = None,
    since: selecting.Since = None,
    until: selecting.Before = None,
    param: selecting.WithParams = None,
    backfill: selecting.OfBackfill = None,
    parent: selecting.OfParent = None,
    tag: Tags = None,
    owner: Owners = None,
    limit: Annotated[int, typer.Option(min=1, metavar="N", help="Number of runs to print.")] = 20,
    output: Output = Format.text,
) -> None:
    """List runs, newest first.

    To see sub-runs, use --parent or --workflow.

    \b
    Examples:
      grampus run list --state FAILED --state CANCELLED --since 22:00
      grampus run list --workflow hello -p name=Ada
    """
    from grampus.clock import SystemClock

    filters = selecting.RunFilters(
        workflow, state, since, until, param, backfill, parent, tag, owner
    )
    wanted = filters.read()
    with connect() as client:
        found = list(client.runs(limit=limit, **selecting.look_up(client, wanted)))
    if output is Format.json:
        print_json(found)
        return
    if not found:
        note("no runs match" if filters.is_given else "there are no runs yet")
        return
    now = SystemClock().now()
    rows = [
        (
            each.id,
            f"{each.workflow} v{each.version}{_kind(each)}",
            str(each.state),
            tasks_done(each),
            time_taken(each, now),
            f"{each.tick_local:%Y-%m-%d %H:%M}" if each.tick_local else "",
            _logical_date(each),
            _params(each),
            _command(each),
            ago(each.created, now),
            brief_reason(each),
        )
        for each in found
    ]
    optional = ("TICK", "LOGICAL DATE", "PARAMS", "COMMAND")
    head = ("ID", "WORKFLOW", "STATE", "DONE", "TOOK", *optional, "CREATED", "REASON")
    unused = {n for n in map(head.index, optional) if not any(row[n] for row in rows)}
    table = [[cell for n, cell in enumerate(row) if n not in unused] for row in (head, *rows)]
    print_table(table[0], table[1:])


def _logical_date(run: Run) -> str:
    date = run.dag_run and run.dag_run.logical_date
    return f"{date:%Y-%m-%d %H:%M} UTC" if date else ""


def _params(run: Run, width: int = 40) -> str:
    """Returns the params as `day=2026-01-05 full=true`, cut to `width` characters."""
    import json

    text = " ".join(
        f"{name}={value if isinstance(value, str) and value else json.dumps(value)}"
        for name, value in shown_params(run).items()
    )
    line = " ".join(text.split())
    return line if len(line) <= width else f"{line[: width - 1]}…"


def _command(run: Run, width: int = 48) -> str:
    """Cuts a job's command in the middle, because its last arguments often tell jobs apart."""
    line = " ".join(run.job.command.split()) if run.job else ""
    start = width // 3
    return line if len(line) <= width else f"{line[:start]}…{line[start + 1 - width :]}"


def _kind(run: Run) -> str:
    """Returns the origin of a run for the list, or "" if a schedule or a user has started it."""
    if run.parent:
        return f" (for {run.parent})"
    if run.job:
        return f" (job by {run.job.by})" if run.job.by else " (job)"
    return " (trial)" if run.trial else f" ({run.backfill})" if run.backfill else ""


@app.command()
def show(connect: Connect, run: RunArgument, output: Output = Format.text) -> None:
    """Show a run and its tasks.

    With `-o json`, the tasks are in the field `task_runs`, and a dynamic run's calls in `calls`."""
    with connect() as client:
        view = find_run(client, run)
        tasks = client.tasks(view.id)
        origin = find_origin(client, view.workflow, view.version)
        if output is Format.json:
            import msgspec

            known = {} if origin is None else {"version_origin": origin}
            made = {"calls": client.calls(view.id)} if is_dynamic(tasks) else {}
            print_json({**msgspec.to_builtins(view), **known, **made, "task_runs": tasks})
            return
        if is_dynamic(tasks):
            print_run(view, tasks[:1], find_waits(client, view, tasks), origin)
            print_calls(client.calls(view.id, last=SHOWN_CALLS))
        else:
            print_run(view, tasks, find_waits(client, view, tasks), origin)
        print_pause_advice(client, view)
        print_retry_advice(client, view, tasks)
        if view.replaced_by is None:
            from grampus.cli.run.next_steps import print_next_steps

            print_next_steps(client, view, tasks)


@app.command()
def wait(
    connect: Connect, run: RunArgument, timeout: WaitTimeout = None, output: Output = Format.text
) -> None:
    """Wait until a run ends.

    Exit codes: 0 the run succeeded, 1 failed, 5 was cancelled; 130 after Ctrl-C or --timeout (the
    run continues)."""
    from grampus.cli.run.wait import wait_and_exit

    limit = wait_limit(timeout)
    with connect() as client:
        wait_and_exit(client, find_run(client, run).id, limit, output, tell_id=False)


@app.command()
def delete(
    connect: Connect,
    run: OptionalRun = None,
    workflow: selecting.OfWorkflow = None,
    state: selecting.States = None,
    since: selecting.Since = None,
    until: selecting.Before = None,
    param: selecting.WithParams = None,
    backfill: selecting.OfBackfill = None,
    parent: selecting.OfParent = None,
    tag: Tags = None,
    owner: Owners = None,
    yes: Yes = False,
    output: Output = Format.text,
) -> None:
    """Delete finished runs with their logs and results.

    Name one run, or select several with the filters of `run list`. Unfinished runs stay.

    \b
    Examples:
      grampus run delete last
      grampus run delete --workflow hello --until 7d
    """
    filters = selecting.RunFilters(
        workflow, state, since, until, param, backfill, parent, tag, owner
    )
    check_choice("delete", run, filters)
    wanted = filters.read()
    with connect() as client:
        if run is None:
            change = partial(client.delete_runs, **selecting.look_up(client, wanted))
            change_selected(
                change, "Delete {} with their logs and results?", "deleted", yes, output
            )
            return
        view = find_own_run(client, run)
        confirm(f"Delete run {view.id} of {view.workflow} with its logs and results?", yes)
        client.delete(view.id)
    if output is Format.json:
        from grampus.sdk.answers import RunsChanged

        print_json(RunsChanged(count=1, workflows=(view.workflow,)))
    else:
        note(f"{view.id} is deleted")


app.command("cancel")(control.cancel)
app.command("set")(control.set_task)
app.command("retry")(control.retry)
app.command("pause")(control.pause)
app.command("resume")(control.resume)
app.command("declare-lost")(control.declare_lost)
app.command("approvals")(approvals.questions)
app.command("approve")(approvals.approve)
app.command("decline")(approvals.decline)
app.command("elements")(elements.elements)
app.command("history")(story.story)
app.command("explain")(explain.explain)
app.command("logs")(logs.logs)
app.command("result")(result.result)
app.command("rendered-inputs")(rendered_inputs)
app.command("metrics")(metrics.metrics)
app.command("files")(files.files)
app.command("models")(run_models)
app.command("debug")(debug)
app.command("exec")(exec_)
app.command("open")(open_)
app.command("ssh-setup")(ssh_setup)
