"""`grampus alert`: configures which messages about runs are sent to which channels, and lists those
that were sent."""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from datetime import datetime
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.command_group import CommandGroup
from grampus.cli.commands.expiry import snapshot
from grampus.cli.label_options import Owners, Tags, split_commas
from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import ago, escape, note, print_json, print_table
from grampus.domain.definition.workflow_pattern import matches_workflow, patterns_overlap
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.errors import UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers.alerts import AlertRule, Mute
    from grampus.sdk.client import Client

app = CommandGroup("alert")
_KINDS = ("failed", "succeeded", "recovered", "retry", "lost", "late", "warning", "worker")


@app.command()
def add(
    connect: Connect,
    on: Annotated[
        list[str],
        typer.Option(
            "--on",
            metavar="KINDS",
            help="Comma-separated or repeated: failed, succeeded, recovered (the first success"
            " after a failure), retry, lost, late, warning (a success with warnings or a failed"
            " optional task), worker (an unreachable worker, a broken GPU, or a token or"
            " certificate that expires).",
        ),
    ],
    to: Annotated[
        str,
        typer.Option(
            "--to",
            metavar="NAME",
            help="A connection: mail, slack, teams, discord, pagerduty or webhook.",
        ),
    ] = "",
    run: Annotated[
        str,
        typer.Option(
            "--run",
            metavar="WORKFLOW",
            help="Start this workflow with the param `alert`, instead of sending a message.",
        ),
    ] = "",
    workflows: Annotated[
        str,
        typer.Option("--for", metavar="PATTERN", help="Only these workflows, such as 'etl_*'."),
    ] = "*",
    tag: Tags = None,
    owner: Owners = None,
    output: Output = Format.text,
) -> None:
    """Add an alert rule: whom to notify, and when.

    Alerts within a few seconds of each other are combined into one message. A workflow can also
    declare its own rules in `notify`.

    \b
    Examples:
      grampus connection put team slack
      grampus alert add --on failed,recovered --to team
      grampus alert add --on late --to ops --for 'etl_*'
      grampus alert add --on failed --to finance --owner finance-team
    """
    kinds = _read_kinds(",".join(on))
    if bool(to) == bool(run):
        raise UsageError("specify whom to notify: --to NAME for a connection, or --run WORKFLOW")
    with connect() as client:
        rule = client.alerts.add(
            kinds,
            to=to,
            run=run,
            workflows=workflows,
            tags=split_commas(tag),
            owners=split_commas(owner),
        )
        remarks = [
            _describe_unused(client, workflows) or _describe_unlabeled(client, rule),
            _describe_unresolved(client, rule),
        ]
    if output is Format.json:
        print_json(rule)
    else:
        note(f"rule {rule.id} is set; to test delivery: grampus alert test {rule.to}")
        for remark in filter(None, remarks):
            note(remark)


def _describe_unresolved(client: Client, rule: AlertRule) -> str:
    """Returns a message if a rule opens incidents in PagerDuty that no rule resolves, else ""."""
    if "failed" not in rule.on or not any(
        (each.name, each.kind) == (rule.to, "pagerduty") for each in client.connections.list()
    ):
        return ""
    kinds = {kind for each in client.alerts.rules() if each.to == rule.to for kind in each.on}
    if kinds & {"recovered", "succeeded"}:
        return ""
    command = f"grampus alert add --on recovered --to {rule.to} --for '{rule.workflows}'"
    command += "".join(f" --{kind} {shlex.quote(label)}" for kind, label in _labels(rule))
    return f"to resolve an incident when its workflow succeeds again: {command}"


def _describe_unused(client: Client, pattern: str) -> str:
    """Returns a message if the pattern matches no workflow, else "". The pattern may be meant for a
    later workflow, or contain a typing error that nobody would notice otherwise."""
    if pattern == "*":
        return ""
    names = []
    for workflow in client.workflows(brief=True):
        if matches_workflow(pattern, workflow.name):
            return ""
        names.append(workflow.name)
    return f"there is no workflow {pattern} yet{did_you_mean(pattern, names)}"


def _labels(rule: AlertRule) -> list[tuple[str, str]]:
    return [*(("tag", tag) for tag in rule.tags), *(("owner", name) for name in rule.owners)]


def _describe_scope(rule: AlertRule) -> str:
    """Returns which workflows a rule is for, such as `etl_*, tag daily`."""
    labels = [f"{kind} {label}" for kind, label in _labels(rule)]
    return ", ".join(labels if labels and rule.workflows == "*" else [rule.workflows, *labels])


def _describe_unlabeled(client: Client, rule: AlertRule) -> str:
    """Returns a message if no workflow has the tags and owners of a rule, else ""."""
    if not _labels(rule):
        return ""
    labeled = client.workflows(tags=rule.tags, owners=rule.owners, brief=True)
    if any(matches_workflow(rule.workflows, workflow.name) for workflow in labeled):
        return ""
    return f"no workflow matches this rule yet: {_describe_scope(rule)}"


def _read_kinds(text: str) -> list[str]:
    """Returns the kinds of alerts in the text. Raises UsageError."""
    kinds = [kind.strip() for kind in text.split(",") if kind.strip()]
    unknown = next((kind for kind in kinds if kind not in _KINDS), None)
    if unknown is not None or not kinds:
        what = f"`{unknown}` is not a kind of alert" if unknown else "--on names no kind of alert"
        hint = did_you_mean(unknown, _KINDS) if unknown else ""
        raise UsageError(f"{what}{hint}: there are {', '.join(_KINDS)}")
    return kinds


