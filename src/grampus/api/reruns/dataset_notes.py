"""Says in the plan of a rerun or backfill which versions of datasets its tasks get."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.access.visible import Visible
from grampus.domain.datasets.latest import written_by
from grampus.domain.datasets.versions import version_name
from grampus.domain.reruns.plan import Plan
from grampus.domain.workflow import StartWorkflow, Task
from grampus.ledger.runs.apply.reruns.planning import Rerun
from grampus.ledger.runs.dataset_flow.inputs import Inputs, read_levels
from grampus.ledger.runs.dataset_flow.ordering import Ordering
from grampus.ledger.runs.dataset_flow.selection import choose
from grampus.ledger.runs.dataset_rows import latest_key, trial_of
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.story import listed

#: How many uses of datasets a plan looks at, and how many it describes.
_MAX_USES, _MAX_NOTES = 200, 10


class VersionNotes:
    """Names the older versions that a rerun will read, and the warnings that it will get."""

    def __init__(self) -> None:
        self.notes: list[str] = []
        #: The datasets that the rerun writes itself, so that later tasks get a new version.
        self._written: set[str] = set()
        self._uses = 0

    def add(
        self, queries: RunQueries, rerun: Rerun, ordering: Ordering, plan: Plan, path: str
    ) -> None:
        """Adds the tasks of a run or sub-run."""
        db, graph = queries.database, rerun.graph
        steps = plan.steps if graph.is_dynamic else [plan.steps[i] for i in graph.rules.order()]
        renewed = {x.earlier for x in steps if x.action == "run" and x.earlier is not None}
        trial = trial_of(db, rerun.source)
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
                latest = latest_key(db, name, trial)
                key, warning = choose(db, inputs, latest, writes=name in writes)
                if warning:
                    self.notes.append(f"{path}{step.name}: {warning}.")
                elif key != latest:
                    self.notes.append(
                        f"{path}{step.name} reads {version_name(name, key.version)}, which belongs"
                        f" to its run. The latest is {version_name(name, latest.version)}."
                    )


def find_written(queries: RunQueries, tasks: Iterable[Task], visible: Visible) -> list[str]:
    """Returns the datasets that tasks write, also through the workflows that they start."""
    names, seen, todo = set[str](), set[str](), list(tasks)
    while todo:
        task = todo.pop()
        names.update(written_by(task))
        if isinstance(task.action, StartWorkflow) and task.action.name not in seen:
            seen.add(task.action.name)
            if visible.has(task.action.name) and (view := queries.workflow(task.action.name, None)):
                todo += view.definition.tasks
    return sorted(names)


def rerun_notes(written: list[str]) -> list[str]:
    if not written:
        return []
    return [
        f"This runs on top of the latest version of {_datasets(written)}, so a task that appends"
        " adds its rows again. To start from an earlier version, go back first:"
        f" grampus dataset put {written[0]} {written[0]}@VERSION"
    ]


def backfill_notes(written: list[str]) -> list[str]:
    if not written:
        return []
    return [
        f"The runs take turns writing {_datasets(written)}, each on top of the latest version. A"
        " cursor in it doesn't go back to their dates, and a task that appends adds its rows again."
    ]


def _datasets(names: list[str]) -> str:
    return f"{'dataset' if len(names) == 1 else 'datasets'} {listed(names)}"
