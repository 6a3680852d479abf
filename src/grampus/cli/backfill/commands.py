"""`grampus backfill`: starts, shows and controls runs for planned ticks of the past."""

from __future__ import annotations

import sys
import warnings
from dataclasses import replace
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Any

import typer

from grampus.cli.backfill.repair_plan import print_dates, print_group, print_without_run
from grampus.cli.backfill.summary import (
    name_newer_version,
    name_outdated,
    name_pause,
    print_backfill,
    short_time,
)
from grampus.cli.command_group import CommandGroup
from grampus.cli.deadline import WaitTimeout, wait_limit
from grampus.cli.options import INTERRUPTED, Connect, Format, Output, Yes, confirm
from grampus.cli.output import ago, count_text, escape, note, print_data, print_json, print_table
from grampus.cli.run.params_file import ParamsFiles
from grampus.cli.run.rerun_plan import (
    NO_DEPENDENTS,
    Dependents,
    DryRun,
    name_dependents,
    print_dependents,
    print_notes,
    selected_tasks,
)
from grampus.cli.task_names import workflow_name

if TYPE_CHECKING:
    from grampus.errors import Problem
    from grampus.sdk.answers import Backfill, BackfillPreview

app = CommandGroup("backfill")
Id = Annotated[
    str,
    typer.Argument(
        metavar="ID", help="Backfill ID, a unique prefix of it, or `last` for the newest."
    ),
]
Wait = Annotated[bool, typer.Option("--wait", help="Wait until the backfill ends.")]


class Only(StrEnum):
    missing = "missing"
    failed = "failed"
    all = "all"
    outdated = "outdated"


class WithoutRun(StrEnum):
    stop = "stop"
    skip = "skip"
    run = "run"


