"""Publishes the workflows and services of files, and prints what that changes.

Rule: the message is also printed by `run start FILE`, because the schedule of the file applies from
then on. Otherwise a user who only tries a file would not notice that it also runs tonight.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from grampus.cli.output import escape, note
from grampus.cli.pauses import pause_text, until_text
from grampus.domain.service import revision_text
from grampus.errors import GrampusError, NotFound
from grampus.sdk.answers import ServiceInfo, WorkflowInfo

if TYPE_CHECKING:
    from grampus.sdk.answers import Applied
    from grampus.sdk.client import Client
    from grampus.sdk.loading.load import Loaded

#: Ends the message of `run start FILE`.
TRIAL_HINT = "; to run a file without publishing it: --trial"
#: Maximum number of notebooks of a workflow whose params are checked.
_MAX_NOTEBOOKS = 20


def publish(
    client: Client, loaded: Sequence[Loaded], hint: str = "", *, to_start: bool = False
) -> list[Applied]:
    """Publishes all workflows and services, or none. `hint` is appended to the message of the last
    one if it has a new version. With `to_start`, none may replace production."""
    before = [_before(client, each) for each in loaded]
    answers = client._apply_to_start(loaded) if to_start else client.apply_all(loaded)
    with suppress(GrampusError):  # They are published anyway.
        client._record_origins(loaded, answers)
    for each, was, applied in zip(loaded, before, answers, strict=True):
        if each.workflow.service is None:
            assert not isinstance(was, ServiceInfo)
            _print_workflow(client, each, was, applied, hint if each is loaded[-1] else "")
        else:
            assert not isinstance(was, WorkflowInfo)
            _print_service(client, each, was, applied)
        for remark in applied.note.splitlines():
            note(f"note: {escape(remark)}")
        warn_of_params(client, each)
    return answers


def print_versions(answers: Sequence[Applied]) -> None:
    """Prints names and versions for scripts. A terminal has already shown them on stderr."""
    if not (sys.stdout.isatty() and sys.stderr.isatty()):
        for answer in answers:
            print(f"{answer.name} {answer.version}", flush=True)


def _before(client: Client, loaded: Loaded) -> WorkflowInfo | ServiceInfo | None:
    name, is_service = loaded.workflow.name, loaded.workflow.service is not None
    try:
        return client.service(name).info() if is_service else client.workflow(name)
    except NotFound:
        return None


def _print_workflow(
    client: Client, loaded: Loaded, before: WorkflowInfo | None, applied: Applied, hint: str
) -> None:
    if applied.created:
        was = "" if before is None else f" (v{before.version} before)"
        by_itself = _schedule_change(client, loaded, before)
        note(f"{applied.name} v{applied.version} published{was}{by_itself}{hint}")
    else:
        note(f"{applied.name} is unchanged (v{applied.version})")


def warn_of_groups(client: Client, what: Loaded | str, version: int | None = None) -> None:
    """Prints a message for each group that tasks ask for and no worker has. `what`: a workflow
    that is not published, or the name of one that is."""
    from grampus.domain.definition.groups import describe_groups
    from grampus.domain.workflow import DEFAULT_GROUP

    with suppress(GrampusError):  # The run has started anyway.
        if isinstance(what, str):
            listed = client.workflow(what, version).definition.get("tasks", ())
            tasks = [(task["name"], task.get("group", DEFAULT_GROUP)) for task in listed]
        else:
            tasks = [(task.name, task.group) for task in what.workflow.tasks]
        if any(group != DEFAULT_GROUP for _, group in tasks):
            known = {worker.group for worker in client.workers() if worker.state == "LIVE"}
            for remark in describe_groups(tasks, known):
                note(f"note: {escape(remark)}")


def warn_of_params(client: Client, loaded: Loaded) -> None:
    """Prints a message for each param of a notebook task that no cell of the notebook uses. This is
    no error, because the workflow may have run that way before."""
    from grampus.domain.workflow import Notebook
    from grampus.sdk.loading.note_workflow import check_note_params

    tasks = [
        (task.name, task.action)
        for task in loaded.workflow.tasks
        if isinstance(task.action, Notebook) and task.action.params
    ]
    for name, action in tasks[:_MAX_NOTEBOOKS]:
        unused = list[str]()
        # If a note is missing, the task itself says so.
        with suppress(GrampusError, OSError):
            if action.path is not None:
                unused = client.notes.check_params(action.path, action.params, action.version)
            elif action.file is not None:
                content = (loaded.source.parent / action.file).read_bytes()
                unused = check_note_params(action.file, content, action.params)
        for text in unused:
            note(f"note: task {name}: {escape(text)}")


def _print_service(
    client: Client, loaded: Loaded, before: ServiceInfo | None, applied: Applied
) -> None:
    name = applied.name
    wanted = 1 if before is None else before.replicas
    scaled = ""
    if loaded.replicas is not None and loaded.replicas != wanted:
        scaled = f", {loaded.replicas} replicas" + ("" if before is None else f" ({wanted} before)")
    if applied.created:
        was = "" if before is None else f" (revision {before.live or before.version} before)"
        verb = "starts" if before is None else "is being updated"
        if before is not None and before.rejected and client.service(name).info().rejected:
            verb, was = "is applied, but rejected", ""
        note(f"service {name} {_revision(client, applied)} {verb}{was}{scaled}")
    elif before is not None and before.rejected and not client.service(name).info().rejected:
        rejected = revision_text(before.version, before.model)
        note(f"service {name} {rejected} was rejected, and is tried again{scaled}")
    elif before is not None and before.stopped:
        note(f"service {name} starts again (revision {applied.version}){scaled}")
    elif before is not None and before.live_model:
        live = revision_text(before.live, before.live_model)
        note(f"service {name} is unchanged: it serves {live}{scaled}")
    else:
        note(f"service {name} is unchanged (revision {applied.version}){scaled}")


def _revision(client: Client, applied: Applied) -> str:
    with suppress(GrampusError):  # The service is published anyway.
        info = client.service(applied.name).info()
        if info.version == applied.version:
            return revision_text(info.version, info.model)
    return f"revision {applied.version}"


def _with_pause(client: Client, workflow: str, schedule: str) -> str:
    with suppress(GrampusError):  # The workflow is published anyway.
        if (info := client.schedule(f"{workflow}/{schedule}")).paused:
            return f"{schedule} (paused{until_text(info.paused_until)})"
    return schedule


def _schedule_change(client: Client, loaded: Loaded, before: WorkflowInfo | None) -> str:
    """Returns how the new version changes the schedule, as the rest of a sentence, or ""."""
    from grampus.domain.scalars.duration import format_duration

    schedule, name = loaded.workflow.schedule, loaded.workflow.name
    if loaded.workflow.schedules:
        names = ", ".join(_with_pause(client, name, x) for x in sorted(loaded.workflow.schedules))
        return f"; scheduled by {names}, see: grampus schedule list"
    if schedule is None:
        had = before is not None and (
            before.definition.get("schedule") or before.definition.get("schedules")
        )
        return "; no longer scheduled" if had else ""
    if schedule.assets is not None:
        return f"; scheduled on assets, see: grampus schedule ticks {name}"
    if schedule.event is not None:
        return f"; events of {schedule.event} start it"
    if schedule.after:
        return f"; starts after {', '.join(schedule.after)}"
    when = f"every {format_duration(schedule.every)}" if schedule.every else f'at "{schedule.cron}"'
    text = f"{when} {schedule.tz}"
    try:
        now = client.schedule(name)
        if now.paused or now.workflow_paused:
            return f"; its schedule ({text}) is paused{pause_text(now)}"
        ticks = client.next_ticks(name, 1)
    except GrampusError:  # The workflow is published anyway.
        return f"; scheduled {text}"
    planned = (
        f"next run {escape(ticks[0].local)[:16].replace('T', ' ')}" if ticks else "no more runs"
    )
    return f"; scheduled {text}, {planned}"
