"""Handler for runs that begin with a task in the middle of the graph. The tasks before it count as
they ended in an earlier run. `reruns/` plans them."""

from __future__ import annotations

from functools import partial

from grampus.domain.reruns.selection import Selection
from grampus.ledger.runs.apply import runs
from grampus.ledger.runs.apply.control import planned_tick
from grampus.ledger.runs.apply.progress import check_queue
from grampus.ledger.runs.apply.reruns.starting import prepare_rerun
from grampus.ledger.runs.apply.rows import run_rows
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.apply.workflows.trials import is_trial, submit_trial
from grampus.ledger.runs.commands import Refusal, SubmitRun, SubmitTrialPart
from grampus.ledger.runs.flow_commands import SubmitPart
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.later_runs import describe_later_run, why_superseded

_AnyPart = SubmitPart | SubmitTrialPart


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
    is_retry = Selection.parse(command.task).unfinished
    if is_retry and (why := why_superseded(tx.db, command.source, graph)):
        return Refusal("conflict", why)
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
    if is_retry and (warning := describe_later_run(tx.db, command.source)):
        add_warning(tx, command.run, warning)
    if waiting.reason and waiting.cancel_oldest:
        runs.cancel_oldest(tx, command.at, command.workflow, command.run)
    return "created"


def submit_trial_part(tx: RunTransaction, command: SubmitTrialPart) -> str | Refusal:
    """Creates a trial that begins with the task that the command names."""
    answer = submit_trial(tx, command, partial(_plan_part, tx, command))
    if answer == "created":
        run_rows.copy_window(tx.db, command.run, command.source)
    return answer


def _plan_part(tx: RunTransaction, command: _AnyPart, graph: Graph) -> runs.Part | Refusal:
    """Decides which tasks the new run takes from the earlier one. Changes nothing yet."""
    selection = Selection.parse(command.task)
    trial = command.run if isinstance(command, SubmitTrialPart) else None
    return prepare_rerun(
        tx, command.at, command.run, command.source, graph, selection, command.params, "", trial
    )
