"""`grampus run cancel | set | retry | pause | resume | declare-lost`: the commands that change a
run."""

from __future__ import annotations

import json
from contextlib import suppress
from enum import StrEnum
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any

import typer
from msgspec import UNSET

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
)
from grampus.cli.output import note, print_json
from grampus.cli.run import filters as selecting
from grampus.cli.run.rerun_plan import (
    Dependents,
    DryRun,
    name_dependents,
    name_outdating,
    print_dependents,
    print_notes,
    print_plan,
    print_plan_warnings,
    selected_tasks,
    summarize_plan,
)
from grampus.cli.run.selections import OptionalRun, change_selected, check_choice
from grampus.cli.run.summary import print_pause_advice, print_retry_advice, print_warnings
from grampus.cli.task_names import task_name
from grampus.domain.run import FINAL_TASK
from grampus.errors import GrampusError, UsageError

if TYPE_CHECKING:
    from grampus import Client
    from grampus.sdk.answers import Retried, Run, Started

#: `run retry` prints the names of at most this many tasks.
MAX_TASKS_NAMED = 8
TaskArgument = Annotated[
    str, typer.Argument(metavar="TASK", callback=task_name, help="Name of the task.")
]


def cancel(
    connect: Connect,
    run: OptionalRun = None,
    task: Annotated[
        str | None,
        typer.Argument(
            metavar="TASK", callback=task_name, help="Cancel only this task of the run."
        ),
    ] = None,
    now: Annotated[bool, typer.Option("--now", help="Also stop cleanup tasks.")] = False,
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
    """Cancel a run, one of its tasks, or all runs that match filters.

    No more tasks start, except cleanup tasks. Running tasks get SIGTERM and, after their grace
    period, SIGKILL. When only one task is cancelled, the others continue as if it had failed.

    It takes the same filters as `run list`, and then asks you to confirm.

    \b
    Examples:
      grampus run cancel last
      grampus run cancel --workflow hello --since 10m
    """
    filters = selecting.RunFilters(
        workflow, state, since, until, param, backfill, parent, tag, owner
    )
    check_choice("cancel", run, filters)
    if run is None:
        wanted = filters.read()
        with connect() as client:
            change = partial(client.cancel_runs, now=now, **selecting.look_up(client, wanted))
            change_selected(change, "Cancel {}?", "cancelled", yes, output)
        return
    if task is not None and now:
        raise UsageError("--now is for whole runs: leave it out to cancel one task")
    with connect() as client:
        view = client.cancel(find_own_run(client, run).id, task, now=now)
        cancelled = None if task is None else client.task(view.id, task)
    if output is Format.json:
        print_json(view if cancelled is None else cancelled)
    elif cancelled is not None:
        print(f"{cancelled.name} {cancelled.state}")
        if cancelled.state not in FINAL_TASK:
            note(f"  it is being ended: grampus run explain {view.id} {cancelled.name}")
    else:
        print(f"{view.id} {view.state}")
        _describe_end(view)


def _describe_end(view: Run) -> None:
    """Prints what a cancelled run still waits for."""
    if view.final:
        return
    if view.cleaning:
        named = ", ".join(view.cleaning[:MAX_TASKS_NAMED])
        more = len(view.cleaning) - MAX_TASKS_NAMED
        note(f"still cleans up: {named}{f' and {more} more' if more > 0 else ''}")
        note(f"  end that, too:    grampus run cancel {view.id} --now")
    note(f"  wait for it: grampus run wait {view.id}")


class SettableState(StrEnum):
    succeeded = "succeeded"
    skipped = "skipped"
    failed = "failed"


def set_task(
    connect: Connect,
    run: RunArgument,
    task: TaskArgument,
    state: Annotated[SettableState, typer.Argument(help="The state to set.")],
    value: Annotated[
        str | None,
        typer.Option(
            metavar="JSON",
            help="Its result, with `succeeded` (default: its current result, else null).",
        ),
    ] = None,
    output: Output = Format.text,
) -> None:
    """Mark a task as succeeded, failed or skipped.

    This works for a task that has not started, and for any task of a finished run. `run retry` then
    runs its downstream tasks. The state survives retries until `run retry --from` names the task.

    \b
    Examples:
      grampus run set last load succeeded --value 12
      grampus run retry last
    """
    result: Any = UNSET
    if value is not None:
        if state is not SettableState.succeeded:
            raise UsageError(f"--value is for `succeeded`: a task that {state} has no result")
        from grampus.domain.scalars.strict_json import RepeatedKey, unique_keys

        try:
            result = json.loads(value, object_pairs_hook=unique_keys)
        except RepeatedKey as error:
            raise UsageError(f"--value: {error}") from None
        except (ValueError, RecursionError) as error:
            raise UsageError(
                f"--value is not JSON ({error}): write a string as '\"text\"'"
            ) from None
    with connect() as client:
        view = find_own_run(client, run)
        changed = client.set_task(view.id, task, state, result)
        view = client.run(view.id)
    if output is Format.json:
        print_json(changed)
        return
    print(f"{changed.name} {changed.state}")
    if view.final:
        note(f"  run the downstream tasks: grampus run retry {view.id}")


def retry(
    connect: Connect,
    run: RunArgument,
    tasks: Annotated[
        list[str] | None,
        typer.Option(
            "--from",
            metavar="TASK",
            help="Also run this task and everything downstream; may be repeated. It can be an"
            " element or call such as fit.3, or a task of a sub-workflow such as etl/load.",
        ),
    ] = None,
    latest: Annotated[
        bool, typer.Option("--latest", help="Continue in a new run, with the newest version.")
    ] = False,
    keep_results: Annotated[
        bool,
        typer.Option(
            "--keep-results", help="With --latest: reuse results even if their code has changed."
        ),
    ] = False,
    dependents: Dependents = False,
    dry_run: DryRun = False,
    key: Annotated[
        str | None,
        typer.Option(metavar="KEY", help="With --latest: the same key starts only one run."),
    ] = None,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until the run ends.")] = False,
    timeout: WaitTimeout = None,
    output: Output = Format.text,
) -> None:
    """Rerun the tasks that did not succeed in a finished run.

    Tasks that succeeded keep their results. The run keeps its version of the workflow, so add
    --latest after you have deployed a fix. If you have also changed a task that succeeded, choose
    between --from and --keep-results. The retry is refused if a later run has succeeded for the
    same date. For the same `overlap_by` group, you get a warning instead.

    Exit codes with --wait: 0 the run succeeded, 1 failed, 5 was cancelled; 130 after Ctrl-C or
    --timeout (the run continues).

    \b
    Examples:
      grampus run retry last
      grampus run retry last --latest --from clean --dry-run
    """
    limit, task = wait_limit(timeout, wait), selected_tasks(tasks)
    if key is not None and not latest:
        raise UsageError("--key needs --latest, because only that starts a new run")
    if keep_results and not latest:
        raise UsageError("--keep-results needs --latest, because only that uses other code")
    with connect() as client:
        view = find_own_run(client, run)
        if latest and view.trial:
            from grampus.cli.run.jobs import refuse_job

            refuse_job(client, view)
        if dry_run:
            plan = client.plan_rerun(
                view,
                task or (),
                in_place=not latest,
                dependents=dependents,
                keep_results=keep_results,
            )
            print_plan(plan, output, dependents)
            return
        started = (
            _rerun(client, view, task, key, dependents, keep_results)
            if latest
            else _retry(client, view, task, dependents)
        )
        if dependents:
            name_dependents(client, started.id)
        if wait:
            from grampus.cli.run.wait import wait_and_exit

            wait_and_exit(client, started.id, limit, output, tell_id=True)
        if output is Format.json:
            print_json(started)
        else:
            print(started.id, flush=True)
        print_pause_advice(client, started.id)
        note(f"  follow it:  grampus run wait {started.id}")


def _retry(client: Client, view: Run, task: str | None, dependents: bool) -> Retried:
    plan = None
    if task or view.datasets or view.has_drafts:  # Otherwise the plan has nothing to add.
        with suppress(GrampusError):  # The retry itself says what is wrong.
            plan = client.plan_rerun(view, task or (), in_place=True)
    retried = client.retry(view.id, task, dependents=dependents)
    named = ", ".join(retried.tasks[:MAX_TASKS_NAMED])
    more = len(retried.tasks) - MAX_TASKS_NAMED
    note(f"rerunning: {named or 'nothing is left to run'}{f' and {more} more' if more > 0 else ''}")
    if plan is not None:
        print_notes(plan.notes)
        if task and not dependents:
            name_outdating(plan)
    if view.warnings:  # The retry may have withdrawn or replaced them.
        print_warnings(find_own_run(client, view.id))
    else:
        print_plan_warnings(retried.warnings)
    if retried.tasks:
        _name_newer_version(client, view, task)
    if view.parent is not None:
        print_retry_advice(client, view)
    return retried


def _rerun(
    client: Client,
    view: Run,
    task: str | None,
    key: str | None,
    dependents: bool,
    keep_results: bool,
) -> Started:
    plan = client.plan_rerun(view, task or (), keep_results=keep_results)
    started = client.rerun(
        view, task or (), key=key, dependents=dependents, keep_results=keep_results
    )
    if not started.created:
        note(f"run {started.id} was already started by the same request")
        return started
    summarize_plan(plan)
    if dependents:
        print_dependents(plan.dependents, are_included=True)
    else:
        name_outdating(plan)
    if view.trial:
        note(f"note: {view.id} was a trial, but this runs the published version")
    if view.parent is not None and view.parent_task:
        note(f"note: its parent {view.parent} won't get the new result")
    return started


def _name_newer_version(client: Client, view: Run, task: str | None) -> None:
    """Prints a message if the workflow has a newer version, because a run keeps its own."""
    newest = view.version if view.trial else client.workflow(view.workflow).version
    if newest > view.version:
        note(
            f"it keeps version {view.version} of {view.workflow}; to continue with version"
            f" {newest} once it has ended:"
        )
        note(f"  grampus run retry {view.id} --latest{f' --from {task}' if task else ''}")


def pause(connect: Connect, run: RunArgument, output: Output = Format.text) -> None:
    """Pause a run. Tasks that are already running continue."""
    with connect() as client:
        view = client.pause(find_own_run(client, run).id)
    if output is Format.json:
        print_json(view)
    else:
        print(f"{view.id} {view.state}")
        note(f"  resume it: grampus run resume {view.id}")


def resume(connect: Connect, run: RunArgument, output: Output = Format.text) -> None:
    """Resume a paused run."""
    with connect() as client:
        view = client.resume(find_own_run(client, run).id)
    if output is Format.json:
        print_json(view)
    else:
        print(f"{view.id} {view.state}")


def declare_lost(
    connect: Connect,
    run: RunArgument,
    task: TaskArgument,
    yes: Yes = False,
    output: Output = Format.text,
) -> None:
    """Declare a task's attempt lost, so that it starts again.

    Use this when the attempt's worker is not coming back. If the attempt is still alive, the task
    runs twice."""
    with connect() as client:
        view = find_own_run(client, run)
        confirm(f"Is {task} of run {view.id} definitely no longer running on any machine?", yes)
        state = client.declare_lost(view.id, task)
    if output is Format.json:
        print_json({"task": task, "state": state})
    else:
        print(f"{task} {state}")
