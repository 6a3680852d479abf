"""Says in the plan of a rerun or backfill which versions of datasets its tasks get."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from grampus.api.reruns.later_writers import find_later_writers
from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.datasets.options import DatasetUse, uses_of
from grampus.domain.datasets.versions import version_name
from grampus.domain.reruns.plan import Plan
from grampus.domain.schedules.schedule_names import workflow_of
from grampus.domain.schedules.tick_names import describe_tick
from grampus.domain.workflow import StartWorkflow, Task
from grampus.ledger.datasets.history import read_undone_dates
from grampus.ledger.datasets.undo_plan import find_obstacle, read_reversals
from grampus.ledger.runs.apply.reruns.planning import Rerun
from grampus.ledger.runs.dataset_flow.drafts import line_of
from grampus.ledger.runs.dataset_flow.inputs import Inputs, read_levels
from grampus.ledger.runs.dataset_flow.ordering import Ordering
from grampus.ledger.runs.dataset_flow.selection import choose
from grampus.ledger.runs.dataset_rows import VersionKey, has_version, is_draft, latest_key, trial_of
from grampus.ledger.runs.partition_rows import read_depth
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.story import listed
from grampus.storage.sqlite import Database

#: The writers of each dataset, in the order of their names.
Written = dict[str, list[DatasetUse]]
#: How many uses of datasets a plan looks at, and how many it describes.
_MAX_USES, _MAX_NOTES = 200, 10
_MAX_DATES = 3
#: The version before a run's published writes. For a trial, it is none to go back to.
_BASE = """
SELECT trial, base FROM dataset_left l WHERE run = ? AND name = ? AND draft = '' AND NOT EXISTS (
    SELECT 1 FROM dataset_write WHERE name = l.name AND version = l.version AND is_undone
) ORDER BY base LIMIT 1
"""
_SAME_DATE = """
SELECT w.top FROM run r CROSS JOIN dataset_write w ON w.workflow = r.workflow AND w.tick = r.tick
WHERE r.id = ? AND w.name = ? AND NOT w.is_undone ORDER BY w.version DESC LIMIT 1
"""
#: The ticks whose writes are part of the latest version, each with the version before it.
_PRESENT = """
SELECT tick, min(parent) FROM dataset_write WHERE name = ? AND workflow = ? AND NOT is_undone
GROUP BY tick
"""


class VersionNotes:
    """Names the older versions that a rerun will read, and the warnings that it will get."""

    def __init__(self) -> None:
        self.notes: list[str] = []
        #: The datasets that the rerun writes itself, so that later tasks get a new version.
        self._written: set[str] = set()
        self._uses = 0
        #: The paths of the writers that keep their results, although an earlier one runs again.
        self.later_writers: list[str] = []

    def add(
        self, queries: RunQueries, rerun: Rerun, ordering: Ordering, plan: Plan, path: str
    ) -> None:
        """Adds the tasks of a run or sub-run."""
        db, graph = queries.database, rerun.graph
        steps = plan.steps if graph.is_dynamic else [plan.steps[i] for i in graph.rules.order()]
        renewed = {x.earlier for x in steps if x.action == "run" and x.earlier is not None}
        self.later_writers += [path + x for x in find_later_writers(graph, ordering, steps)]
        line = line_of(db, rerun.source, above=not rerun.keeps_drafts)
        if rerun.keeps_drafts:
            self.notes.append(
                "This continues from the run's drafts, and publishes them if it succeeds."
            )
        elif rerun.why_dropped:
            self.notes.append(
                f"This can't use the run's drafts, because {rerun.why_dropped}. So it repeats the"
                " writers, and everything after them."
            )
        for step in steps:
            index = graph.index.get(step.name.partition(".")[0])
            if index not in ordering.usages or step.action not in ("run", "continue"):
                continue
            writes = ordering.usages[index].writes
            names = set(graph.datasets_of(index)) - graph.latest_of(index) - self._written
            if step.action == "run" or index not in graph.starts:
                self._written.update(writes)
            for name in sorted(names):
                self._uses += 1
                if step.earlier is None or self._uses > _MAX_USES or len(self.notes) == _MAX_NOTES:
                    break
                levels = read_levels(db, queries.graph, rerun.source, step.earlier)
                inputs = Inputs(db, levels, without=renewed)
                latest = latest_key(db, name, line)
                if read_depth(db, latest) is not None:
                    continue  # No single version describes what it gets.
                key, warning, _ = choose(db, inputs, latest, writes=name in writes)
                if warning:
                    self.notes.append(f"{path}{step.name}: {warning}.")
                elif key != latest and not is_draft(latest.trial):
                    self.notes.append(
                        f"{path}{step.name} reads {version_name(name, key.version)}, which belongs"
                        f" to its run. The latest is {version_name(name, latest.version)}."
                    )


def find_written(queries: RunQueries, tasks: Iterable[Task], visible: Visible) -> Written:
    """Returns the datasets that tasks write, also through the workflows that they start."""
    written, seen, todo = Written(), set[str](), list(tasks)
    while todo:
        task = todo.pop()
        for use in uses_of(task):
            if use.is_write:
                written.setdefault(use.dataset, []).append(use)
        if isinstance(task.action, StartWorkflow) and task.action.name not in seen:
            seen.add(task.action.name)
            if visible.has(task.action.name) and (view := queries.workflow(task.action.name, None)):
                todo += view.definition.tasks
    return dict(sorted(written.items()))


def _built_on_whole(written: Written) -> list[str]:
    """Returns the datasets that some writer gets with all their files."""
    return [
        name
        for name, uses in written.items()
        if not all(x.replaces or x.writes_partitions for x in uses)
    ]


def _notes_on_others(written: Written, empty: Collection[str] = ()) -> list[str]:
    """The datasets in `empty` have no rows that a task could add to."""
    notes, whole = [], _built_on_whole(written)
    for name, uses in written.items():
        if name in whole:
            continue
        if any(use.replaces and not use.partitions for use in uses):
            notes.append(f"This replaces all of dataset {name}.")
        elif all(use.replaces for use in uses):
            notes.append(f"This replaces the partitions that it writes in dataset {name}.")
        elif name not in empty:
            notes.append(
                f"This builds on its partitions of dataset {name}. A date starts without its own"
                " earlier rows, unless it writes @latest."
            )
    return notes[:_MAX_NOTES]


def rerun_notes(queries: RunQueries, run: str, written: Written) -> list[str]:
    return _notes_on_rerun(queries, run, _built_on_whole(written)) + _notes_on_others(written)


def backfill_notes(
    queries: RunQueries, workflow: str, ticks: Collection[int], written: Written
) -> list[str]:
    """`workflow` will run for each of `ticks`."""
    db, whole = queries.database, _built_on_whole(written)
    empty = {name for name in written if not latest_key(db, name, "").version}
    return _notes_on_backfill(queries, workflow, ticks, whole) + _notes_on_others(written, empty)


def _notes_on_rerun(queries: RunQueries, run: str, written: list[str]) -> list[str]:
    """Names the version before the run, for each dataset that it has changed and writes again."""
    db = queries.database
    notes = []
    again = [name for name in written if db.one(_BASE, (run, name))]
    if len(again) > 1 and _can_undo(queries, run, again):
        written = [name for name in written if name not in again]
        notes.append(
            f"{_on_top(again)} To go back to before the run first, which also undoes all later"
            f" writes: grampus dataset undo {run}"
        )
    for name in written[:_MAX_NOTES]:
        if row := db.one(_BASE, (run, name)):
            way_back = _how_to_go_back(db, VersionKey(name, *row), "the run")
            notes.append(_on_top([name]) + ("" if trial_of(db, run) else way_back))
        elif other := db.value(_SAME_DATE, (run, name)):
            notes.append(f"Run {other} has already written this date. {_on_top([name])}")
    return notes


def _can_undo(queries: RunQueries, run: str, names: list[str]) -> bool:
    """Returns True if `dataset undo` would take back exactly these datasets."""
    if trial_of(queries.database, run):
        return False
    reversals = read_reversals(queries.database, run)
    return [each.name for each in reversals] == names and not find_obstacle(queries, reversals)


def _notes_on_backfill(
    queries: RunQueries, workflow: str, ticks: Collection[int], written: list[str]
) -> list[str]:
    if not written:
        return []
    db, wanted = queries.database, set(ticks)
    notes = [
        f"The runs take turns writing {_datasets(written)}, each on top of the latest version. A"
        " cursor in it doesn't go back to their dates."
    ]
    for name in written[:_MAX_NOTES]:
        bases = [base for tick, base in db.query(_PRESENT, (name, workflow)) if tick in wanted]
        if bases:
            notes.append(
                f"Dataset {name} already has what {len(bases):,} of these dates wrote, so a task"
                " that appends adds its rows again."
                + _how_to_go_back(db, VersionKey(name, "", min(bases)), "those dates")
            )
        elif latest := latest_key(db, name, "").version:
            notes.append(
                f"To undo it later: grampus dataset put {name} {version_name(name, latest)}"
            )
    return notes


def undone_notes(
    queries: RunQueries, schedule: str, skipped: Collection[int], written: Written
) -> list[str]:
    """Names the undone dates that a backfill skips, because they have succeeded once."""
    notes, own = [], (schedule, workflow_of(schedule))
    for name in list(written)[:_MAX_NOTES]:
        dates = [
            each
            for each in read_undone_dates(queries, name, ALL_NAMES)
            if each.schedule in own and each.tick in skipped
        ]
        if dates:
            named = ", ".join(describe_tick(*each) for each in dates[:_MAX_DATES])
            more = f" and {len(dates) - _MAX_DATES:,} more" if dates[_MAX_DATES:] else ""
            notes.append(
                f"This skips {named}{more}, whose writes to dataset {name} were undone. To run"
                f" such dates again: grampus backfill start {schedule} --only outdated"
            )
    return notes


def _on_top(names: list[str]) -> str:
    return (
        f"This runs on top of the latest version of {_datasets(names)}, so a task that appends"
        " adds its rows again."
    )


def _how_to_go_back(db: Database, key: VersionKey, what: str) -> str:
    if key.trial or not has_version(db, key):
        return ""
    return (
        f" To go back to before {what} first, which also undoes all later writes:"
        f" grampus dataset put {key.name} {version_name(key.name, key.version)}"
    )


def _datasets(names: list[str]) -> str:
    return f"{'dataset' if len(names) == 1 else 'datasets'} {listed(names)}"
