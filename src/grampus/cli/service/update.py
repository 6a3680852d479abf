"""`grampus service apply`, `scale`, `restart` and `rollback` start an update, and follow it.
`grampus service rollout` pauses, continues, finishes or rejects one.

Rule: an update continues without the command. `--wait` prints its progress on stderr, and ends with
exit code 1 and the reason if the update cannot continue.
"""

from __future__ import annotations

import time
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.definitions import load_all
from grampus.cli.options import INTERRUPTED, Connect, Format, Output
from grampus.cli.output import count_text, escape, note, print_json
from grampus.cli.service.model_notes import note_model
from grampus.cli.service.note_text import live_text, newest_text, note_text
from grampus.cli.service.options import DEFAULT_TIMEOUT, Name, Timeout, Wait
from grampus.cli.service.traffic import StepReporter, longest_steps
from grampus.cli.times import parse_timeout
from grampus.domain.service import is_warning

if TYPE_CHECKING:
    from grampus.sdk.answers import ServiceInfo
    from grampus.sdk.client import Client


class Action(StrEnum):
    pause = "pause"
    resume = "resume"
    finish = "finish"
    reject = "reject"
    retry = "retry"


def apply(
    connect: Connect,
    files: Annotated[
        list[str],
        typer.Argument(metavar="FILE", help="Python or YAML files, or folders with such files."),
    ],
    wait: Wait = False,
    timeout: Timeout = DEFAULT_TIMEOUT,
    output: Output = Format.text,
) -> None:
    """Start or update the services in the given files.

    All files are checked first. If one has an error, nothing is changed. An update starts replicas
    of the new version, and stops the old ones once the new ones are ready. If the new ones crash,
    the old ones keep running. Workflows in the files are published too.

    With --wait and without --timeout, the command waits for every step of a canary rollout.

    \b
    Examples:
      grampus service apply dashboard.yaml --wait
      grampus service apply app.py

    \b
    A service in YAML:
      service: dashboard
      replicas: 2
      shell: python3 app.py --port $PORT
    """
    from grampus.cli.publishing import print_versions, publish

    limit = parse_timeout(timeout) / 1000
    loaded = load_all(files)
    if timeout == DEFAULT_TIMEOUT:
        limit += max((longest_steps(each.workflow) for each in loaded), default=0) / 1000
    with connect() as client:
        answers = publish(client, loaded)
        if output is Format.json:
            print_json(answers)
        else:
            print_versions(answers)
        for each in loaded:
            note_model(client, each.workflow)
        names = [each.workflow.name for each in loaded if each.workflow.service is not None]
        if wait and (code := follow_updates(client, names, limit, applied=True)):
            raise typer.Exit(code)


def scale(
    connect: Connect,
    name: Name,
    replicas: Annotated[int, typer.Argument(metavar="N", help="Number of replicas, 0 to 100.")],
    wait: Wait = False,
    timeout: Timeout = DEFAULT_TIMEOUT,
    output: Output = Format.text,
) -> None:
    """Change how many replicas a service has.

    The number applies until you change it again, or apply a file that sets `replicas`."""
    limit = parse_timeout(timeout) / 1000
    with connect() as client:
        info = client.service(name).scale(replicas)
        stopped = f", and is stopped: grampus service restart {name}" if info.stopped else ""
        note(f"{name} has {count_text(replicas, 'replica')}{stopped}")
        _end(client, name, wait, limit, output)


def restart(
    connect: Connect,
    name: Name,
    wait: Wait = False,
    timeout: Timeout = DEFAULT_TIMEOUT,
    output: Output = Format.text,
) -> None:
    """Replace all replicas of a service, new ones first. A stopped service starts again."""
    limit = parse_timeout(timeout) / 1000
    with connect() as client:
        client.service(name).restart()
        note(f"{name} restarts")
        _end(client, name, wait, limit, output)


def rollback(
    connect: Connect,
    name: Name,
    wait: Wait = False,
    timeout: Timeout = DEFAULT_TIMEOUT,
    output: Output = Format.text,
) -> None:
    """Roll a service back to its last good revision.

    The rollback skips the canary steps, and replicas that still have that revision stay. If only
    this service follows the alias of its model, the alias goes back too. The rollback holds:
    applying the same file again does not undo it. A second rollback goes further back.

    \b
    To roll back an alias with all its services:
      grampus model rollback churn@prod
    """
    limit = parse_timeout(timeout) / 1000
    with connect() as client:
        plan = client.service(name).info().rollback
        _tell_rollback(client.service(name).rollback(), "" if plan is None else plan.alias)
        _end(client, name, wait, limit, output)


def _tell_rollback(info: ServiceInfo, moved_alias: str) -> None:
    name = info.name
    if info.rolled_back is None:  # The cluster is below apply version 8.
        note(f"{name} {newest_text(info)} has the content of the revision before")
        return
    note(f"{name} is rolled back: {info.rolled_back.change}, as revision {info.version}")
    if moved_alias:
        note(f"  {moved_alias} is {info.model} again, for batch jobs too")
    elif info.alias_rejected:
        note(f"  {info.alias} was not moved, because other services follow it, and batch jobs")
        note(f"  cannot use it. To roll it back for all: grampus model rollback {info.alias}")
    else:
        note(f"  the same file does not undo this; to undo: grampus service rollout {name} retry")


