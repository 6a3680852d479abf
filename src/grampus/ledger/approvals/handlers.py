"""Records answers, sends questions to their channels, and keeps users from going around them.

An open question is a row in `work` of the kind `wait` (`work_rows.open_question`). So it ends with
its task, whatever ends that, and the leader expires it like any other wait.
"""

from __future__ import annotations

from grampus.domain.run import FINAL_TASK, TaskState
from grampus.domain.templates.template import references_in
from grampus.domain.workflow import Approve
from grampus.ledger.alerts.raising import write_alert
from grampus.ledger.alerts.titles import APPROVAL
from grampus.ledger.approvals.commands import AnswerTask
from grampus.ledger.commands import Refusal
from grampus.ledger.runs.apply.flow import BY_RULE, Flow
from grampus.ledger.runs.apply.progress import finish_run_if_done
from grampus.ledger.runs.apply.rows import result_rows
from grampus.ledger.runs.apply.rows.run_rows import read_run
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import TaskWork
from grampus.ledger.runs.flow_commands import CancelTask, SetTask
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.story import with_reason
from grampus.storage.sqlite import Database


def answer_task(tx: RunTransaction, command: AnswerTask) -> TaskState | Refusal:
    row, name = read_run(tx, command.run), command.task
    if row is None:
        return Refusal("not-found", f"there is no run {command.run}")
    graph = tx.graph(row.workflow, row.version)
    asked = tx.db.one(
        "SELECT opened, due FROM work WHERE run = ? AND idx = ? AND kind = 'wait'",
        (row.id, graph.index.get(name)),
    )
    if asked is None or graph.index[name] not in graph.approvals:
        return refuse_closed(tx.db, graph, row.id, name)
    if asked[0] != command.question:
        text = f"{name} has asked again since then. Read its new question before you answer"
        return Refusal("conflict", text)
    if command.at >= asked[1]:
        return Refusal("conflict", f"the question of {name} has expired")
    index, state, mark = graph.index[name], TaskState.FAILED, ""
    if command.output is not None:
        state = TaskState.SUCCEEDED
        result_rows.put_output(
            tx.db, row.id, index, "json", command.output, None, len(command.output)
        )
    elif graph.tasks[index].optional:
        state, mark = TaskState.SKIPPED, BY_RULE
    verb = "declined" if command.output is None else "approved"
    reason = with_reason(f"{verb} by {command.by}", command.reason)
    flow = Flow(tx, command.at, row, graph)
    flow.end([(index, TaskState.WAITING, state)], reason, mark=mark)
    finish_run_if_done(tx, command.at, flow.settle())
    return state


def refuse_closed(db: Database, graph: Graph, run: str, name: str) -> Refusal:
    """Returns why a task has no open question."""
    index = graph.index.get(name)
    if index is None:
        return Refusal("not-found", f"run {run} has no task {name}")
    if index not in graph.approvals:
        return Refusal("conflict", f"{name} is not an approval")
    state, reason = db.one(
        "SELECT state, reason FROM task_run WHERE run = ? AND idx = ?", (run, index)
    )
    if state not in FINAL_TASK:
        return Refusal("conflict", f"{name} hasn't asked yet: grampus run explain {run} {name}")
    return Refusal("conflict", with_reason(f"{name} is {state} already", reason))


def send_questions(tx: RunTransaction, events: list[object]) -> None:
    """Mutes don't apply, because a question that nobody sees makes its run fail."""
    for event in events:
        if isinstance(event, TaskWork) and isinstance(event.question, str):
            row = read_run(tx, event.run)
            assert row is not None
            approve = tx.graph(row.workflow, row.version).tasks[event.index].action
            if isinstance(approve, Approve) and approve.to is not None:
                write_alert(
                    tx, event.at, approve.to, APPROVAL, workflow=row.workflow, run=row.id,
                    task=event.task, text=event.question, duration=approve.expires,
                )  # fmt: skip


def refuse_bypass(tx: RunTransaction, command: SetTask | CancelTask) -> Refusal | None:
    row = read_run(tx, command.run)
    graph = None if row is None else tx.graph(row.workflow, row.version)
    if graph is None or not graph.approvals or command.task not in graph.index:
        return None
    index = graph.index[command.task]
    # What follows a cancelled task runs only if that task is optional.
    if isinstance(command, CancelTask) and index not in graph.rules.optional:
        return None
    rows = tx.db.query(
        "SELECT idx FROM task_run WHERE run = ? AND state = 'SUCCEEDED'", (command.run,)
    )
    succeeded = {each for (each,) in rows}
    text = _describe_missing(graph, index, succeeded, command.run)
    if isinstance(command, SetTask):
        text = text or _describe_shown(graph, command.task, succeeded)
    return Refusal("conflict", text) if text else None


def _describe_missing(graph: Graph, index: int, succeeded: set[int], run: str) -> str:
    """Returns a message if the task is an approval, or depends on one that lacks a yes."""
    name = graph.tasks[index].name
    if index in graph.approvals:
        return f"{name} is an approval, so it takes an answer: grampus run approve {run} {name}"
    seen, left = {index}, [index]
    while left:
        for edge in graph.rules.edges[left.pop()]:
            if edge.kind == "after" or (edge.kind == "either" and succeeded.isdisjoint(edge.group)):
                left += sorted(edge.group - seen)
                seen |= edge.group
    missing = [each for each in graph.approvals if each in seen and each not in succeeded]
    if not missing:
        return ""
    return f"{name} comes after {graph.tasks[missing[0]].name}, which nobody has approved"


def _describe_shown(graph: Graph, name: str, succeeded: set[int]) -> str:
    """Returns a message if somebody has approved a question that showed the task's result."""
    for index in graph.approvals:
        task = graph.tasks[index]
        assert isinstance(task.action, Approve)
        if index in succeeded and name in references_in(task.action.text).tasks:
            return (
                f"{task.name} was approved with the result of {name}. To ask again with a new"
                f" result, retry the run with --from {name}"
            )
    return ""