@app.command()
def start(
    connect: Connect,
    workflow: Annotated[
        str,
        typer.Argument(
            metavar="WORKFLOW", callback=workflow_name, help="Name of a workflow with a schedule."
        ),
    ],
    first: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="DATE",
            help="First day, or a time such as 2026-11-21T03:00, in the time zone of the schedule."
            " Required, except with --only outdated.",
        ),
    ] = None,
    last: Annotated[
        str | None,
        typer.Option("--to", metavar="DATE", help="Last day, included (default: now)."),
    ] = None,
    max_parallel: Annotated[
        int, typer.Option(min=1, max=100, metavar="N", help="Maximum number of concurrent runs.")
    ] = 1,
    only: Annotated[
        Only,
        typer.Option(
            help="Which ticks get a run: those that have not succeeded, those whose runs failed,"
            " or all. `outdated` starts a repair of the failed, missing and outdated dates."
        ),
    ] = Only.missing,
    max_failed: Annotated[
        int, typer.Option(min=1, metavar="N", help="Pause after this many failed runs.")
    ] = 10,
    param: Annotated[
        list[str] | None,
        typer.Option(
            *("-p", "--param"),
            metavar="KEY=VALUE",
            help="Value of a param, the same for each run; may be repeated.",
        ),
    ] = None,
    params_file: ParamsFiles = None,
    version: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help="Version to run (default: the newest)."),
    ] = None,
    reverse: Annotated[bool, typer.Option("--reverse", help="Run the newest tick first.")] = False,
    tasks: Annotated[
        list[str] | None,
        typer.Option(
            "--task",
            metavar="TASK",
            help="Repair each date's run from this task on, and reuse the other results; may be"
            " repeated.",
        ),
    ] = None,
    from_failure: Annotated[
        bool,
        typer.Option(
            "--from-failure",
            help="Repair only what didn't succeed in each date's run, and reuse the other results.",
        ),
    ] = False,
    without_run: Annotated[
        WithoutRun,
        typer.Option(
            help="In a repair, if a date has no run: refuse, skip it, or run every task."
            " Followers without a run start only with `run`."
        ),
    ] = WithoutRun.stop,
    dependents: Dependents = False,
    accept: Annotated[
        bool,
        typer.Option(
            "--accept",
            help="Run nothing, and mark the dates as done elsewhere. With --only outdated, mark"
            " them as current.",
        ),
    ] = False,
    dry_run: DryRun = False,
    wait: Wait = False,
    timeout: WaitTimeout = None,
    yes: Yes = False,
    output: Output = Format.text,
) -> None:
    """Run a workflow for every scheduled tick in a past period.

    The oldest tick runs first, unless you pass --reverse. Ticks that have already succeeded are
    skipped, so you can safely repeat the command. Other runs of the workflow take priority, so a
    backfill never delays the nightly run.

    With --only outdated, the server runs each failed, missing or outdated date once its inputs are
    done, until none is left within --from, --to and --dependents. If a date fails, only what
    depends on it stops.

    Exit codes with --wait: 0 every tick succeeded, 1 one did not, the backfill is paused or the
    repair can't finish, 5 it was cancelled; 130 after Ctrl-C or --timeout (the backfill continues).

    \b
    Examples:
      grampus backfill start report --from 2026-01-01 --to 2026-01-31
      grampus backfill start report --from 2026-01-01 --max-parallel 4 --wait
      grampus backfill start report --from 2026-01-01 --reverse
      grampus backfill start report --from 2026-01-01 --task clean --dry-run
      grampus backfill start report --only outdated --dependents --wait
      grampus backfill start report --from 2026-01-01 --to 2026-01-31 --accept
    """
    from grampus.cli.run.arguments import definition, given_params, values_for, with_suggestion
    from grampus.errors import InvalidInput, NotFound, Refused, UsageError

    selected = selected_tasks(tasks)
    is_outdated = only is Only.outdated
    others = {"--task": selected, "--from-failure": from_failure, "--reverse": reverse}
    others |= {"--version": bool(version), "-p": bool(param or params_file)}
    if is_outdated:
        if given := [option for option, value in others.items() if value]:
            raise UsageError(
                f"{given[0]} can't be combined with --only outdated, which repeats each date with"
                " its own params and the newest version, from the wait that is outdated"
            )
    elif first is None:
        raise UsageError("pass the first date with --from, or use --only outdated")
    elif accept:
        others |= {f"--only {only}": only is not Only.missing, "--dependents": dependents}
        if given := [option for option, value in others.items() if value]:
            raise UsageError(
                f"{given[0]} can't be combined with --accept, which marks every missing date in"
                " the range as done, with all its tasks"
            )
    elif not (selected or from_failure) and without_run is not WithoutRun.stop:
        raise UsageError("--without-run needs --task, --from-failure or --only outdated")
    if accept:
        from grampus.cli.backfill.accepting import accept_dates, accept_missing

        with connect() as client:
            try:
                if is_outdated:
                    accept_dates(client, workflow, (first, last), dependents, dry_run, yes, output)
                else:
                    accept_missing(client, workflow, (first, last), dry_run, yes, output)
            except InvalidInput as error:
                raise InvalidInput([_with_option(each) for each in error.problems]) from error
        return
    limit = wait_limit(timeout, wait)
    texts = given_params(param, params_file)
    with connect() as client:
        params = values_for(definition(client, workflow, version), texts) if texts else {}
        what: dict[str, Any] = {"params": params, "only": only.value, "version": version}
        what.update(reverse=reverse, from_failure=from_failure)
        what.update(tasks=selected or (), without_run=without_run.value, dependents=dependents)
        try:
            plan = client.backfills.preview(workflow, first, last, **what)
        except NotFound as error:
            raise with_suggestion(client, workflow, error) from error
        except InvalidInput as error:
            raise InvalidInput([_with_option(each) for each in error.problems]) from error
        if is_outdated:
            print_dates(plan.dates, in_full=dry_run)
        else:
            _print_range(workflow, plan, reverse)
        print_notes(plan.notes)
        print_dependents(plan.dependents, dependents)
        print_without_run(plan.without_run)
        is_plain = not (is_outdated or selected or from_failure)
        if dependents and is_plain:
            note("afterward, a repair runs the dates that depend on these")
        elif dry_run and dependents and plan.runs and not (plan.dependents or is_outdated):
            note(NO_DEPENDENTS)
        if is_outdated and not plan.runs:
            scope = f"{workflow}{' or its dependents' * dependents}"
            note(f"no date of {scope} is failed, missing or outdated")
        if plan.question is not None:
            note(escape(plan.question))
        if dry_run and output is Format.json:
            print_json(plan)
        if plan.obstacle is not None:
            raise Refused(plan.obstacle)
        if dry_run:
            return
        if plan.runs == 0 and not (dependents and is_plain):
            advice = "; --only all runs every tick again" * bool(selected or not from_failure)
            note(f"nothing to do{'' if is_outdated else advice}")
            if output is Format.json:
                print_json(None)
            return
        if plan.question is not None:
            confirm("Repair them anyway?", yes)
        elif sys.stdin.isatty() and sys.stderr.isatty():
            confirm("Start?", yes)
        what["confirmed"] = plan.question is not None or (yes and dependents and is_plain)
        # The backfill has the version that was shown above, even if a newer one exists by now.
        what["version"] = None if is_outdated else plan.version
        with warnings.catch_warnings(action="ignore"):  # The plan has shown them.
            view = client.backfills.start(
                workflow, first, last, max_parallel=max_parallel, max_failed=max_failed, **what
            )
        name_pause(view)
        if output is Format.text:
            print_data(view.id)
        elif not wait:
            print_json(view)
        following = name_dependents(client, view.id) if view.dependents and not is_outdated else []
        if wait:
            from grampus.cli.backfill.progress import follow_backfill

            code = follow_backfill(client, view.id, output, limit)
            for each in following:  # Only the first one is printed as JSON.
                if code == 0 or (code == 1 and is_plain and client.backfills.show(view.id).final):
                    code = follow_backfill(client, each.id, output, limit, as_json=False) or code
            if code != INTERRUPTED:
                for each in (view, *following):
                    name_outdated(client.backfills.show(each.id))
            raise typer.Exit(code)
    note(f"  follow it:  grampus backfill show {view.id} --watch")
    note(f"  its runs:   grampus run list --backfill {view.id}")
    note(f"  cancel it:  grampus backfill cancel {view.id}")


