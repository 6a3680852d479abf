"""Lets the tasks of a rerun continue from the checkpoints of the earlier run."""

from __future__ import annotations

from grampus.domain.flow.elements import element_index, element_number, task_index
from grampus.domain.reruns.plan import Plan
from grampus.domain.training.checkpoint_paths import CheckpointPaths
from grampus.ledger.runs.apply.reruns.planning import Rerun
from grampus.ledger.runs.apply.rows.booking_rows import read_checkpoints
from grampus.ledger.runs.apply.transaction import RunTransaction


def inherit_checkpoints(tx: RunTransaction, at: int, run: str, rerun: Rerun, plan: Plan) -> None:
    """Binds tasks and elements to the workers that have their checkpoints, which copy them."""
    resumed = {step.earlier: index for index, step in enumerate(plan.steps) if step.resumes}
    starting_over = set(() if rerun.selection.keeps_checkpoints else rerun.selection.names)
    for earlier, (folder, origin) in read_checkpoints(tx.db, rerun.source).items():
        if (index := resumed.get(task_index(earlier))) is None:
            continue
        if (number := element_number(earlier)) is not None:
            index = element_index(index, number)
        if (label := rerun.graph.label(index)) not in starting_over:
            _bind(tx, at, (run, index), label, folder, origin)


def inherit_from_call(
    tx: RunTransaction, at: int, earlier: tuple[str, int], own: tuple[str, int], label: str
) -> None:
    """Does the same for one call of a dynamic run. The pairs are runs and elements."""
    for folder, origin in read_checkpoints(tx.db, *earlier).values():
        _bind(tx, at, own, label, folder, origin)


def _bind(
    tx: RunTransaction, at: int, own: tuple[str, int], label: str, folder: str, origin: str
) -> None:
    paths = CheckpointPaths(f"{own[0]}/{label}-{tx.next_revision()}", origin)
    tx.db.execute(
        "INSERT OR REPLACE INTO restart (run, idx, since, memory, folder, checkpoints, members)"
        " VALUES (?, ?, ?, 0, ?, ?, '[]')",
        (*own, at, folder, paths.text()),
    )
