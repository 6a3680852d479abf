"""The notes of a deployment that concern several DAG files. Each appears once."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from grampus.domain.airflow.facts import FileFacts
from grampus.domain.airflow.tables import MINOR
from grampus.sdk.checkout.file_rule import listed
from grampus.sdk.deploying.airflow.translation import Folder, Verdict
from grampus.sdk.loading.dag_files import AIRFLOW_FILE
from grampus.system.text_files import display_path

_MAX_PLACES = 3


def missing_variables(files: list[FileFacts], root: Path) -> Iterator[str]:
    readers = defaultdict(list)
    for file in files:
        for name in file.missing:
            readers[name].append(file.path)
    shared = defaultdict(list)
    for name, paths in readers.items():
        shared[tuple(paths)].append(name)
    for (first, *others), names in shared.items():
        use = f"and {len(others)} more file{'s' * (len(others) > 1)} use" if others else "uses"
        at = display_path(str(root / first))
        yield f"{at} {use} defaults for variables that aren't set: {', '.join(names)}"


def read_variables(verdicts: list[Verdict]) -> Iterator[str]:
    dags = [each.dag for each in verdicts if each.workflow and each.dag and each.dag.variables]
    if names := sorted({name for dag in dags for name in dag.variables}):
        yield (
            f"{listed([dag.id for dag in dags])}: variables are read on import ({listed(names)})."
            " Tasks see new values, but if those change DAGs, tasks or schedules, deploy again"
        )


def minor_differences(verdicts: list[Verdict]) -> Iterator[str]:
    dags = defaultdict(set)
    for each in verdicts:
        for finding in each.findings:
            if each.dag and each.workflow and finding.difference == MINOR:
                dags[finding.text].add(each.dag.id)
    for text, ids in dags.items():
        yield f"{', '.join(sorted(ids))}: {text}"


def dags_left_out(files: list[FileFacts], *, has_home: bool) -> Iterator[str]:
    """Names the files whose effects no run can check."""
    if importers := [file.path for file in files if file.imported]:
        yield (
            f"{listed(importers)}: imported DAGs are deployed as their own files create them,"
            " so make any changes there"
        )
    idle = [
        file.path
        for file in files
        if file.has_logic and not file.error and all(x.origin != file.path for x in file.dags)
    ]
    if idle and has_home:
        yield (
            f"{listed(idle)}: no DAG is created here now. If data or files that tasks write add"
            " DAGs later, deploy again"
        )


def lost_emails(verdicts: list[Verdict], folder: Folder) -> Iterator[str]:
    """Names the DAGs that can only be deployed because `no_effect` covers their emails too."""
    dags = defaultdict(set)
    for each in verdicts:
        if each.dag and each.workflow and not folder.lists("no_email", each.dag.id):
            for finding in each.findings:
                if finding.difference == "no_email":
                    dags[finding.text].add(each.dag.id)
    for text, ids in dags.items():
        advice = f"If you don't need emails, add no_email to `accept` in {AIRFLOW_FILE}"
        yield f"{listed(sorted(ids))}: {text}. {advice}"


def missing_homes(files: list[FileFacts]) -> Iterator[str]:
    """Only warns, because a path may be meant for a container that a task starts."""
    uses = {place: home for file in files for place, home in file.missing_homes.items()}
    for home in sorted(set(uses.values())):
        places = [place for place in uses if uses[place] == home]
        more = f" and {len(places) - _MAX_PLACES} more" if len(places) > _MAX_PLACES else ""
        yield (
            f"{home} doesn't exist on the worker, but your code uses it in"
            f" {', '.join(places[:_MAX_PLACES])}{more}. Your project's files are in $AIRFLOW_HOME"
            " instead. With `home: shared` and a pinned Airflow, they are at that path too"
        )


def next_steps(verdicts: list[Verdict], folder: Folder) -> Iterator[str]:
    """Yields what doesn't start by itself, for DAGs that are new to the cluster."""
    for each in verdicts:
        if not each.dag or not each.workflow or each.workflow.name in folder.workflows:
            continue
        if each.dag.timetable:
            yield (
                "new schedules begin paused: pause each DAG in Airflow, then run"
                " `grampus schedule resume NAME --last-run LOGICAL_DATE`, or pass a new capture"
                " with --capture"
            )
        if each.dag.timetable and each.dag.catchup:
            yield "catchup doesn't go back to start_date: for earlier dates, use `grampus backfill`"
        if each.dag.once:
            yield f"@once doesn't start by itself: run `grampus run start {each.workflow.name}`"
