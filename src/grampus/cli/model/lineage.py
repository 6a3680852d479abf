"""Prints lineage: in `model show`, and for `service models` and `run models`."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, Format, Output, find_run
from grampus.cli.output import escape, note, print_json, print_table, short_size
from grampus.cli.times import parse_time
from grampus.errors import NotFound

if TYPE_CHECKING:
    from grampus.sdk.answers.lineage import Lineage, ServedPeriod, SourceRun

#: How many periods, promotions and tasks the tree shows. `-o json` has all.
MAX_SHOWN = 5
_RELATIONS = {
    "trained": "trained in", "read": "read from", "awaited": "after", "started": "started by",
    "called": "called", "reused": "reused from",
}  # fmt: skip


def service_models(
    connect: Connect,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the service.")],
    at: Annotated[
        str | None,
        typer.Option(metavar="TIME", help="A moment, such as 2026-11-17T14:00 or 3d."),
    ] = None,
    output: Output = Format.text,
) -> None:
    """List the model versions that a service has served.

    To follow one back to its code and data, run: grampus model show NAME@VERSION"""
    from grampus.clock import SystemClock

    now = datetime.fromtimestamp(SystemClock().now() / 1000).astimezone()
    moment = None if at is None else parse_time("--at", at, now)
    with connect() as client:
        periods = client.models.served_by(name, at=moment)
        if not periods and moment is None:
            client.service(name).info()  # Raises NotFound for a misspelled name.
    if output is Format.json:
        print_json(periods)
    elif not periods:
        note(f"no model is recorded for {escape(name)}{' at that time' if moment else ''}")
    else:
        rows = [
            (
                f"{each.model}@{each.version}" + " (rollout)" * each.canary,
                each.alias,
                each.promoted_by,
                _time(each.began),
                "now" if each.ended is None else _time(each.ended),
            )
            for each in periods
        ]
        print_table(("MODEL", "ALIAS", "PROMOTED BY", "FROM", "UNTIL"), rows)


def run_models(
    connect: Connect,
    run: Annotated[
        str, typer.Argument(metavar="RUN", help="A run, or the whole ID of a deleted one.")
    ],
    output: Output = Format.text,
) -> None:
    """List the models that come from a run, and who serves them."""
    with connect() as client:
        try:
            found = client.models.from_run(find_run(client, run).id)
        except NotFound:
            if not (found := client.models.from_run(run)):
                raise
    if output is Format.json:
        print_json(found)
    elif not found:
        note("no model comes from this run")
    else:
        rows = [
            (
                f"{each.model}@{each.version}",
                "trained it" if each.trained else "upstream",
                ", ".join(each.aliases),
                ", ".join(each.services),
            )
            for each in found
        ]
        print_table(("MODEL", "THIS RUN", "ALIASES", "SERVED BY"), rows)


def draw_lineage(lineage: Lineage) -> list[str]:
    """Returns the lines of a tree below the version; none if nothing is known."""
    branches = [[_period(each)] for each in lineage.periods[:MAX_SHOWN]]
    branches += [
        [f"promoted to {each.alias} by {each.by}, {_time(each.at)}"]
        for each in lineage.promotions[:MAX_SHOWN]
    ]
    branches += [_draw_run(each, lineage) for each in lineage.runs if not each.feeds]
    if lineage.hidden:
        branches.append([f"runs that you may not see: {lineage.hidden}"])
    return list(_join(branches))


def _draw_run(run: SourceRun, lineage: Lineage) -> list[str]:
    head = f"{_RELATIONS.get(run.relation, run.relation)} run {run.run} of {run.workflow}"
    head += f" v{run.version}, {_time(run.created)}" + " (deleted)" * run.is_deleted
    facts = []
    if run.commit:
        changes = " with uncommitted changes" * run.dirty
        facts.append(f"commit {run.commit[:12]}{run.branch and f' on {run.branch}'}{changes}")
    if run.image:
        facts.append(f"image {run.image}")
    if run.packages:
        facts.append(f"packages {_listed(run.packages)}")
    tasks = [f"{t.name} ({short_size(t.size)})" if t.hash else t.name for t in run.tasks]
    facts.append(f"tasks {_listed(tasks)}")
    if run.models:
        facts.append(f"applied {_listed(run.models)}")
    if run.is_cut:
        facts.append("and more, which weren't recorded")
    before = [_draw_run(each, lineage) for each in lineage.runs if each.feeds == run.run]
    return [head, *_join([[fact] for fact in facts] + before)]


def _join(branches: list[list[str]]) -> Iterator[str]:
    for number, (first, *rest) in enumerate(branches, 1):
        is_last = number == len(branches)
        yield ("└─ " if is_last else "├─ ") + first
        for line in rest:
            yield ("   " if is_last else "│  ") + line


def _period(period: ServedPeriod) -> str:
    verb = "rolled out on" if period.canary else "served by"
    if period.ended is None:
        return f"{verb} {period.service} since {_time(period.began)}"
    return f"{verb} {period.service} from {_time(period.began)} to {_time(period.ended)}"


def _listed(names: list[str]) -> str:
    others = len(names) - MAX_SHOWN
    return ", ".join(names[:MAX_SHOWN]) + (f" and {others} more" if others > 0 else "")


def _time(moment: datetime) -> str:
    return f"{moment.astimezone():%Y-%m-%d %H:%M:%S}"
