"""Decides which run a task starts: the newest version of its workflow, with params."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec

from grampus.domain.flow.conditions import Scope
from grampus.domain.flow.start_params import (
    StartParams,
    decode_scope,
    evaluate_start,
    is_quick,
    item_templates,
)
from grampus.domain.workflow import StartWorkflow
from grampus.ledger.runs.commands import COMMAND_LIMIT, Command
from grampus.ledger.runs.flow_commands import DecideTasks, Decision, NewRun
from grampus.ledger.runs.queries.work.open_work import OpenWork
from grampus.ledger.windows.commands import NewWindow, WithWindows
from grampus.scheduler.expressions.evaluator import Evaluator
from grampus.scheduler.expressions.process import StartQuestion

#: Upper limit of the size of a decision in a command, in bytes, without the params of a run.
_BYTES_PER_DECISION = 2_500


async def decide_start(
    evaluator: Evaluator, work: OpenWork, action: StartWorkflow, scope: Scope
) -> Decision:
    """Returns the decision about a task whose condition holds. Raises EvaluationFailed and
    ExpressionFailed."""
    key = work.run, work.index, work.opened
    if work.has_sub_run:
        return Decision(*key, "go")
    if work.started is None:
        return Decision(*key, "fail", f"there is no workflow {action.name}: apply it first")
    items = [] if work.item is None else [msgspec.Raw(work.item)]
    if work.task.dynamic:
        try:
            action, items = _with_params_of_call(action, work.item or b"")
        except (ValueError, RecursionError) as error:
            return Decision(*key, "fail", f"the params of the call are invalid: {error}")
    if not work.outputs and is_quick(action.params, work.started):
        values = msgspec.json.decode(msgspec.json.encode(items))
        found = evaluate_start(action.params, decode_scope(scope), work.started, values)
    else:
        question = StartQuestion(action.params, scope, work.started, items)
        found = await evaluator.ask(question, StartParams)
    if found.params is None:
        return Decision(*key, "fail", found.reason)
    start = NewRun(work.started.version, msgspec.json.encode(found.params))
    return Decision(*key, "go", start=start)


def _with_params_of_call(
    action: StartWorkflow, params: bytes
) -> tuple[StartWorkflow, list[msgspec.Raw]]:
    """Passes the params of a dynamic call as the item, so that they aren't read as templates."""
    given = msgspec.json.decode(params, type=dict[str, object])
    item = msgspec.Raw(msgspec.json.encode(list(given.values())))
    return StartWorkflow(action.name, item_templates(given)), [item]


def with_sub_run_windows(command: Command, found: Sequence[OpenWork]) -> Command | WithWindows:
    """Adds to a command the windows of the runs that it starts, if any."""
    if not isinstance(command, DecideTasks):
        return command
    starting = {(each.run, each.index) for each in command.decisions if each.start is not None}
    windows = tuple(
        NewWindow(work.run, work.index, work.started.window)
        for work in found
        if (work.run, work.index) in starting and work.started and work.started.is_passed
    )
    return WithWindows(command.at, command, windows) if windows else command


def in_commands(decisions: Sequence[Decision]) -> Iterator[tuple[Decision, ...]]:
    """Yields decisions in groups, each of which fits into one command."""
    group, size = list[Decision](), 0
    for decision in decisions:
        needed = _BYTES_PER_DECISION + (len(decision.start.params) if decision.start else 0)
        needed += len(decision.reason.encode())  # The question of an approval can be long.
        if group and size + needed > COMMAND_LIMIT:
            yield tuple(group)
            group, size = [], 0
        group.append(decision)
        size += needed
    if group:
        yield tuple(group)