@app.command("list")
def list_(connect: Connect, output: Output = Format.text) -> None:
    """List alert rules and mutes.

    `grampus workflow show` shows the rules that a workflow declares."""
    with connect() as client:
        rules, muted = client.alerts.rules(), client.alerts.muted()
    if output is Format.json:
        print_json(rules)
        return
    if rules:
        rows = [
            (str(rule.id), ",".join(rule.on), rule.to, _describe_scope(rule), escape(rule.author))
            for rule in rules
        ]
        print_table(("ID", "ON", "TO", "FOR", "AUTHOR"), rows)
    else:
        note("there are no rules: add one with grampus alert add --on failed --to NAME")
    for each in muted:
        until = "" if each.until is None else _time(each.until)
        note(f"{each.workflows} is muted until {until}")


@app.command()
def remove(
    connect: Connect,
    id: Annotated[int, typer.Argument(metavar="ID", help="From `grampus alert list`.")],
) -> None:
    """Remove a rule."""
    with connect() as client:
        client.alerts.remove(id)
    note(f"rule {id} is removed")


@app.command("test")
def send_test(
    connect: Connect,
    to: Annotated[str, typer.Argument(metavar="NAME", help="Name of a connection.")],
    output: Output = Format.text,
) -> None:
    """Send a test message and check that it is delivered.

    Exit codes: 0 it was delivered, 1 delivery failed for at least one recipient."""
    with connect() as client:
        found = client.alerts.test(to)
    if output is Format.json:
        print_json(found)
    elif found.state == "sent" and found.error:
        note(f"{to} accepted the message only in part: {escape(found.error)}")
    elif found.state == "sent":
        name = to.removeprefix("run:")
        note(f"{to} accepted the message" if name == to else f"a run of {name} was started")
    else:
        note(
            "the message was not delivered:"
            f" {escape(found.error) or 'there is no leader to send it'}"
        )
    if output is not Format.json and len(found.refused) > 1:
        for address, answer in found.refused.items():
            note(f"  {escape(address)}: {escape(answer)}")
    if found.state != "sent" or found.error:
        raise typer.Exit(1)


app.command()(snapshot)


@app.command()
def mute(
    connect: Connect,
    workflows: Annotated[
        str, typer.Argument(metavar="PATTERN", help="Workflows: a name, 'etl_*', or '*'.")
    ],
    duration: Annotated[
        str,
        typer.Option(
            "--for", metavar="TIME", help="How long, for example 30m or 2h. Use 0 to unmute."
        ),
    ],
    output: Output = Format.text,
) -> None:
    """Mute the alerts of some workflows for a while.

    What happens in that time is not reported later either."""
    from grampus.cli.times import parse_duration_option

    seconds = parse_duration_option("--for", duration)
    with connect() as client:
        found = client.alerts.mute(workflows, seconds)
        unused = _describe_unused(client, workflows) if seconds else ""
        others = [] if seconds else client.alerts.muted()
    if output is Format.json:
        print_json(found)
    elif found.until is None:
        _note_unmuted(workflows, others)
    else:
        note(f"{workflows} is muted until {found.until.astimezone():%Y-%m-%d %H:%M:%S}")
        if unused:
            note(unused)


def _note_unmuted(pattern: str, others: Iterable[Mute]) -> None:
    """Prints that a mute has ended, and which other ones still cover some of its workflows."""
    left = [each for each in others if patterns_overlap(each.workflows, pattern)]
    note(f"the mute of {pattern} has ended" if left else f"{pattern} is not muted any more")
    for each in left:
        command = f"grampus alert mute '{each.workflows}' --for 0"
        note(f"{each.workflows} is still muted; to unmute it: {command}")


@app.command()
def log(
    connect: Connect,
    to: Annotated[str, typer.Option("--to", metavar="NAME", help="Only this connection.")] = "",
    limit: Annotated[
        int, typer.Option(min=1, metavar="N", help="Number of messages to print.")
    ] = 20,
    output: Output = Format.text,
) -> None:
    """List messages and their delivery status, newest first.

    With -o json each message has its alerts."""
    from grampus.clock import SystemClock

    with connect() as client:
        found = list(client.alerts.log(to, limit))
        waiting = [each for each in client.alerts.waiting() if to in ("", each.to)]
        if output is Format.json:
            print_json([client.alerts.show(each.id) for each in found])
            return
    now = SystemClock().now()
    rows = []
    for each in found:
        tries = f" after {each.tries} tries" if each.tries > 1 else ""
        why = f" ({each.error})" if each.error else ""
        state = "sent in part" if each.state == "sent" and each.error else each.state
        rows.append((ago(each.created, now), each.to, state + tries, each.title + why))
    if rows:
        print_table(("CREATED", "TO", "STATE", "MESSAGE"), rows)
    elif not waiting:
        note("no messages yet")
    for group in waiting:
        what = "1 alert waits" if group.count == 1 else f"{group.count} alerts wait"
        note(f"{what} for the next message to {group.to}")


def _time(when: datetime) -> str:
    return f"{when.astimezone():%Y-%m-%d %H:%M}"
