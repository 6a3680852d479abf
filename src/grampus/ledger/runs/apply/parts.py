"""Handler for runs that begin with a task in the middle of the graph. The tasks before it count as
they ended in an earlier run. Since apply version 10, `reruns/` plans them; the rules in this file
apply to older ledgers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import NamedTuple

import msgspec

from grampus.domain.flow.reused_results import (
    changed_params,
    is_redefined,
    may_read_params,
    used_params,
)
from grampus.domain.flow.rules import TaskEnd
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import TaskState
from grampus.domain.workflow import Task
from grampus.ledger.apply_versions import LATER_RUN_VERSION, RERUN_VERSION, WARNING_VERSION
from grampus.ledger.runs.apply import runs
from grampus.ledger.runs.apply.control import planned_tick
from grampus.ledger.runs.apply.expired_inputs import refuse_expired
from grampus.ledger.runs.apply.flow import BY_EDIT, BY_HAND, BY_RULE
from grampus.ledger.runs.apply.progress import check_queue
from grampus.ledger.runs.apply.reruns.reused_tasks import copy_outcomes, warn_of_params
from grampus.ledger.runs.apply.reruns.starting import prepare_rerun
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.rows.warning_rows import add_warning, copy_warnings
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.trials import is_trial, submit_trial
from grampus.ledger.runs.commands import Refusal, SubmitRun, SubmitTrialPart
from grampus.ledger.runs.flow_commands import SubmitPart
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.later_runs import describe_later_run
from grampus.storage.sqlite import Database

_AnyPart = SubmitPart | SubmitTrialPart


class _Earlier(NamedTuple):
    """The outcome of a task in the earlier run."""

    #: Index of the task in the graph of the earlier run.
    there: int
    end: TaskEnd
    mark: str


#: Stands for a task that the earlier run does not have.
_NONE = _Earlier(-1, TaskEnd(TaskState.WAITING), "")


def submit_part(tx: RunTransaction, command: SubmitPart) -> str | Refusal:
    """Creates a run of a published version that begins with the task that the command names."""
    if (answer := runs.find_repeated(tx, command.run, command.request)) is not None:
        return answer
    if is_trial(tx, command.workflow, command.version):
        text = f"version {command.version} of {command.workflow} was tried and not published"
        return Refusal("conflict", text)
    published = tx.db.one(
        "SELECT name FROM workflow WHERE name = ? AND deleted = 0", (command.workflow,)
    )
    graph = tx.find_graph(command.workflow, command.version)
    if published is None or graph is None:
        return Refusal("not-found", f"there is no workflow {command.workflow}")
    part = _plan_part(tx, command, graph)
    if isinstance(part, Refusal):
        return part
    waiting = check_queue(tx, command.workflow, planned_tick(tx, command.source))
    if waiting.refusal:
        return Refusal("conflict", waiting.refusal)
    submit = SubmitRun(
        command.at, command.run, command.workflow, command.version, command.params,
        command.request, command.priority, command.tick,
    )  # fmt: skip
    # If the earlier run belongs to a planned tick, this run belongs to the same tick.
    schedule = tx.db.value("SELECT schedule FROM run_tick WHERE run = ?", (command.source,))
    for_tick = schedule is not None
    if not for_tick or tx.version < RERUN_VERSION:
        schedule = ""
    runs.create_run(
        tx,
        submit,
        graph,
        waiting.reason,
        planned=for_tick,
        by_user=for_tick,
        schedule=schedule,
        part=part,
    )
    is_retry = tx.version >= LATER_RUN_VERSION and Selection.parse(command.task).unfinished
    if is_retry and (warning := describe_later_run(tx.db, command.source)):
        add_warning(tx, command.run, warning)
    if waiting.reason and waiting.cancel_oldest:
        runs.cancel_oldest(tx, command.at, command.workflow, command.run)
    return "created"


def submit_trial_part(tx: RunTransaction, command: SubmitTrialPart) -> str | Refusal:
    """Creates a trial that begins with the task that the command names."""
    answer = submit_trial(tx, command, partial(_plan_part, tx, command))
    if answer == "created":
        tx.db.execute(
            "INSERT INTO run_window (run, tz, start, schedule)"
            " SELECT ?, tz, start, schedule FROM run_window WHERE run = ?",
            (command.run, command.source),
        )
    return answer


def _plan_part(tx: RunTransaction, command: _AnyPart, graph: Graph) -> runs.Part | Refusal:
    """Decides which tasks the new run takes from the earlier one. Changes nothing yet."""
    if tx.version >= RERUN_VERSION:
        selection = Selection.parse(command.task)
        trial = command.run if isinstance(command, SubmitTrialPart) else None
        return prepare_rerun(
            tx, command.at, command.run, command.source, graph, selection, command.params, "", trial
        )
    earlier = _read_earlier(tx, command, graph)
    if isinstance(earlier, Refusal):
        return earlier
    again = _tasks_to_run(graph, command.task, earlier)
    if refusal := _refuse_missing(command, graph, earlier):
        return refusal
    if refusal := _refuse_earlier_approval(command, graph, earlier, again):
        return refusal
    if refusal := refuse_expired(tx, command.source, graph, again):
        return refusal
    taken = [index for index in range(len(graph.tasks)) if index not in again]
    return runs.Part(
        command.task, command.source, lambda: _take_over(tx, command, graph, earlier, taken)
    )


def _read_earlier(
    tx: RunTransaction, command: _AnyPart, graph: Graph
) -> Sequence[_Earlier] | Refusal:
    """Returns the outcome of each task of `graph` in the earlier run."""
    source = read_run(tx, command.source)
    if source is None:
        return Refusal("not-found", f"there is no run {command.source}")
    if source.workflow != command.workflow:
        text = f"run {source.id} is one of {source.workflow}, not of {command.workflow}"
        return Refusal("conflict", text)
    if graph.is_dynamic or tx.graph(source.workflow, source.version).is_dynamic:
        text = (
            "a dynamic workflow can't begin in the middle. Use @task(cache=True) to reuse results"
        )
        return Refusal("conflict", f"{text}, or `grampus run retry {source.id} --from CALL`")
    if command.task not in graph.index:
        version = f" version {command.version}" if isinstance(command, SubmitPart) else ""
        text = f"{command.workflow}{version} has no task {command.task}"
        return Refusal("not-found", text)
    return _outcomes(tx.db, source.id, tx.graph(source.workflow, source.version), graph)


def reused_tasks(db: Database, source: str, before: Graph, graph: Graph, first: str) -> list[Task]:
    """Returns the tasks whose results a run from `first` on would reuse, as `before`, the graph of
    the run `source`, defines them."""
    earlier = _outcomes(db, source, before, graph)
    again = _tasks_to_run(graph, first, earlier)
    return [before.tasks[each.there] for i, each in enumerate(earlier) if i not in again]


def _outcomes(db: Database, source: str, before: Graph, graph: Graph) -> Sequence[_Earlier]:
    rows = list(
        db.query(
            "SELECT state, started IS NOT NULL, mark FROM task_run WHERE run = ? ORDER BY idx",
            (source,),
        )
    )
    found = []
    for task in graph.tasks:
        index = before.index.get(task.name)
        if index is None:
            found.append(_NONE)
            continue
        state, started, mark = rows[index]
        found.append(_Earlier(index, TaskEnd(TaskState(state), bool(started)), mark))
    return found


def _tasks_to_run(graph: Graph, first: str, earlier: Sequence[_Earlier]) -> set[int]:
    return graph.rules.next_round(
        [each.end for each in earlier],
        lambda index: earlier[index].mark == BY_RULE,
        [graph.index[first]],
        by_hand={i for i, each in enumerate(earlier) if each.mark in (BY_HAND, BY_EDIT)},
    )


def _refuse_missing(command: _AnyPart, graph: Graph, earlier: Sequence[_Earlier]) -> Refusal | None:
    """Refuses a run whose first task depends on a task that the earlier run does not have, or that
    did not succeed there."""
    before, left = set[int](), [graph.index[command.task]]
    while left:
        new = set(graph.upstream[left.pop()]) - before
        before |= new
        left += new
    for index in sorted(before):
        name, (there, end, mark) = graph.tasks[index].name, earlier[index]
        if there < 0:
            text = f"run {command.source} has no task {name}, which comes before {command.task}"
            return Refusal("conflict", f"{text}: begin with {name}")
        is_over = end.state == TaskState.SUCCEEDED
        is_over = is_over or (end.state == TaskState.SKIPPED and mark != "")
        forgiven = end.state in (TaskState.FAILED, TaskState.TIMED_OUT)
        if not is_over and not (forgiven and index in graph.rules.optional):
            text = f"{name} is {end.state} in run {command.source}, and {command.task} needs it"
            return Refusal("conflict", f"{text}: begin with {name}, or before")
    return None


def _refuse_earlier_approval(
    command: _AnyPart, graph: Graph, earlier: Sequence[_Earlier], again: set[int]
) -> Refusal | None:
    """Refuses a run that would go on behind an approval without asking. A yes counts only for its
    own run, because the new one may have other params or another version."""
    for approval in graph.approvals:
        for taken in graph.rules.follow([approval]) - again:
            is_done = earlier[taken].end.state == TaskState.SUCCEEDED
            if is_done and not again.isdisjoint(graph.downstream[taken]):
                name = graph.tasks[approval].name
                text = f"an approval counts only for its own run, and {command.task} depends on one"
                return Refusal("conflict", f"{text}: begin with {name}, or before")
    return None


def _take_over(
    tx: RunTransaction,
    command: _AnyPart,
    graph: Graph,
    earlier: Sequence[_Earlier],
    taken: Sequence[int],
) -> None:
    """Ends the tasks that the new run takes from the earlier run, and copies their outputs."""
    reused = {index: earlier[index].there for index in taken}
    copy_outcomes(tx, command.at, command.run, command.source, graph, reused)
    if tx.version >= WARNING_VERSION:
        _warn_of_reuse(tx, command, graph, reused)


def _warn_of_reuse(
    tx: RunTransaction, command: _AnyPart, graph: Graph, taken: Mapping[int, int]
) -> None:
    """Warns of reused results that the new run might not have produced. `taken` maps the index of
    each such task to its index in the earlier run."""
    run, source = command.run, command.source
    row = tx.db.one("SELECT version, params FROM run WHERE id = ?", (source,))
    assert row is not None
    before = tx.graph(command.workflow, row[0])
    changed = changed_params(msgspec.json.decode(row[1]), msgspec.json.decode(command.params))
    unsure = []
    for index, there in taken.items():
        copy_warnings(tx, (source, there), run, index)
        old = before.tasks[there]
        if used := used_params(old, changed):
            text = f"reuses its result from run {source}, which had a different {', '.join(used)}"
            add_warning(tx, run, text, index=index)
        elif is_redefined(old, graph.tasks[index]):
            text = f"reuses its result from run {source}, although its definition has changed"
            add_warning(tx, run, text, index=index)
        elif changed and may_read_params(old):
            unsure.append(old.name)
    warn_of_params(tx, run, source, unsure, changed)
