"""Handler that records the decisions of the leader about tasks that could continue."""

from __future__ import annotations

from grampus.domain.flow.elements import FIRST_ELEMENT, element_index
from grampus.domain.flow.rules import waits_for_leader
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import TaskState
from grampus.domain.workflow import Approve, StartWorkflow
from grampus.ledger.runs.apply.datasets.no_data import link_skipped_reader
from grampus.ledger.runs.apply.datasets.task_commits import withdraw_writes
from grampus.ledger.runs.apply.flow import BY_RULE, Flow
from grampus.ledger.runs.apply.maps import begin_map
from grampus.ledger.runs.apply.progress import end_map, end_task, finish_run_if_done
from grampus.ledger.runs.apply.rows.run_rows import begin_task, make_ready, read_run
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.rows.work_rows import close_work, open_question, open_work
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.work.map_handlers import check_epoch
from grampus.ledger.runs.apply.work.sub_runs import begin_sub_run
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.events import RunSubmitted
from grampus.ledger.runs.flow_commands import AddSelectors, DecideTasks, Decision

#: When the sub-runs that a command has created have this number of tasks, it creates no further
#: one, because all other commands wait for it. The leader decides about the remaining tasks again.
MAX_NEW_TASKS = 10_000


def add_selectors(tx: RunTransaction, command: AddSelectors) -> bool | Refusal:
    """The task's own row comes first, and replaces what an earlier round or leader has stored."""
    if refusal := check_epoch(tx, command.epoch):
        return refusal
    db, run, index = tx.db, command.run, command.index
    if (
        db.value("SELECT opened FROM work WHERE run = ? AND idx = ?", (run, index))
        != command.opened
    ):
        return False
    if index < FIRST_ELEMENT and index in dict(command.rows):
        sql = "DELETE FROM task_selectors WHERE run = ? AND idx >= ? AND idx < ?"
        db.execute(sql, (run, element_index(index, 0), element_index(index + 1, 0)))
    sql = "INSERT OR REPLACE INTO task_selectors VALUES (?, ?, ?)"
    db.executemany(sql, [(run, *row) for row in command.rows])
    return True


def decide_tasks(tx: RunTransaction, command: DecideTasks) -> list[bool] | Refusal:
    if tx.db.value("SELECT value FROM meta WHERE key = 'epoch'") != command.epoch:
        return Refusal("stale-epoch", f"epoch {command.epoch} is over")
    answers, created = list[bool](), 0
    for decision in command.decisions:
        if decision.start is not None and created >= MAX_NEW_TASKS:
            answers.append(False)
            continue
        before = len(tx.batch.events)
        answers.append(_decide(tx, command.at, decision))
        for event in tx.batch.events[before:]:
            if isinstance(event, RunSubmitted):
                created += len(tx.graph(event.workflow, event.version).tasks)
    return answers


def _decide(tx: RunTransaction, at: int, decision: Decision) -> bool:
    """Applies a decision. Returns False if another command has decided, if the task has ended
    meanwhile, or if the decision does not contain a value that is needed now."""
    because = close_work(tx, decision.run, decision.index, decision.opened, "decide")
    if because is None:
        return False
    row = read_run(tx, decision.run)
    assert row is not None
    index, graph = decision.index, tx.graph(row.workflow, row.version)
    task, is_element = graph.task(index), index >= FIRST_ELEMENT
    starts = isinstance(task.action, StartWorkflow) and (is_element or task.map is None)
    if decision.outcome == "go" and starts:
        done = begin_sub_run(tx, at, row, graph, index, decision.start)
        if not done:
            tx.db.execute(
                "INSERT INTO work (run, idx, opened, kind, reason) VALUES (?, ?, ?, 'decide', ?)",
                (row.id, index, decision.opened, because),
            )
        elif decision.reason:
            add_warning(tx, row.id, decision.reason, index=index)
        return done
    if is_element and decision.outcome == "go":  # A call whose partitions have their names now.
        last = tx.db.value("SELECT attempt FROM element WHERE run = ? AND idx = ?", (row.id, index))
        make_ready(tx, at, row, graph, index, TaskState.WAITING, attempt=last + 1, due=at)
        return True
    if is_element:
        end_task(tx, at, row, graph, (index, TaskState.WAITING, TaskState.FAILED), decision.reason)
        return True
    lacks_data = decision.outcome == "skip" and ReasonCode.NO_DATA.is_in(decision.reason)
    if lacks_data:
        if not link_skipped_reader(tx, row.id, graph, index):
            open_work(tx, at, row.id, task.name, index, "decide", because)
            return True
        withdraw_writes(tx, at, row.id, graph, index, own=True)
    flow = Flow(tx, at, row, graph)
    match decision.outcome:
        case "go" if graph.tasks[index].map is not None:
            if decision.reason:
                add_warning(tx, row.id, decision.reason, index=index)
            begin_task(tx, at, row, graph, index)
            end_map(tx, at, row, graph, begin_map(tx, at, row, graph, index, decision.total))
            return True
        case "go" if isinstance(task.action, Approve):
            due = at + task.action.expires
            open_question(tx, at, row.id, task.name, index, decision.reason, due)
        case "go" if waits_for_leader(graph.tasks[index]):
            open_work(tx, at, row.id, graph.tasks[index].name, index, "wait", because)
        case "go":
            flow.make_ready(index, because)
        case "skip":
            skipped = (index, TaskState.WAITING, TaskState.SKIPPED)
            flow.end([skipped], decision.reason, mark=BY_RULE)
        case "fail":
            flow.end([(index, TaskState.WAITING, TaskState.FAILED)], decision.reason)
    finish_run_if_done(tx, at, flow.settle())
    return True
