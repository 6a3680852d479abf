"""Formats a run and its tasks for the terminal."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from grampus.cli.hints import repair_command, with_hint
from grampus.cli.origin import print_origin
from grampus.cli.output import ago, escape, note, param_text, print_table, short_duration, to_ms
from grampus.cli.pauses import note_workflow_pause
from grampus.cli.run.datasets import print_datasets
from grampus.cli.run.processes import print_processes
from grampus.cli.run.usage import SLOW_MS, print_usage
from grampus.domain.scalars.size import describe_size
from grampus.domain.training.outcome import FIRST_RUN
from grampus.errors import GrampusError

#: States of tasks that have failed themselves, not because of another task.
FAILED = ("FAILED", "TIMED_OUT")

if TYPE_CHECKING:
    from grampus import Client
    from grampus.sdk.answers import Attempt, Origin, Run, RunWarning, TaskRun


def find_waits(client: Client, run: Run, tasks: list[TaskRun]) -> dict[str, str]:
    """Returns the tasks that wait for their environment, by name, each with a text. This can take
    minutes in which the run would otherwise seem to be blocked."""
    if not any(
        task.state in ("READY", "RUNNING", "RETRYING") and not task.reason for task in tasks
    ):
        return {}
    try:
        found = client.explain(run.id).tasks
    except GrampusError:
        return {}  # Without a leader, the rest of the output is still useful.
    return {
        each.task: reason.text
        for each in found
        for reason in each.reasons
        if reason.code == "environment"
    }


def print_retry_advice(client: Client, run: Run, tasks: Sequence[TaskRun] = ()) -> None:
    """Prints which run still needs a retry, if a sub-run was retried without its parent."""
    has_sub_runs = run.state == "FAILED" and any(task.kind == "workflow" for task in tasks)
    if run.parent is None and not has_sub_runs:
        return
    try:
        reasons = client.explain(run.id).reasons
    except GrampusError:
        return  # Without a leader, the rest of the output is still useful.
    for reason in reasons:
        if reason.code == "retry-left":
            note(escape(with_hint(reason)))


def print_pause_advice(client: Client, run: Run | str) -> None:
    """Prints how to start a run that waits for its paused workflow. `run` may be its ID."""
    with suppress(GrampusError):  # The command has done its work, even without this advice.
        view = client.run(run) if isinstance(run, str) else run
        if view.state == "QUEUED" and (workflow := client.workflow(view.workflow)).paused:
            lead = f"the run waits, because workflow {workflow.name} is paused"
            note_workflow_pause(lead, workflow.name, workflow.paused_until)


def print_run(
    run: Run, tasks: list[TaskRun], waits: Mapping[str, str], origin: Origin | None = None
) -> None:
    """Prints a run with its tasks. `waits`: see `find_waits`."""
    from grampus.clock import SystemClock
    from grampus.system.team_files import TEAMS, team_key

    now = SystemClock().now()
    trial = ", a trial: not published" if run.trial else ""
    if run.trial and run.datasets and not run.private_datasets:
        trial = ", a job: not published, but its datasets are the real ones"
    print(f"run       {run.id} of {run.workflow}, version {run.version}{trial}")
    print_origin(origin)
    print(f"state     {run.state}{f': {escape(run.reason)}' if run.reason else ''}")
    if run.parent is not None:
        which = f", task {run.parent_task}" if run.parent_task else ", which was deleted"
        print(f"parent    {run.parent}{which}")
    print(f"created   {run.created.astimezone():%Y-%m-%d %H:%M:%S %Z}, {ago(run.created, now)}")
    if local := run.tick_local:
        print(f"tick      {local:%Y-%m-%d %H:%M:%S} {local.isoformat(timespec='seconds')[19:]}")
    elif run.tick != run.created:
        print(f"tick      {run.tick.astimezone():%Y-%m-%d %H:%M:%S %Z}")
    _print_dag_run(run)
    if run.team:
        folder = f"worker/{TEAMS}/{team_key(run.team)}"
        print(f"team      {escape(run.team)}, with home and tmp in each worker's DATA/{folder}")
    if run.backfill:
        print(f"backfill  {run.backfill}")
    if run.started is not None:
        print(f"took      {time_taken(run, now)}")
    if run.deadline is not None:
        left = short_duration(max((to_ms(run.deadline) or 0) - now, 0))
        print(f"deadline  {run.deadline.astimezone():%Y-%m-%d %H:%M:%S %Z}, in {left}")
    if run.late:
        print(f"late      {escape(run.late)}")
    if run.outdated:
        print(f"outdated  its date {escape(run.outdated)}")
        print(f"          to repair it: {repair_command(run.workflow)}")
    for warning in describe_warnings(run.warnings):
        print(f"warning   {warning}")
    for name, value in shown_params(run).items():
        print(f"param     {escape(name)} = {escape(param_text(value))}")
    print()
    rows = []
    for task in tasks:
        begun, last = to_ms(task.started), task.attempts[-1] if task.attempts else None
        took = "" if begun is None else short_duration((to_ms(task.ended) or now) - begun)
        tries = f"{task.tries}/{task.max_attempts}"
        if task.elements is not None or task.sub_run is not None:
            tries = ""  # Each element, and each task of the other run, has its own tries.
        if task.members:
            last = None  # The rows of the members say where they run, and why they have ended.
        # A task that is skipped in a later round has attempts, too.
        where = last.worker if last and begun is not None else _some_of(task.workers)
        why = task.reason or (_attempt_note(last, now) if last else "") or waits.get(task.name, "")
        if not why and task.sub_run is not None:
            why = f"run {task.sub_run}"
        if task.optional and task.state in FAILED:
            why = f"optional: {why}" if why else "optional"
        why = "; ".join(filter(None, (why, task.restarted)))
        rows.append(
            (task.name, task.operator or task.kind, str(task.state), tries, took, where, why)
        )
        if begun is not None:
            rows += [_member_row(member, now) for member in task.members]
    print_table(("TASK", "KIND", "STATE", "ATTEMPTS", "TOOK", "WORKER", "REASON"), rows)
    print_datasets(run)
    print_usage(tasks)
    _print_transfers(tasks)
    _print_startups(tasks)
    print_processes(tasks, run.why_unshared)
    _print_images(tasks)


def _some_of(workers: Sequence[str]) -> str:
    more = f" +{len(workers) - 2}" if len(workers) > 2 else ""
    return ",".join(workers[:2]) + more


def _print_dag_run(run: Run) -> None:
    if (found := run.dag_run) is None:
        return
    start, end = found.data_interval_start, found.data_interval_end
    date = f"{found.logical_date:%Y-%m-%d %H:%M:%S} UTC" if found.logical_date else "none"
    print(f"logical   {date}")
    if start and end and start != end:
        print(f"interval  {start:%Y-%m-%d %H:%M:%S} to {end:%Y-%m-%d %H:%M:%S} UTC")
    print(f"run_id    {escape(found.run_id)}")


def shown_params(run: Run) -> dict[str, Any]:
    """For a DAG, that is its `conf`. Its other params only determine the run id and the dates."""
    return dict(run.params.get("conf") or {}) if run.dag_run else run.params


def describe_warnings(warnings: Iterable[RunWarning]) -> Iterator[str]:
    """Yields each different warning once, with the places where it happened, safe to print."""
    places: dict[str, list[str]] = {}
    for warning in warnings:
        places.setdefault(warning.text, []).append(_place_of(warning))
    for text, found in places.items():
        where = "; ".join(filter(None, found))
        yield escape(f"{where}: {text}" if where else text)


def _place_of(warning: RunWarning) -> str:
    where = warning.task
    if warning.attempt > 1:
        where += f", attempt {warning.attempt}"
    if where and warning.count > 1:
        where += f" and {warning.count - 1:,} more"
    return where


def print_warnings(run: Run) -> None:
    """Prints the warnings of a run to stderr."""
    for warning in describe_warnings(run.warnings):
        note(f"warning: {warning}")


def brief_reason(run: Run) -> str:
    """Returns what a list says about a run beside its state."""
    if run.reason:
        return run.reason
    if run.late and not run.final:
        return f"late: {run.late}"
    if len(run.warnings) == 1:
        return "1 warning"
    return f"{len(run.warnings)} warnings" if run.warnings else ""


def _print_transfers(tasks: Sequence[TaskRun]) -> None:
    rows = []
    for task in tasks:
        for attempt in task.members or task.attempts[-1:]:
            if (moved := attempt.transfers) is not None:
                fetched = _describe_transfer(moved.fetched, moved.fetch_time)
                uploaded = _describe_transfer(moved.uploaded, moved.upload_time)
                if fetched or uploaded:
                    rows.append((attempt.task, fetched, uploaded))
    if rows:
        print()
        print_table(("TASK", "FETCHED", "UPLOADED"), rows)


def _describe_transfer(size: int, ms: int) -> str:
    """Returns "" for one that was both small and quick."""
    if size < 1024 * 1024 and ms < 2_000:
        return ""
    if not size:
        return f"waited {short_duration(ms)} for another task's download"
    return f"{describe_size(size)} in {short_duration(ms)}"


def _print_startups(tasks: Sequence[TaskRun]) -> None:
    rows = [
        (attempt.task, short_duration(attempt.startup), attempt.cold_reason)
        for task in tasks
        for attempt in task.members or task.attempts[-1:]
        if attempt.startup and (attempt.cold_reason != FIRST_RUN or attempt.startup >= SLOW_MS)
    ]
    if rows:
        print()
        print_table(("TASK", "START-UP", "WHY IT STARTED COLD"), rows)


def _print_images(tasks: Sequence[TaskRun]) -> None:
    # Not a table, which would cut the digests to the width of the terminal.
    attempts = [each for task in tasks for each in task.members or task.attempts[-1:] if each.image]
    if attempts:
        print()
    for attempt in attempts:
        print(f"{attempt.task} ran in {escape(attempt.image)}")


def _member_row(member: Attempt, now: int) -> tuple[str, str, str, str, str, str, str]:
    took = short_duration((to_ms(member.ended) or now) - (to_ms(member.started) or now))
    why = _attempt_note(member, now)
    if member.blamed:
        why = f"caused the end: {why}" if why else "caused the end"
    return f"  {member.task}", "member", str(member.state), "", took, member.worker, why


def warn_of_future(run: Run) -> None:
    """Prints the consequence if the tick of a run is in the future, which is probably a mistake."""
    if run.tick > run.created:
        tick = run.tick_local or run.tick.astimezone()
        note(
            f"note: the tick {tick:%Y-%m-%d %H:%M} is still to come. Downstream workflows will use"
            " this run for that tick, and will not start again when it arrives"
        )


def tasks_done(run: Run) -> str:
    """Returns how many tasks have succeeded and how many there are, as `3/5`. The web console
    shows the same."""
    return f"{run.counts.get('SUCCEEDED', 0)}/{run.tasks}"


def time_taken(run: Run, now: int) -> str:
    """Returns how long the run has taken so far, or "" before its start. `now` is in wall ms."""
    begun = to_ms(run.started)
    return "" if begun is None else short_duration((to_ms(run.ended) or now) - begun)


def _attempt_note(last: Attempt, now: int) -> str:
    """Returns the error of a task's last attempt, or what happens next if it is unreachable."""
    since = to_ms(last.unreachable_since)
    if since is None:
        return last.error
    until = "until its worker is back, or: grampus run declare-lost"
    if last.lease is not None:
        until = f"starts elsewhere when its lease of {short_duration(last.lease)} ends"
    return f"UNREACHABLE for {short_duration(max(now - since, 0))}; {until}"
