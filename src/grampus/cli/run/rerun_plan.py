"""Prints the plan of a rerun."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.hints import repair_command
from grampus.cli.options import Format
from grampus.cli.output import escape, note, print_json, print_table
from grampus.errors import Refused, UsageError
from grampus.ids import BACKFILL_PREFIX

if TYPE_CHECKING:
    from grampus import Client
    from grampus.sdk.answers import Backfill, DependentRun, RerunPlan

DryRun = Annotated[
    bool, typer.Option("--dry-run", help="Only show what is reused, what runs, and why.")
]
Dependents = Annotated[
    bool,
    typer.Option("--dependents", help="Then rerun whatever used this data, in any workflow."),
]
NO_DEPENDENTS = "no other run depends on it"
_MAX_NAMED = 8


def selected_tasks(names: list[str] | None) -> str | None:
    """Joins the values of a repeated option, as the API takes them."""
    if names and not all(name.strip(", ") for name in names):
        raise UsageError("the name of a task is empty")
    return ",".join(names) if names else None


def print_plan(plan: RerunPlan, output: Format, dependents: bool = False) -> None:
    """Raises Refused afterwards if the rerun couldn't start."""
    if output is Format.json:
        print_json(plan)
    elif plan.steps or plan.obstacle is None:
        code = f"version {plan.version} of {plan.workflow}" if plan.version else "your file"
        note(f"plan for run {plan.source}, with {code}:")
        rows = [(step.name, step.action, step.reason) for step in plan.steps]
        print_table(("CALL" if plan.dynamic else "TASK", "PLAN", "WHY"), rows)
        if plan.omitted:
            note(f"and {plan.omitted:,} more")
        if plan.dynamic:
            note("A call is reused if the function makes it again with the same arguments.")
        print_notes(plan.notes)
        print_plan_warnings(plan.warnings)
        print_dependents(plan.dependents, dependents)
        if dependents and not plan.dependents:
            note(NO_DEPENDENTS)
    if plan.obstacle is not None:
        raise Refused(plan.obstacle)


def summarize_plan(plan: RerunPlan) -> None:
    """Says in a few lines what a rerun that has started does."""
    note(f"continuing run {plan.source} in a new run, with version {plan.version}")
    verbs = {"run": "rerunning", "continue": "rerunning a part of", "reuse": "reusing"}
    for action, verb in verbs.items():
        if names := [step.name for step in plan.steps if step.action == action]:
            note(f"{verb}: {_some_of(names)}")
    remarks = [step for step in plan.steps if step.action == "reuse" and step.reason]
    for step in remarks[:_MAX_NAMED]:
        note(f"  {step.name}: {escape(step.reason)}")
    print_notes(plan.notes)
    print_plan_warnings(plan.warnings)


def print_plan_warnings(texts: Sequence[str]) -> None:
    print_notes([f"warning: {text}" for text in texts])


def print_notes(notes: Sequence[str]) -> None:
    for text in notes:
        note(escape(text))


def print_dependents(runs: Sequence[DependentRun], are_included: bool) -> None:
    if runs:
        note(
            "then rerun:" if are_included else "these runs keep the old data without --dependents:"
        )
    for workflow, reason in dict.fromkeys((each.workflow, each.reason) for each in runs):
        own = [each for each in runs if (each.workflow, each.reason) == (workflow, reason)]
        ids = [each.run or f"{each.tick:%Y-%m-%d %H:%MZ}" for each in own]
        note(f"  {workflow} ({reason}): {_some_of(ids)}")


def name_outdating(plan: RerunPlan) -> None:
    """Says what a rerun without --dependents leaves behind, and how to make up for it."""
    print_dependents(plan.dependents, are_included=False)
    if plan.dependents:
        command = repair_command(plan.workflow)
        note(f"once it has succeeded, this brings their dates up to date: {command}")


def _some_of(names: Sequence[str]) -> str:
    if len(names) <= _MAX_NAMED + 1:
        return ", ".join(names)
    return f"{', '.join(names[:_MAX_NAMED])} and {len(names) - _MAX_NAMED} more"


def find_dependents(client: Client, cause: str) -> list[Backfill]:
    """Returns the backfills that have just started along with a run or backfill."""
    found = [each for each in client.backfills.list(limit=200) if each.cause == cause]
    if not cause.startswith(BACKFILL_PREFIX):  # Earlier retries of a run have the same cause.
        found = [each for each in found if each.created == found[0].created]
    return found[::-1]


def name_dependents(client: Client, cause: str) -> list[Backfill]:
    """Prints and returns them."""
    found = find_dependents(client, cause)
    for each in found:
        what = "its dependents run" if each.only == "outdated" else f"{each.schedule} reruns"
        note(f"{what} afterwards: grampus backfill show {each.id} --watch")
    if not found:
        note(NO_DEPENDENTS)
    return found