def _print_range(workflow: str, plan: BackfillPreview, reverse: bool) -> None:
    ticks, runs = count_text(plan.ticks, "planned tick"), count_text(plan.runs, "run")
    order = ", the newest first" if reverse else ""
    time = f"from {short_time(plan.first)} to {short_time(plan.last)}"
    note(f"{workflow} has {ticks} {time}: {runs} to start{order}")
    for group in plan.groups:
        print_group(group)


def _with_option(problem: Problem) -> Problem:
    """Returns the problem with the name of the option in place of the field of the request."""
    field = {"first": "--from", "last": "--to"}.get(problem.field or "", problem.field)
    allowed = problem.allowed and problem.allowed.replace("`reverse`", "--reverse")
    return replace(problem, field=field, allowed=allowed)


@app.command("list")
def list_(
    connect: Connect,
    workflow: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", callback=workflow_name, help="Only backfills of this workflow."
        ),
    ] = None,
    limit: Annotated[int, typer.Option(min=1, metavar="N", help="Number of lines to print.")] = 20,
    output: Output = Format.text,
) -> None:
    """List backfills, newest first."""
    from grampus.clock import SystemClock

    with connect() as client:
        found = list(client.backfills.list(workflow, limit))
    if output is Format.json:
        print_json(found)
        return
    if not found:
        note("there are no backfills; to start one: grampus backfill start WORKFLOW --from DATE")
        return
    now = SystemClock().now()
    rows = [
        (
            each.id,
            f"{each.schedule or each.workflow} v{each.version}",
            each.state,
            f"{each.done}/{each.ticks}",
            str(each.failed or ""),
            f"{short_time(each.first)} to {short_time(each.last)}",
            ago(each.created, now),
            each.reason,
        )
        for each in found
    ]
    head = ("ID", "WORKFLOW", "STATE", "DONE", "FAILED", "TICKS", "CREATED", "REASON")
    print_table(head, rows)


@app.command()
def show(
    connect: Connect,
    id: Id,
    watch: Annotated[
        bool, typer.Option("--watch", help="Show the progress until the backfill ends or pauses.")
    ] = False,
    timeout: WaitTimeout = None,
    output: Output = Format.text,
) -> None:
    """Show the progress of a backfill, and why its next run waits.

    Failed runs are listed. With --watch, the exit codes are the same as for `backfill start
    --wait`."""
    limit = wait_limit(timeout, watch, "--watch")
    with connect() as client:
        view = client.backfills.show(id)
        if watch:
            from grampus.cli.backfill.progress import follow_and_name_outdated

            raise typer.Exit(follow_and_name_outdated(client, view.id, output, limit))
    if output is Format.json:
        print_json(view)
    else:
        print_backfill(view)
        name_outdated(view)


@app.command()
def pause(connect: Connect, id: Id, output: Output = Format.text) -> None:
    """Pause a backfill. Its active runs continue."""
    with connect() as client:
        view = client.backfills.pause(id)
    _print_state(view, output)
    note(f"  {count_text(view.active, 'run')} active; to resume: grampus backfill resume {view.id}")


@app.command()
def resume(connect: Connect, id: Id, output: Output = Format.text) -> None:
    """Resume a paused backfill and reset its failure count."""
    with connect() as client:
        _print_state(client.backfills.resume(id), output)


@app.command()
def cancel(connect: Connect, id: Id, output: Output = Format.text) -> None:
    """Cancel a backfill and its active runs."""
    with connect() as client:
        _print_state(client.backfills.cancel(id), output)


@app.command()
def retry(
    connect: Connect,
    id: Id,
    wait: Wait = False,
    timeout: WaitTimeout = None,
    output: Output = Format.text,
) -> None:
    """Retry the failed runs, then continue.

    Cancelled runs count as failed. Like `run retry`, this reruns only the tasks that did not
    succeed. The backfill keeps its version of the workflow: to use a corrected one, start a new
    backfill, which skips the ticks that have succeeded."""
    limit = wait_limit(timeout, wait)
    with connect() as client:
        view = client.backfills.retry(id)
        if not wait:
            _print_state(view, output)
        if view.only != "outdated":  # A repair always takes the newest version.
            name_newer_version(view, client.workflow(view.workflow).version)
        if wait:
            from grampus.cli.backfill.progress import follow_and_name_outdated

            raise typer.Exit(follow_and_name_outdated(client, view.id, output, limit))


def _print_state(view: Backfill, output: Format) -> None:
    if output is Format.json:
        print_json(view)
    else:
        print(f"{view.id} {view.state}")
