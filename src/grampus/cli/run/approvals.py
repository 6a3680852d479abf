"""`grampus run approvals | approve | decline`: the commands for approvals."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from grampus.cli.options import Connect, Format, Output, RunArgument, find_own_run, find_run
from grampus.cli.output import ago, escape, note, print_json, print_table
from grampus.cli.run.arguments import parse_pairs, parse_values
from grampus.clock import SystemClock
from grampus.errors import Refused, UsageError

if TYPE_CHECKING:
    from grampus import Client
    from grampus.sdk.answers import Question, TaskRun

Task = Annotated[
    str | None,
    typer.Argument(metavar="TASK", help="Name of the approval. Default: the only one that waits."),
]
Reason = Annotated[str, typer.Option(metavar="TEXT", help="A comment for the run's history.")]
#: Maximum length of a question in the table, in characters.
MAX_SHOWN = 70


def questions(
    connect: Connect,
    run: Annotated[
        str | None,
        typer.Argument(
            metavar="RUN", help="Show the questions of this run and its sub-runs in full."
        ),
    ] = None,
    workflow: Annotated[
        str | None, typer.Option(metavar="NAME", help="Only this workflow.")
    ] = None,
    mine: Annotated[bool, typer.Option("--mine", help="Only approvals that you can give.")] = False,
    output: Output = Format.text,
) -> None:
    """List pending approvals."""
    with connect() as client:
        id = None if run is None else find_run(client, run).id
        found = client.questions(id, workflow=workflow, mine=mine, sub_runs=True)
    if output is Format.json:
        print_json(found)
    elif not found:
        note(f"no approval is waiting{' for you' * mine}")
    elif run is not None:
        print("\n\n".join(map(_in_full, found)))
    else:
        now = SystemClock().now()
        rows = [(q.run, q.workflow, q.task, ago(q.asked, now), _shorten(q.text)) for q in found]
        print_table(("RUN", "WORKFLOW", "TASK", "ASKED", "QUESTION"), rows)
        note(f"  read one in full: grampus run approvals {found[0].run}")


def _shorten(text: str) -> str:
    line = " ".join(text.split())
    return line if len(line) <= MAX_SHOWN else f"{line[: MAX_SHOWN - 1]}…"


def _in_full(question: Question) -> str:
    from grampus.domain.param_schema import describe_allowed
    from grampus.domain.params import format_value

    lines = [f"{question.task} of {question.workflow} asks:"]
    lines += [f"  {line}" for line in question.text.splitlines()]
    for field in _fields(question):
        value = "required" if field.required else f"default {format_value(field, field.default)}"
        about = f"{field.description}; " if field.description else ""
        lines.append(f"field:   {field.name} ({about}{describe_allowed(field)}; {value})")
    lines += [f"for:     {', '.join(question.who)}"] * bool(question.who)
    lines.append(f"expires: {question.expires.astimezone():%Y-%m-%d %H:%M %Z}")
    command = f"grampus run approve {question.run} {question.task}"
    lines.append(f"approve: {question.refusal or command}")
    return "\n".join(map(escape, lines))


def _fields(question: Question) -> list[Any]:
    import msgspec

    from grampus.domain.workflow import Param

    return msgspec.convert(question.fields, list[Param])


def approve(
    connect: Connect,
    run: RunArgument,
    task: Task = None,
    field: Annotated[
        list[str] | None,
        typer.Option("--field", "-f", metavar="NAME=VALUE", help="Value of a field. Repeatable."),
    ] = None,
    reason: Reason = "",
    output: Output = Format.text,
) -> None:
    """Approve a task that is waiting for approval.

    \b
    Examples:
      grampus run approvals last
      grampus run approve last ok -f limit=500
    """
    texts = parse_pairs(field or [], "-f")
    with connect() as client:
        asked = _find(client, run, task)
        values = parse_values(_fields(asked), texts, f"{asked.task} has no field", "-f")
        done = client.approve(asked.run, asked.task, values, reason=reason, question=asked.id)
    _print(asked, done, output)


def decline(
    connect: Connect,
    run: RunArgument,
    task: Task = None,
    reason: Reason = "",
    output: Output = Format.text,
) -> None:
    """Decline a task that is waiting for approval.

    The task fails, or is skipped if it is optional. Its downstream tasks do not run."""
    with connect() as client:
        asked = _find(client, run, task)
        done = client.decline(asked.run, asked.task, reason=reason, question=asked.id)
    _print(asked, done, output)


def _find(client: Client, run: str, task: str | None) -> Question:
    id = find_own_run(client, run).id
    if task is not None:
        return client.question(id, task)
    found = client.questions(id)
    if not found and client.questions(id, sub_runs=True):
        raise Refused(f"the questions of run {id} are in its sub-runs: grampus run approvals {id}")
    if not found:
        raise Refused(f"no approval of run {id} is waiting: grampus run show {id}")
    if len(found) > 1:
        names = ", ".join(each.task for each in found)
        raise UsageError(f"run {id} has several questions. Name one of the tasks {names}")
    return found[0]


def _print(asked: Question, done: TaskRun, output: Format) -> None:
    if output is Format.json:
        print_json(done)
        return
    note(escape(f"{asked.workflow}, run {asked.run}: {_shorten(asked.text)}"))
    print(f"{done.name} {done.state}: {escape(done.reason)}")
