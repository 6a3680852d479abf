"""Handler for runs that begin with a task in the middle of the graph. The tasks before it count as
they ended in an earlier run. Since apply version 10, `reruns/` plans them; the rules in this file
apply to older ledgers."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from grampus.domain.flow.rules import TaskEnd
from grampus.domain.reruns.selection import Selection
from grampus.domain.run import TaskState
from grampus.domain.workflow import Task
from grampus.ledger.runs.apply import runs
from grampus.ledger.runs.apply.control import planned_tick
from grampus.ledger.runs.apply.flow import BY_EDIT, BY_HAND, BY_RULE
from grampus.ledger.runs.apply.progress import check_queue
from grampus.ledger.runs.apply.reruns.starting import prepare_rerun
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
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
    if not for_tick:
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
    is_retry = Selection.parse(command.task).unfinished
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
    selection = Selection.parse(command.task)
    trial = command.run if isinstance(command, SubmitTrialPart) else None
    return prepare_rerun(
        tx, command.at, command.run, command.source, graph, selection, command.params, "", trial
    )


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
