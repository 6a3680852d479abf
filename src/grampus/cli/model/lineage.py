"""Draws the lineage of a version for `model show`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from grampus.cli.output import short_size
from grampus.cli.times import local_time

if TYPE_CHECKING:
    from grampus.sdk.answers.lineage import Lineage, ServedPeriod, SourceInput, SourceRun

#: How many periods, promotions and tasks the tree shows. `-o json` has all.
MAX_SHOWN = 5
_RELATIONS = {
    "trained": "trained in", "read": "read from", "awaited": "after", "started": "started by",
    "called": "called", "reused": "reused from",
}  # fmt: skip


def draw_lineage(lineage: Lineage) -> list[str]:
    """Returns the lines of a tree below the version; none if nothing is known."""
    branches = [[_period(each)] for each in lineage.periods[:MAX_SHOWN]]
    branches += [
        [f"promoted to {each.alias} by {each.by}, {local_time(each.at)}"]
        for each in lineage.promotions[:MAX_SHOWN]
    ]
    if lineage.source:
        branches.append([f"downloaded from {lineage.source}"])
    branches += [_draw_run(each, lineage) for each in lineage.runs if not each.feeds]
    if lineage.hidden:
        branches.append([f"runs that you may not see: {lineage.hidden}"])
    return list(_join(branches))


def _draw_run(run: SourceRun, lineage: Lineage) -> list[str]:
    head = f"{_RELATIONS.get(run.relation, run.relation)} run {run.run} of {run.workflow}"
    head += f" v{run.version}, {local_time(run.created)}" + " (deleted)" * run.is_deleted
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
        facts.append(f"used {_listed(run.models)}")
    if run.datasets:
        facts.append(f"read {_listed(run.datasets)}")
    facts += map(_input, run.inputs)
    if run.wrote:
        facts.append(f"wrote {_listed(run.wrote)}")
    if run.is_cut:
        facts.append("and more, which weren't recorded")
    before = [_draw_run(each, lineage) for each in lineage.runs if each.feeds == run.run]
    return [head, *_join([[fact] for fact in facts] + before)]


def _input(data: SourceInput) -> str:
    if data.kind != "declared":
        return f"read {data.kind} {data.name}"
    digest = data.digest and f" ({data.digest})"
    return f"declared {data.name}{digest}" + (data.source and f" from {data.source}")


def _join(branches: list[list[str]]) -> Iterator[str]:
    for number, (first, *rest) in enumerate(branches, 1):
        is_last = number == len(branches)
        yield ("└─ " if is_last else "├─ ") + first
        for line in rest:
            yield ("   " if is_last else "│  ") + line


def _period(period: ServedPeriod) -> str:
    verb = "rolled out on" if period.canary else "served by"
    if period.ended is None:
        return f"{verb} {period.service} since {local_time(period.began)}"
    return f"{verb} {period.service} from {local_time(period.began)} to {local_time(period.ended)}"


def _listed(names: list[str]) -> str:
    others = len(names) - MAX_SHOWN
    return ", ".join(names[:MAX_SHOWN]) + (f" and {others} more" if others > 0 else "")
