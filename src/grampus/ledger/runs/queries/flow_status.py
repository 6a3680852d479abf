"""Reads the status of tasks whose start depends on the outcomes of others, for explanations."""

from __future__ import annotations

from grampus.domain.flow.elements import FIRST_ELEMENT, task_index
from grampus.domain.flow.rules import TaskEnd
from grampus.domain.run import RunState, TaskState
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.run_status import FlowStatus
from grampus.ledger.runs.views import RunView
from grampus.storage.sqlite import Database

#: States of tasks that have passed their rules and conditions.
_GOES_ON = (TaskState.READY, TaskState.RUNNING, TaskState.RETRYING)


def read_flow_status(
    db: Database, graph: Graph, view: RunView, index: int, state: TaskState
) -> FlowStatus:
    """Returns the rules and decisions that determine whether a task of a run may start. `index` may
    be that of an element, which shares some of this status with its task."""
    task = task_index(index)
    mark, ruled, hard = db.one(
        "SELECT t.mark, r.ruled, r.hard FROM task_run t JOIN run r ON r.id = t.run"
        " WHERE t.run = ? AND t.idx = ?",
        (view.id, task),
    )
    ending = None
    if mark == "cancel":
        ending = db.value(
            "SELECT at FROM event WHERE run = ? AND kind = 'task.cancelling' AND instr(data, ?) > 0"
            " ORDER BY revision DESC LIMIT 1",
            (view.id, f'"index":{task},'.encode()),
        )
    elif not (ruled and not hard and task in graph.rules.cleaners):
        ending = _run_ending(db, view)
    if not ruled or index >= FIRST_ELEMENT:
        return FlowStatus(ending=ending)
    because, decides = "", False
    if (step := graph.tasks[index].airflow) is not None:
        if state in _GOES_ON and step.rule != "all_success":
            because = f"its trigger rule is {step.rule}"
    elif state in _GOES_ON:
        ends = {up: _read_end(db, view.id, up) for up in graph.upstream[index]}
        because = graph.rules.judge(index, ends.__getitem__).reason
    elif state == TaskState.WAITING:
        opened = db.one(
            "SELECT reason FROM work WHERE run = ? AND idx = ? AND kind = 'decide'",
            (view.id, index),
        )
        decides, because = opened is not None, "" if opened is None else opened[0]
    cleans = graph.rules.cleans[index]
    return FlowStatus(
        is_deciding=decides,
        condition=graph.tasks[index].when or "",
        cleans="" if cleans is None else graph.tasks[cleans].name,
        because=because,
        ending=ending,
    )


def _read_end(db: Database, run: str, index: int) -> TaskEnd:
    state, started = db.one(
        "SELECT state, started IS NOT NULL FROM task_run WHERE run = ? AND idx = ?", (run, index)
    )
    return TaskEnd(TaskState(state), bool(started))


def _run_ending(db: Database, view: RunView) -> int | None:
    """Returns since when the run is CANCELLING, or None."""
    if view.state != RunState.CANCELLING:
        return None
    found: int | None = db.value(
        "SELECT at FROM event WHERE run = ? AND kind = 'run.cancelling'"
        " ORDER BY revision DESC LIMIT 1",
        (view.id,),
    )
    return found
