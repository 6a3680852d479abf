"""`grampus schedule`: lists, pauses and resumes schedules and shows their ticks."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.hints import repair_command
from grampus.cli.options import Connect, Format, Output, Yes, confirm
from grampus.cli.output import count_text, note, print_json, print_table
from grampus.cli.pauses import Force, Until, note_workflow_pause, pause_text, read_until, until_text
from grampus.cli.task_names import workflow_name
from grampus.clock import SystemClock
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import ScheduleInfo
    from grampus.sdk.client import Client

app = CommandGroup("schedule")
TO_REPAIR = ("failed", "missing", "outdated")
NAME_HELP = "Name of a scheduled workflow, or report/eu for one of its schedules."
Name = Annotated[str, typer.Argument(metavar="NAME", callback=workflow_name, help=NAME_HELP)]
NameOrProject = Annotated[
    str | None, typer.Argument(metavar="NAME", callback=workflow_name, help=NAME_HELP)
]
Project = Annotated[
    str | None, typer.Option(metavar="NAME", help="All schedules of this project, instead of one.")
]
Limit = Annotated[int, typer.Option(min=1, metavar="N", help="Number of lines to print.")]
OneEvent = Annotated[
    int | None,
    typer.Option(min=1, metavar="NUMBER", help="Only this event. Default: all kept events."),
]


@app.command("list")
def list_(connect: Connect, output: Output = Format.text) -> None:
    """List schedules with their next tick and last outcome."""
    from grampus.cli.commands.workflow import deadline_text, schedule_text

    with connect() as client:
        found = list(client.schedules())
    if output is Format.json:
        print_json(found)
        return
    if not found:
        note("no workflow has a schedule")
        return
    if held := found[0].held:
        note(f"schedules are held back: {held}")
        note("if the clock is right, run: grampus schedule trust-clock")
    rows: list[tuple[str, ...]] = []
    for each in found:
        state = "HELD" if each.held else "ACTIVE"
        coming = _clock(each.next_local)
        if each.paused or each.workflow_paused:
            until = pause_text(each)
            state = f"PAUSED{until}"
            coming = coming if until else "-"
        if each.outdated:
            state += f", {each.outdated:,} outdated"
        if each.kept:
            state += f", {each.kept:,} kept"
        last = "" if each.last is None else f"{each.last.outcome} {_clock(each.last.local)}"
        when = schedule_text(each.schedule, in_words=True)
        late = deadline_text(each.deadline, each.schedule)
        rows.append((each.name, state, coming, last, when, late))
    # The last column is shown only if a schedule has a deadline.
    shown = 6 if any(each.deadline for each in found) else 5
    head = ("NAME", "STATE", "NEXT", "LAST", "SCHEDULE", "DEADLINE")
    print_table(head[:shown], [row[:shown] for row in rows])


@app.command("next")
def next_(
    connect: Connect,
    name: Annotated[
        str | None,
        typer.Argument(metavar="NAME", callback=workflow_name, help=f"{NAME_HELP} Default: all."),
    ] = None,
    count: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=100,
            metavar="N",
            help="Number of ticks to print. Default: 5, or 20 of all schedules.",
        ),
    ] = None,
    output: Output = Format.text,
) -> None:
    """Show the next ticks, in the schedule's time zone and in UTC.

    Without NAME, those of all schedules within a year."""
    with connect() as client:
        if name is None:
            _print_upcoming(client, count or 20, output)
            return
        found = client.next_ticks(name, count or 5)
        info = client.schedule(name) if output is Format.text else None
    if info is None:
        print_json(found)
        return
    if not found:
        if names := info.schedule.get("after"):
            note(f"{name} starts after {', '.join(names)}; see: grampus schedule ticks {name}")
            return
        if info.schedule.get("assets"):
            note(f"{name} starts with events of assets; see: grampus schedule ticks {name}")
            return
        topic = info.schedule.get("event")
        note(f"{name} starts with {_events(topic)}" if topic else f"{name} has no further ticks")
        return
    if info.paused or info.workflow_paused:
        until = pause_text(info)
        note(f"{name} is paused{until}: {'earlier' if until else 'these'} ticks start no runs")
    rows = [(_clock(each.local), _utc(each.tick)) for each in found]
    print_table(("LOCAL", "UTC"), rows)


def _print_upcoming(client: Client, count: int, output: Format) -> None:
    """Prints the next `count` ticks of all schedules."""
    now = datetime.fromtimestamp(SystemClock().now() / 1000, UTC)
    found = client.upcoming_ticks(now + timedelta(days=366), each=count)[:count]
    if output is Format.json:
        print_json(found)
        return
    if not found:
        note("no schedule has a tick within a year; see: grampus schedule list")
        return
    rows = [
        (each.name, "PAUSED" if each.paused else "ACTIVE", _clock(each.local), _utc(each.tick))
        for each in found
    ]
    print_table(("NAME", "STATE", "LOCAL", "UTC"), rows)


@app.command()
def ticks(connect: Connect, name: Name, limit: Limit = 20, output: Output = Format.text) -> None:
    """List past ticks, newest first, with their state and their run.

    Consecutive ticks that were missed or paused are one line. AFTER shows how late the run started.
    For a schedule that follows a topic, these are its events, and the requests that its webhook
    refused."""
    with connect() as client:
        found = list(client.ticks(name, limit))
        info = client.schedule(name)
    topic = "" if found else info.schedule.get("event")
    if output is Format.json:
        print_json(found)
        return
    if topic:
        note(f"{name} has had no event yet; it starts with {_events(topic)}")
        return
    if not found:
        note(f"{name} has no past ticks yet; see: grampus schedule next {name}")
        return
    rows = []
    is_event = found[0].event is not None
    for each in found:
        many = "" if each.count == 1 else f"{each.count} {'events' if is_event else 'ticks'}"
        late = (each.at - each.tick).total_seconds()
        delay = f"{late:.1f}s" if each.outcome == "run" and 0 <= late < 600 else ""
        what = f"{many}: {each.reason}" if many else each.reason
        if each.outcome == "run" and each.state in ("waiting", "outdated"):
            what = each.why
        if each.at == each.tick and each.reason:  # The schedule has not started it.
            delay = ""
        when, outcome = _clock(each.local), each.outcome + ", kept" * each.kept
        first = (f"{each.event}", when) if is_event else (when, each.state or "")
        rows.append((*first, outcome, each.run or "", delay, what))
    first = ("EVENT", "CAME") if is_event else ("TICK", "STATE")
    print_table((*first, "OUTCOME", "RUN", "AFTER", "REASON"), rows)
    if any(each.state in TO_REPAIR for each in found):
        note(f"to bring them up to date: {repair_command(name)}")
    _note_kept(name, info.kept)


@app.command()
def dates(
    connect: Connect,
    workflow: Annotated[
        str | None,
        typer.Argument(
            metavar="WORKFLOW",
            callback=workflow_name,
            help="Only this workflow and all that depend on it. Default: all.",
        ),
    ] = None,
    limit: Annotated[
        int, typer.Option(min=1, max=1000, metavar="N", help="How many unfinished dates to list.")
    ] = 20,
    output: Output = Format.text,
) -> None:
    """Show which dates of a pipeline are done, and why the others aren't.

    A date is running, waiting, failed, missing, outdated or done. It is only done if all that it
    has used is done too."""
    with connect() as client:
        found = client.dates(workflow or "", limit)
    if output is Format.json:
        print_json(found)
        return
    if not found.schedules:
        note("no date is due yet; see: grampus schedule next")
        return
    states = ("done", "running", "waiting", *TO_REPAIR)
    counts = [(name, *(f"{n[x]:,}" for x in states)) for name, n in found.schedules.items()]
    print_table(("SCHEDULE", *map(str.upper, states)), counts)
    if not found.unfinished:
        return
    typer.echo()
    rows = [(_clock(each.local), each.schedule, each.state, each.why) for each in found.unfinished]
    print_table(("DATE", "SCHEDULE", "STATE", "WHY"), rows)
    if found.more:
        note(f"and {count_text(found.more, 'later date')}; use --limit to see more")
    # The oldest date's workflow need not be upstream of the others.
    names = (workflow or each.schedule for each in found.unfinished if each.state in TO_REPAIR)
    for name in dict.fromkeys(names):
        note(f"to bring them up to date: {repair_command(name)}")


def _note_kept(name: str, kept: int) -> None:
    if kept:
        note(f"{count_text(kept, 'event')} kept without a run: grampus schedule replay {name}")


@app.command()
def replay(
    connect: Connect, name: Name, event: OneEvent = None, output: Output = Format.text
) -> None:
    """Run the events that a pause or an error has stopped.

    Each gets one run of the newest version, in their order. One that fails again is kept again."""
    with connect() as client:
        replayed = client.replay_events(name, event)
    if output is Format.json:
        print_json(replayed)
        return
    if not replayed.count:
        note(f"{name} has no kept events")
        return
    note(f"replaying {count_text(replayed.count, 'event')}; see: grampus schedule ticks {name}")
    if replayed.newer:
        named = ", ".join(f"{each.event} (run {each.run})" for each in replayed.newer)
        more = ", …" if replayed.newer_count > len(replayed.newer) else ""
        note(f"{count_text(replayed.newer_count, 'newer event')} ran first: {named}{more}")


@app.command()
def discard(connect: Connect, name: Name, event: OneEvent = None, yes: Yes = False) -> None:
    """Drop kept events, so that the events behind them can run."""
    confirm(f"Discard {f'event {event}' if event else 'all kept events'} of {name}?", yes)
    with connect() as client:
        note(f"discarded {count_text(client.discard_events(name, event).count, 'event')}")


@app.command()
def pause(
    connect: Connect,
    name: NameOrProject = None,
    project: Project = None,
    until: Until = None,
    force: Force = False,
) -> None:
    """Pause a schedule, so that its ticks start no runs.

    The ticks are recorded as paused, and events are kept for `replay`. An Airflow DAG catches up
    when you resume it. You can still use `grampus run start`.

    \b
    Examples:
      grampus schedule pause report --until 2h
      grampus schedule pause --project shop --until 2026-11-23T06:00"""
    end = read_until(until, force=force)
    if project is not None and name is None and not force:
        with connect() as client:
            paused = client.pause_project(project, until=end)
            text = f"paused {count_text(len(paused.schedules), 'schedule')} of {project}"
            note(f"{text}{until_text(end)}; to resume: grampus schedule resume --project {project}")
            _note_own_pauses(client, paused.others)
        return
    name = _one_name(name, project, "--force")
    with connect() as client:
        client.pause_schedule(name, until=end, force=force)
        topic = client.schedule(name).schedule.get("event")
    text = f"the schedule of {name} is paused{until_text(end)}"
    note(f"{text}; to resume it: grampus schedule resume {name}")
    if topic:
        note("until then, its events are kept for a replay")


def _one_name(name: str | None, project: str | None, options: str) -> str:
    """Raises UsageError. `options` are those that need a name."""
    if (name is None) == (project is None):
        raise UsageError("pass either the NAME of a schedule or --project")
    if name is None:
        raise UsageError(f"with {options}, pass the NAME of a schedule instead of --project")
    return name


def _note_own_pauses(client: Client, names: list[str]) -> None:
    for each in client.schedules() if names else ():
        if each.name in names:
            text = f"{each.name} stays paused{until_text(each.paused_until)}, by {each.paused_by}"
            note(f"{text}; to resume it: grampus schedule resume {each.name}")


@app.command()
def resume(
    connect: Connect,
    name: NameOrProject = None,
    project: Project = None,
    last_run: Annotated[
        str | None,
        typer.Option(
            metavar="LOGICAL_DATE",
            help="For an Airflow DAG, its last scheduled run in Airflow. The schedule continues"
            " after it.",
        ),
    ] = None,
    capture: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            help="Take --last-run from a capture in which the DAG is paused.",
        ),
    ] = None,
) -> None:
    """Resume a paused schedule, from its next tick on.

    An Airflow DAG also runs the ticks of the pause: all of them with catchup=True, otherwise the
    latest. Its first resume runs no past ticks, unless you pass --last-run or --capture.

    With --project, schedules that were paused by name stay paused."""
    if project is not None and name is None and last_run is None and capture is None:
        with connect() as client:
            active = client.resume_project(project)
            note(f"resumed {count_text(len(active.schedules), 'schedule')} of {project}")
            _note_own_pauses(client, active.others)
            infos = [x for x in client.schedules() if x.name in active.schedules + active.others]
            _note_paused_workflows(infos)
            for each in infos:
                if each.name in active.schedules:
                    _note_kept(each.name, each.kept)
        return
    name = _one_name(name, project, "--last-run or --capture")
    if capture is not None and last_run is not None:
        raise UsageError("pass either --capture or --last-run")
    with connect() as client:
        if capture is not None:
            from grampus.importers.airflow.capture import read_capture
            from grampus.importers.airflow.handover import captured_last_run

            found = read_capture(Path(capture))
            last_run = captured_last_run(client, name, found, SystemClock().now(), note)
        resumed = client.resume_schedule(name, last_run=last_run)
        info = client.schedule(name)
    note(f"the schedule of {name} is resumed" + (f": {resumed.outlook}" if resumed.outlook else ""))
    for text in resumed.notes:
        note(f"note: {text}")
    _note_paused_workflows([info])
    _note_kept(name, info.kept)


def _note_paused_workflows(schedules: list[ScheduleInfo]) -> None:
    ends = {x.workflow or x.name: x.workflow_paused_until for x in schedules if x.workflow_paused}
    for name, end in ends.items():
        note_workflow_pause(f"no runs start, because workflow {name} is still paused", name, end)


@app.command("trust-clock")
def trust_clock(connect: Connect) -> None:
    """Confirm that the clock is correct, to release held schedules.

    Schedules wait when the clock of the leader has jumped or may be wrong. Check it first: runs
    that start at a wrong time cannot be undone."""
    with connect() as client:
        held = client.trust_clock()
    note(f"schedules are active again; before, {held}" if held else "nothing was held back")


def _events(topic: str) -> str:
    return f"events of {topic}: grampus event send {topic} --data JSON"


def _utc(when: datetime) -> str:
    return when.strftime("%Y-%m-%d %H:%M:%SZ")


def _clock(local: str | None) -> str:
    """Formats an ISO 8601 time as `2026-11-21 06:00:00 +01:00`."""
    if local is None:
        return ""
    when = datetime.fromisoformat(local)
    offset = when.strftime("%z")
    return f"{when:%Y-%m-%d %H:%M:%S} {offset[:3]}:{offset[3:5]}"