def update(
    connect: Connect,
    name: Name,
    action: Annotated[Action, typer.Argument(help="What to do with the update.")],
    reason: Annotated[
        str, typer.Option(metavar="TEXT", help="A reason for the service's history.")
    ] = "",
    output: Output = Format.text,
) -> None:
    """Pause, resume, finish, reject or retry a canary rollout.

    \b
    pause   keep the current share of requests; gates still reject a bad revision
    resume  continue with the steps
    finish  serve the new revision now, unchecked, or end its probation
    reject  return to the live revision
    retry   apply what was rejected or rolled back

    The file of the service has the steps, for example `steps: [5, 25, 100]` in `update`."""
    with connect() as client:
        info = client.service(name).update(action, reason)
    match action:
        case Action.retry if info.rejected:
            note(f"{name} {newest_text(info)} is rejected again: {escape(info.rejected)}")
        case Action.retry:
            note(f"{name} is being updated to {newest_text(info)}")
        case Action.reject:
            note(f"{name} {newest_text(info)} is rejected; {live_text(info)} is serving")
        case Action.finish if "finish" in info.actions:
            note(
                f"{name} keeps {live_text(info)}, whose probation is over. To serve the rejected"
                f" {newest_text(info)} instead, run the same command again"
            )
        case Action.finish if not info.updating:
            note(f"{name} keeps {live_text(info)}")
        case Action.finish:
            note(
                f"{name} {newest_text(info)} gets all requests, and its replicas replace the others"
            )
        case Action.pause:
            share = 0 if info.update is None else info.update.share
            note(f"the update of {name} is paused: {newest_text(info)} gets {share} % of requests")
        case Action.resume:
            note(f"the update of {name} to {newest_text(info)} continues")
    if output is Format.json:
        print_json(info)


def _end(client: Client, name: str, wait: bool, timeout: float, output: Format) -> None:
    """Follows the update if `wait` is set, and then prints the service as JSON if that is the
    output format, even if the update failed."""
    code = follow_updates(client, [name], timeout) if wait else 0
    if output is Format.json:
        print_json(client.service(name).info())
    if code:
        raise typer.Exit(code)


def follow_updates(
    client: Client, names: list[str], timeout: float, *, applied: bool = False
) -> int:
    """Prints the progress of updates until all have ended, and each result as soon as it is known.
    `applied`: True if a rejected version was rejected since the command began.

    Returns the exit code: 1 if an update cannot continue, otherwise 130 on Ctrl-C and after
    `timeout` seconds."""
    from grampus.sdk.services import WAIT_INTERVAL_MS, UpdateProgress

    def tell(info: ServiceInfo) -> None:
        if info.note and not info.is_complete:
            note(f"{info.name}: {escape(note_text(info))}")

    followed = {name: UpdateProgress(client.service(name), timeout, tell) for name in names}
    steps = StepReporter(client)
    is_good, is_late = True, False
    try:
        while followed:
            for name, progress in list(followed.items()):
                try:
                    info = progress.look()
                except TimeoutError as error:
                    note(f"{escape(str(error))}; the update continues")
                    note(f"  why: grampus service explain {name}")
                    is_late = True
                    del followed[name]
                    continue
                if info is not None:
                    is_good &= _tell_end(
                        info, progress.is_rejected or (applied and bool(info.rejected))
                    )
                    del followed[name]
                elif progress.found is not None:
                    steps.report(progress.found)
            if followed:
                time.sleep(WAIT_INTERVAL_MS / 1000)
    except KeyboardInterrupt:
        note(f"\ndetached: the update of {', '.join(followed)} continues")
        for name in followed:
            note(f"  follow it: grampus service show {name}")
        return INTERRUPTED
    if not is_good:
        return 1
    return INTERRUPTED if is_late else 0


def _tell_end(info: ServiceInfo, is_rejected: bool) -> bool:
    """Prints how an update ended. Returns False if it cannot continue, or if the version was
    rejected."""
    name = info.name
    if is_rejected:
        note(f"{name} {newest_text(info)} is rejected: {escape(info.rejected)}")
        if info.stopped:
            note(f"  {name} is stopped until you apply it again")
            return False
        note(f"  {live_text(info)} serves all requests")
        note(f"  more: grampus service history {name}")
        note(f"  to try it again: grampus service rollout {name} retry")
        return False
    if info.stopped:
        note(f"{name} is stopped")
        return True
    if info.is_complete and not info.replicas:
        note(
            f"{name} is asleep until a request arrives"
            if info.scaling
            else f"{name} has no replicas"
        )
        return True
    if info.is_complete and info.url_problem:
        note(f"{name} {newest_text(info)} is running, but cannot be reached through this server")
        note(f"  {escape(info.url_problem)}")
        return False
    if info.is_complete:
        where = f" at {info.url}" if info.url else ""
        note(f"{name} {newest_text(info)} is ready: {count_text(info.ready, 'replica')}{where}")
        if info.note:
            note(f"note: {escape(info.note)}")
        for text in filter(is_warning, info.preflight):
            note(escape(text))
        return True
    note(f"the update of {name} has stalled: {escape(info.note)}")
    if info.live not in (0, info.version):
        note(
            f"  {live_text(info)} is still serving; to return to it: grampus service rollback"
            f" {name}"
        )
    note(f"  why:  grampus service explain {name}")
    note(f"  logs: grampus service logs {name}")
    return False
