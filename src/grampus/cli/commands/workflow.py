"""`grampus workflow`: validates, publishes, shows, pauses and deletes workflows."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from enum import StrEnum
from itertools import groupby, islice
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.definitions import definition_of, load_all, source_text
from grampus.cli.label_options import Owners, Tags, split_commas
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.origin import commit_text, print_origin
from grampus.cli.output import note, print_json, print_line, print_table
from grampus.cli.pauses import Force, Until, note_workflow_pause, read_until, until_text
from grampus.cli.project import deploy as project
from grampus.cli.project import history
from grampus.cli.task_names import workflow_name
from grampus.errors import Forbidden, InvalidInput, UsageError
from grampus.system.project_root import is_project

if TYPE_CHECKING:
    from grampus.sdk.answers import WorkflowInfo, WorkflowVersion
    from grampus.sdk.client import Client
    from grampus.sdk.loading.loaded import Loaded

app = CommandGroup("workflow")

#: Maximum number of notes about the modules of one workflow.
_MAX_NOTES = 5

Files = Annotated[
    list[str],
    typer.Argument(metavar="FILE", help="Python or YAML files, or folders with such files."),
]
Name = Annotated[
    str, typer.Argument(metavar="NAME", callback=workflow_name, help="Name of a workflow.")
]


class ShowFormat(StrEnum):
    text = "text"
    yaml = "yaml"
    json = "json"


@app.command()
def apply(
    connect: Connect,
    files: Files,
    source: project.Source = None,
    dry_run: project.DryRun = False,
    prune: project.Prune = False,
    take_over: project.TakeOver = False,
    yes: project.Confirmed = False,
    output: Output = Format.text,
) -> None:
    """Publish the workflows of files as their newest version.

    All are published, or none: if one has an error or its code is missing, nothing changes. They
    may refer to each other in any order. A workflow that has not changed keeps its version.
    Services of the files are applied too: see `grampus service`.

    A folder with a grampus.yaml is a project: it is deployed, as by `grampus deploy`."""
    from grampus.cli.publishing import print_versions, publish
    from grampus.sdk.loading.dag_files import has_airflow_file

    paths = [Path(file) for file in files if file]
    if source is not None or any(is_project(path) or has_airflow_file(path) for path in paths):
        if len(files) > 1:
            raise UsageError("a project is deployed alone: name only its folder")
        project.deploy(connect, files[0], source, dry_run, prune, take_over, yes, output)
        return
    if prune or take_over or yes:
        raise UsageError(
            "--prune, --take-over and --yes need a project: create one with `grampus init`"
        )
    if dry_run:
        history.diff_files(connect, files, output)
        return
    loaded = load_all(files)
    with connect() as client:
        answers = publish(client, loaded)
    if output is Format.json:
        print_json(answers)
        return
    print_versions(answers)


@app.command()
def validate(files: Files, output: Output = Format.text) -> None:
    """Check the workflows of files, without a server.

    A folder with a grampus.yaml is read with its subfolders."""
    from grampus.domain.validation.datasets import mapped_writer_hints

    loaded = load_all(files, projects=True)
    _check_dated_reads(loaded)
    _note_outside_modules(loaded)
    for each in loaded:
        for hint in mapped_writer_hints(each.workflow):
            note(f"hint: {each.locate(hint)}")
    if output is Format.json:
        rows = [
            {"source": source_text(x), "name": x.workflow.name, "tasks": len(x.workflow.tasks)}
            for x in loaded
        ]
        print_json(rows)
        return
    for each in loaded:
        if each.workflow.service is not None:
            print_line(f"{source_text(each)}: service {each.workflow.name} is valid")
            continue
        count = len(each.workflow.tasks)
        tasks = "1 task" if count == 1 else f"{count} tasks"
        print_line(f"{source_text(each)}: {each.workflow.name}, {tasks}, is valid")


def _check_dated_reads(loaded: list[Loaded]) -> None:
    """Raises InvalidInput for the reads that publishing would refuse."""
    from grampus.domain.validation.dated_reads import check_together

    by_name = {each.workflow.name: each for each in loaded}
    found = check_together([each.workflow for each in loaded])
    if problems := [by_name[w.name].locate(x) for w, x in found]:
        raise InvalidInput(problems)


def _note_outside_modules(loaded: list[Loaded]) -> None:
    """Prints the modules that may be missing. Only the server knows whether `apply` refuses
    them."""
    from grampus.sdk.loading.missing_code import Modules, calls_of, files_of, judge, outside_modules

    for each in filter(calls_of, loaded):
        if each.bundle is not None or each.workflow.bundle is None:
            bundled = Modules(files_of(each.bundle))
            for module, tasks in islice(outside_modules(each, bundled), _MAX_NOTES):
                note(f"note: {each.locate(judge(module, tasks, bundled, None)[0])}")


@app.command("list")
def list_(
    connect: Connect, tag: Tags = None, owner: Owners = None, output: Output = Format.text
) -> None:
    """List workflows by name."""
    from grampus.cli.output import ago
    from grampus.clock import SystemClock

    with connect() as client:
        found = list(
            client.workflows(
                tags=split_commas(tag), owners=split_commas(owner), brief=output is Format.text
            )
        )
        paused = _paused_schedules(client) if found and output is Format.text else {}
    if output is Format.json:
        print_json(found)
        return
    if not found and (tag or owner):
        note("no workflow has these tags and owners")
        return
    if not found:
        note("there are no workflows yet; to publish one: grampus workflow apply FILE")
        return
    now = SystemClock().now()
    labels = [name for name in ("owners", "tags") if any(getattr(each, name) for each in found)]
    rows = []
    for each in found:
        active = str(each.active_runs)
        tasks = str(each.task_count or len(each.definition.get("tasks", ())))
        state = f"PAUSED{until_text(each.paused_until)}" if each.paused else "ACTIVE"
        if each.definition.get("held"):
            state = "HELD"
        if each.name in paused:
            state += f", {paused[each.name]}"
        if each.failing:
            state += ", failing"
        if each.outdated:
            state += f", {each.outdated:,} outdated"
        named = each.definition.get("schedules", {})
        schedule = schedule_text(each.definition.get("schedule")) or ", ".join(sorted(named))
        applied = ago(each.applied_at, now)
        named = [",".join(getattr(each, name)) for name in labels]
        rows.append((each.name, str(each.version), state, tasks, active, applied, *named, schedule))
    head = (
        "NAME",
        "VERSION",
        "STATE",
        "TASKS",
        "ACTIVE RUNS",
        "APPLIED",
        *map(str.upper, labels),
        "SCHEDULE",
    )
    print_table(head, rows)


def _paused_schedules(client: Client) -> dict[str, str]:
    """Returns words such as "schedule paused" or "schedules eu, us paused", by workflow."""
    names: dict[tuple[str, str], list[str]] = {}
    with suppress(Forbidden):  # A token may be limited to other operations.
        for each in client.schedules():
            if each.paused:
                workflow, _, name = each.name.partition("/")
                names.setdefault((workflow, until_text(each.paused_until)), []).append(name)
    words: dict[str, list[str]] = {}
    for (workflow, until), own in names.items():
        which = f"{'schedules' if len(own) > 1 else 'schedule'} {', '.join(own)}".rstrip()
        words.setdefault(workflow, []).append(f"{which} paused{until}")
    return {workflow: ", ".join(parts) for workflow, parts in words.items()}


@app.command()
def show(
    connect: Connect,
    name: Name,
    version: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help="Version to show (default: the newest)."),
    ] = None,
    output: Annotated[
        ShowFormat, typer.Option("-o", "--output", help="Output format.")
    ] = ShowFormat.text,
) -> None:
    """Show a workflow with its params, schedule and tasks.

    `-o yaml` prints it as a file for `grampus workflow apply`. The file does not contain the code:
    its line `bundle` names the code that this cluster has stored. Remove that line to use the files
    next to it instead, as you must for another cluster.

    To go back to an earlier version, use `grampus workflow rollback`."""
    with connect() as client:
        info = client.workflow(name, version, passwords=output is ShowFormat.yaml)
        paused = _paused_schedules(client).get(name, "") if output is ShowFormat.text else ""
    if output is ShowFormat.json:
        print_json(info)
    elif output is ShowFormat.yaml:
        from grampus.sdk.loading.load import to_yaml

        print(to_yaml(definition_of(info), with_bundle=True), end="")
    else:
        _print(info, paused)


@app.command()
def versions(
    connect: Connect,
    name: Name,
    output: Output = Format.text,
    unfolded: Annotated[
        bool, typer.Option("--all", help="Don't fold versions that only changed files.")
    ] = False,
) -> None:
    """List the versions of a workflow, newest first.

    `grampus workflow show NAME --version N` shows one of them."""
    from grampus.cli.output import ago
    from grampus.clock import SystemClock

    with connect() as client:
        found = list(client.versions(name))
    if output is Format.json:
        print_json(found)
        return
    now = SystemClock().now()
    has_commits = any(commit_text(each.origin) for each in found)
    rows = [
        (
            str(each.version),
            ago(each.applied_at, now),
            each.author or "",
            *([commit_text(each.origin), each.origin.branch if each.origin else ""] * has_commits),
            f"{_version_note(each)} {_folded_note(older)}".strip(),
        )
        for each, *older in ([[each] for each in found] if unfolded else _folded(found))
    ]
    print_table(("VERSION", "APPLIED", "BY", *(["COMMIT", "BRANCH"] * has_commits), "NOTE"), rows)


def _folded(versions: list[WorkflowVersion]) -> Iterator[list[WorkflowVersion]]:
    """Groups consecutive versions that only changed the files of their project."""
    for files_only, group in groupby(versions, lambda each: each.origin and each.origin.files_only):
        members = list(group)
        yield from [members] if files_only else ([each] for each in members)


def _folded_note(older: list[WorkflowVersion]) -> str:
    return f"[and {len(older)} more that only changed files: see --all]" if older else ""


def _version_note(version: WorkflowVersion) -> str:
    if version.trial or (origin := version.origin) is None:
        return "a trial: not published" * version.trial
    if origin.restored is not None:
        return f"rollback to v{origin.restored}"
    return f"{origin.message} ({origin.author})" if origin.commit else ""


app.command()(history.diff)
app.command()(history.rollback)


@app.command()
def pause(connect: Connect, name: Name, until: Until = None, force: Force = False) -> None:
    """Pause a workflow, so that no new runs start.

    New runs and retries wait as QUEUED, and runs that haven't started a task yet as PAUSED. The
    others continue. To stop only its schedule, use `grampus schedule pause`."""
    end = read_until(until, force=force)
    with connect() as client:
        client.pause_workflow(name, until=end, force=force)
    note_workflow_pause(f"{name} is paused", name, end)


@app.command()
def resume(connect: Connect, name: Name) -> None:
    """Resume a paused workflow and start its queued runs."""
    with connect() as client:
        client.resume_workflow(name)
        note(f"{name} is resumed")
        for each in client.schedules():
            if each.paused and (each.workflow or each.name) == name:
                text = f"a schedule is still paused{until_text(each.paused_until)}"
                note(f"{text}: run `grampus schedule resume {each.name}`")


@app.command()
def delete(connect: Connect, name: Name, yes: Yes = False) -> None:
    """Delete a workflow with all its versions.

    Its finished runs are kept. You cannot delete a workflow while it has unfinished runs."""
    confirm(f"Delete workflow {name} with all its versions?", yes)
    with connect() as client:
        client.delete_workflow(name)
    note(f"{name} is deleted")


def schedule_text(schedule: dict[str, Any] | None, *, in_words: bool = False) -> str:
    """Formats the schedule of a definition as `every 15m UTC`, `0 6 * * * Europe/Paris`, `events of
    hook/orders` or `after load, crm per day Europe/Paris`. `in_words` explains a cron line."""
    if not schedule:
        return ""
    if schedule.get("assets"):
        import msgspec

        from grampus.domain.schedules.words import describe_schedule
        from grampus.domain.workflow import Schedule

        return describe_schedule(msgspec.convert(schedule, Schedule))
    if schedule.get("event"):
        return f"events of {schedule['event']}"
    if names := schedule.get("after"):
        per = f" per {schedule['per']}" if schedule.get("per") else ""
        return f"after {', '.join(names)}{per} {schedule.get('tz', 'UTC')}"
    from grampus.domain.scalars.duration import format_duration

    every = schedule.get("every")
    when = f"every {format_duration(every)}" if every else str(schedule.get("cron"))
    text = f"{when} {schedule.get('tz', 'UTC')}"
    if every or not in_words:
        return text
    from grampus.domain.schedules.words import describe_cron, describe_free_days

    free = describe_free_days(schedule.get("not_on", ()), postpones="postpone" in schedule)
    return f"{text} ({describe_cron(when)}{free})"


def _given(schedule: dict[str, Any]) -> str:
    """Formats the params that a schedule gives to its runs."""
    import msgspec

    given = schedule.get("params") or {}
    values = {
        k: v if isinstance(v, str) else msgspec.json.encode(v).decode() for k, v in given.items()
    }
    return "".join(f", {name}={value}" for name, value in values.items())


def deadline_text(deadline: dict[str, Any] | None, schedule: dict[str, Any] | None) -> str:
    """Formats the deadline of a definition as `by 06:30 Europe/Paris, 2h after the start`."""
    if not deadline:
        return ""
    from grampus.domain.definition.deadline import describe_deadline
    from grampus.domain.workflow import Deadline

    known = {name: deadline.get(name) for name in ("by", "after", "tz")}
    return describe_deadline(Deadline(**known), (schedule or {}).get("tz", "UTC"))


def _print(info: WorkflowInfo, paused_schedules: str) -> None:
    from grampus.cli.run.arguments import describe_params

    spec = info.definition
    if spec.get("service") is not None:
        note(f"{info.name} is a service: see grampus service show {info.name}")
    marks = f"{', a trial: not published' if info.trial else ''}{', PAUSED' if info.paused else ''}"
    print(f"workflow  {info.name}, version {info.version}{marks}{until_text(info.paused_until)}")
    if held := spec.get("held"):
        print_line(f"held      {held}. Then deploy it again")
    for line in spec.get("description", "").splitlines():
        print_line(f"          {line}")
    if info.owners:
        print_line(f"owners    {', '.join(info.owners)}")
    if info.tags:
        print_line(f"tags      {', '.join(info.tags)}")
    if spec.get("schedule"):
        print_line(f"schedule  {schedule_text(spec['schedule'], in_words=True)}")
    for name, schedule in sorted(spec.get("schedules", {}).items()):
        print_line(f"schedule  {name}: {schedule_text(schedule, in_words=True)}{_given(schedule)}")
    if paused_schedules:
        print_line(f"          {paused_schedules}")
    if spec.get("deadline"):
        print_line(f"deadline  {deadline_text(spec['deadline'], spec.get('schedule'))}")
    print_origin(info.origin)
    print(f"runs      {info.active_runs} active")
    for line in describe_params(spec):
        print_line(f"param     {line}")
    claims = (task.get("pools") or [task.get("pool")] for task in spec.get("tasks", ()))
    pools = {claim["pool"] for each in claims for claim in each if claim}
    if used := [*_used_secrets(info), *(f"pool {name}" for name in sorted(pools))]:
        print_line(f"uses      {', '.join(used)}")
    print()
    rows = []
    for task in spec.get("tasks", ()):
        retry = str(task.get("retry", {}).get("max", 0))
        after = ", ".join(_conditions(task))
        kind = task.get("airflow", {}).get("operator") or task["action"]["type"]
        rows.append((task["name"], kind, retry, _lease(task), after))
    print_table(("TASK", "KIND", "RETRIES", "LEASE", "AFTER"), rows)


def _conditions(task: Mapping[str, Any]) -> Iterator[str]:
    """Yields what a task waits for, such as `failed(load)`."""
    yield from task.get("after", ())
    for word in ("either", "failed", "ended"):
        for names in task.get(word, ()):
            yield f"{word}({', '.join(names)})"
    if task.get("cleanup"):
        yield f"cleanup({task['cleanup']})"
    if task.get("when"):
        yield f"when {task['when'].strip('{} ')}"
    if step := task.get("airflow"):
        if "rule" in step:
            yield f"trigger rule {step['rule']}"
        if "expand" in step:
            yield "mapped"
    elif (items := task.get("map")) is not None:
        each = items.strip("{} ") if isinstance(items, str) else f"{len(items)} elements"
        yield f"for each of {each}"
    if task.get("optional"):
        yield "may fail"


def _used_secrets(info: WorkflowInfo) -> list[str]:
    """Returns the secrets and connections that the tasks name, as `secret crm_token`. For a
    definition of a newer release it returns none."""
    from grampus.domain.secrets.secret_names import secret_names
    from grampus.errors import ProtocolError

    try:
        tasks = definition_of(info).tasks
    except ProtocolError:
        return []
    names = (name for task in tasks for name in secret_names(task).names)
    items = {(kind.removesuffix("s"), name) for kind, name, *_ in (n.split(".") for n in names)}
    return [f"{kind} {name}" for kind, name in sorted(items)]


def _lease(task: dict[str, Any]) -> str:
    from grampus.domain.cluster.lease import KEEP, lease_of
    from grampus.domain.scalars.duration import format_duration

    lease = lease_of(task.get("lease"))
    return "keep" if lease == KEEP else format_duration(lease)
