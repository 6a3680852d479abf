"""Reads the decisions that the leader has to make before tasks continue."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from msgspec import Struct

from grampus.domain.datasets.options import partition_templates
from grampus.domain.flow.elements import FIRST_ELEMENT, ITEM_INPUT
from grampus.domain.flow.own_partition_advice import DatedRead
from grampus.domain.flow.start_params import StartedWorkflow
from grampus.domain.run import Value
from grampus.domain.templates.references import References, TemplateError
from grampus.domain.templates.template import references_in
from grampus.domain.workflow import Approve, StartWorkflow, Task
from grampus.ledger.runs.dataset_flow.drafts import find_atomic
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.sub_runs import has_sub_run
from grampus.ledger.runs.queries.windows import read_covered, read_started_workflow, read_window
from grampus.ledger.runs.queries.work.arguments import passed_inputs, stored_arguments
from grampus.ledger.runs.queries.work.dated_reads import find_dated_reads
from grampus.ledger.runs.queries.work.elements import encoded_item
from grampus.ledger.runs.queries.work.task_inputs import input_value


class OpenWork(Struct, frozen=True):
    """A task that waits for a decision, with the values that its expressions can use."""

    run: str
    index: int
    opened: int
    #: See the table `work`.
    kind: str
    task: Task
    workflow: str
    version: int
    params: bytes
    tick: int
    tz: str
    #: States and outputs of the upstream tasks that the expressions mention.
    states: dict[str, str]
    outputs: dict[str, Value]
    #: The previous tick of the schedule, if there is one.
    tick_start: int | None = None
    #: For a task that starts a workflow: that workflow, or None if it does not exist. If
    #: `has_sub_run` is true, the earlier run of the task continues.
    started: StartedWorkflow | None = None
    has_sub_run: bool = False
    #: The value of an element of a `map`, as JSON; None for a task. A pickle is in `outputs`.
    item: bytes | None = None
    #: For a call: the version that came with the caller, and `run_callee.is_replaced`.
    bound: StartedWorkflow | None = None
    is_replaced: bool = False
    #: The arguments that a bound call can pass.
    arguments: dict[str, Value] = {}
    tick_covered: int | None = None
    #: The reads that have to name their date's own partitions.
    dated_reads: Sequence[DatedRead] = ()
    #: True if it writes the drafts of an atomic run.
    writes_drafts: bool = False


def open_work(queries: RunQueries, limit: int) -> list[tuple[str, int, int]]:
    """Returns (run, index of the task, revision) of the oldest open decisions."""
    rows = queries.database.query(
        "SELECT run, idx, opened FROM work WHERE kind != 'wait' ORDER BY opened LIMIT ?", (limit,)
    )
    return [(run, index, opened) for run, index, opened in rows]


def read_work(queries: RunQueries, keys: Sequence[tuple[str, int, int]]) -> list[OpenWork]:
    """Returns those of the given decisions that are still open."""
    return [found for key in keys if (found := _read(queries, *key)) is not None]


def _read(queries: RunQueries, run: str, index: int, opened: int) -> OpenWork | None:
    db = queries.database
    kind = db.value(
        "SELECT kind FROM work WHERE run = ? AND idx = ? AND opened = ?", (run, index, opened)
    )
    if kind is None:
        return None
    row = queries.run_inputs(run)
    graph = None if row is None else queries.graph(row[0], row[1])
    if row is None or graph is None:
        return None
    task, window = graph.task(index), read_window(queries, run, graph.workflow, row[3])
    is_element = index >= FIRST_ELEMENT
    encoding, item = (is_element and encoded_item(queries, run, index)) or ("json", None)
    if graph.is_dynamic:
        item = db.value("SELECT data FROM call WHERE run = ? AND idx = ?", (run, index))
    action, started, goes_on = task.action, None, False
    expressions: list[Any] = [] if is_element else [task.when, task.map]
    expressions += partition_templates(task)
    bound, is_replaced, arguments = None, False, {}
    if isinstance(action, StartWorkflow) and action.call:
        sql = "SELECT callee_version, is_replaced FROM run_callee WHERE run = ? AND callee = ?"
        if callee := db.one(sql, (run, action.name)):
            bound = read_started_workflow(queries, action.name, window, callee[0])
            is_replaced = bool(callee[1])
    if isinstance(action, StartWorkflow) and (is_element or task.map is None):
        started = read_started_workflow(queries, action.name, window)
        goes_on = has_sub_run(db, run, index)
        expressions += [] if goes_on else [action.params]
        if (action.call or graph.is_dynamic) and not goes_on:
            arguments = stored_arguments(queries, run, graph, index)
    if isinstance(action, Approve):
        expressions.append(action.text)
    states, outputs = {}, {}
    try:
        used = references_in(expressions)
    except TemplateError:
        used = References()  # The evaluation then fails, and gives the reason.
    for name in dict.fromkeys((*used.states, *used.outputs)):
        states[name] = db.value(
            "SELECT state FROM task_run WHERE run = ? AND idx = ?", (run, graph.index[name])
        )
    for name in used.outputs:
        value = input_value(queries, run, graph, index, graph.index[name], states[name])
        if value is not None:
            outputs[name] = value
    outputs |= passed_inputs(queries, run, used)
    if encoding == "pickle" and item is not None:
        outputs[ITEM_INPUT] = Value("pickle", item, None, len(item))
    if graph.is_dynamic and partition_templates(task):
        if first := db.value("SELECT item FROM call_item WHERE run = ? AND idx = ?", (run, index)):
            outputs[ITEM_INPUT] = Value("json", first, None, len(first))
    return OpenWork(
        run,
        index,
        opened,
        kind,
        task,
        *row,
        window.tz,
        states,
        outputs,
        window.start,
        started,
        goes_on,
        item,
        bound,
        is_replaced,
        arguments,
        read_covered(queries, run, graph, window),
        find_dated_reads(queries, graph, run, index) if kind == "decide" else (),
        bool(task.writes) and find_atomic(db, run) is not None,
    )
