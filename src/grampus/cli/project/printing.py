"""Prints plans and differences."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from grampus.cli.output import escape, note, paint, print_data
from grampus.domain.datasets.joining import describe_joining
from grampus.errors import Problem

if TYPE_CHECKING:
    from grampus.sdk.answers import DeployedDataset, Deployment, DeploymentChange, FileDiff

_COUNTED = {"files": "with changed files", "same": "unchanged"}
#: If more workflows than this only get new files, they share one line.
_MAX_UNFOLDED = 3
_MAX_NAMED = 5
_COLOURS = {"+": "SUCCEEDED", "-": "FAILED", "@": "RUNNING"}


def diff_lines(
    definition: str, files: Sequence[FileDiff], shown: set[FileDiff] | None = None
) -> Iterator[str]:
    """Yields the differences of one workflow. `shown` collects the files that were printed, so that
    one that many workflows share is printed once."""
    if definition:
        yield from ("--- definition", "+++ definition", *_hunks(definition))
    for file in files:
        path = escape(file.path)
        if not file.diff or (shown is not None and file in shown):
            yield f"{path}: {file.change} ({file.note or 'see above'})"
            continue
        if shown is not None:
            shown.add(file)
        yield "--- /dev/null" if file.change == "added" else f"--- a/{path}"
        yield "+++ /dev/null" if file.change == "removed" else f"+++ b/{path}"
        yield from _hunks(file.diff)


def _hunks(diff: str) -> Iterator[str]:
    for line in diff.removesuffix("\n").split("\n"):
        text = "\t".join(map(escape, line.split("\t")))
        yield paint(text, _COLOURS.get(line[:1], ""), sys.stdout)


def print_dags(result: Deployment) -> None:
    """Prints what differs from Airflow or is refused. A plan also lists the other DAGs."""
    if not result.dags:
        return
    from grampus.domain.airflow.tables import NOTED
    from grampus.sdk.deploying.airflow.problems import blocking_problems

    for dag in result.dags if result.dry_run else ():
        if all(finding.difference in NOTED for finding in dag.findings):
            text = "runs as it is"
            if dag.findings:
                text = "can be deployed, with the differences in the notes"
            print(escape(str(Problem(text, dag.file, dag.line, dag.dag))))
        for finding in dag.findings:
            if finding.accepted and finding.difference not in NOTED:
                print(escape(str(dag.describe(finding))))
    for problem in blocking_problems(result.dags):
        print(escape(str(problem)))
    counts = Counter(dag.status for dag in result.dags)
    left_out = sum(not dag.deployable for dag in result.dags)
    print(
        f"DAGs: {counts['same']} as in Airflow, {counts['differs']} with differences,"
        f" {counts['refused']} refused ({left_out} left out)",
        flush=True,
    )


def print_deployment(result: Deployment, *, is_rollback: bool = False) -> None:
    """Prints a line for all that changes, in a plan with the differences, and a summary."""
    lines, shown = list[str](), set["FileDiff"]()
    folded = [each for each in result.items if _has_only_new_files(each)]
    is_folded = len(folded) > _MAX_UNFOLDED
    for each in result.items:
        if is_folded and _has_only_new_files(each):
            continue
        if each.change != "same" or each.notes:
            lines.append(_headline(each))
            lines += (f"    {escape(text)}" for text in each.notes)
            lines += (f"    {text}" for text in diff_lines(each.definition, each.files, shown))
    if is_folded:
        lines.append(f"changed {len(folded)} workflows (new code or files)")
        files = list(dict.fromkeys(file for each in folded for file in each.files))
        lines += (f"    {text}" for text in diff_lines("", files, shown))
    for dataset in result.datasets:
        if result.dry_run or (dataset.version is None and dataset.writers):
            lines += map(escape, _dataset_lines(dataset))
    counts = Counter(each.change for each in result.items)
    summary = ", ".join(f"{count} {_COUNTED.get(name, name)}" for name, count in counts.items())
    commit = f" {'to' if is_rollback else 'at'} {result.commit[:8]}" if result.commit else ""
    commit += " with uncommitted changes" * result.dirty
    verb = "Plan for" if result.dry_run else "Deployed"
    if is_rollback:
        verb = "Plan to roll back" if result.dry_run else "Rolled back"
    print_data("\n".join([*lines, f"{verb} {result.source}{commit}: {summary}"]))
    # A note explains why pruning has kept something.
    if any(each.change == "gone" and not each.notes for each in result.items):
        note("what is gone from the project stays in the cluster; to remove it, add --prune")
    if result.dry_run:  # Afterward, the workflow's own notes say so.
        warn_of_joining(result)
    if result.dry_run and not result.refusals:
        note("this was a dry run: nothing was changed")


def warn_of_joining(plan: Deployment) -> None:
    for each in plan.datasets:
        for name in each.joining:
            note(escape(f"warning: {name}: {describe_joining(each.name, each.other_writers)}"))


def _dataset_lines(dataset: DeployedDataset) -> Iterator[str]:
    if dataset.version is not None:
        yield f"{'uses':8}dataset {dataset.name}@{dataset.version}"
    else:
        yield f"{'new' if dataset.writers else 'needs':8}dataset {dataset.name}"
    for label, names, count in (
        ("written by", dataset.writers, len(dataset.writers)),
        ("read by", dataset.readers, len(dataset.readers)),
        ("written outside this project by", dataset.other_writers, len(dataset.other_writers)),
        ("deployed into its folder:", dataset.files, dataset.file_count),
    ):
        if names:
            more = f" and {count - _MAX_NAMED:,} more" if count > _MAX_NAMED else ""
            yield f"    {label} {', '.join(names[:_MAX_NAMED])}{more}"


def _has_only_new_files(item: DeploymentChange) -> bool:
    return item.kind == "workflow" and item.change == "files" and not item.notes


def _headline(item: DeploymentChange) -> str:
    line = (
        f"{'changed' if item.change == 'files' else item.change:8}{item.kind} {escape(item.name)}"
    )
    if item.version is not None:
        line += f" v{item.version}"
    details = [escape(item.file), "new code or files" * (item.change == "files")]
    return f"{line} ({text})" if (text := ", ".join(filter(None, details))) else line
