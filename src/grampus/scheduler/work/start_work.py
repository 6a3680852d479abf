"""Decides which run a task starts: the version of its workflow, and the params."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec
from msgspec.structs import replace

from grampus.domain.flow.conditions import Scope
from grampus.domain.flow.elements import ITEM_INPUT, PARAM_INPUT
from grampus.domain.flow.start_params import (
    NOT_SHOWN,
    StartedWorkflow,
    StartParams,
    decode_scope,
    evaluate_start,
    is_quick,
    item_templates,
)
from grampus.domain.flow.workflow_calls import PASSED, publish_together, too_large_to_show
from grampus.domain.templates.template import references_in
from grampus.domain.values.later_use import DIFFERS
from grampus.domain.workflow import StartWorkflow
from grampus.ledger.runs.commands import COMMAND_LIMIT, Command
from grampus.ledger.runs.flow_commands import DecideTasks, Decision, NewRun
from grampus.ledger.runs.queries.work.open_work import OpenWork
from grampus.ledger.windows.commands import NewWindow, WithWindows
from grampus.scheduler.expressions.evaluator import Evaluator
from grampus.scheduler.expressions.process import StartQuestion

#: Upper limit of the size of a decision in a command, in bytes, without the params of a run.
_BYTES_PER_DECISION = 2_500


def prepare_start(work: OpenWork) -> OpenWork:
    """Returns the work with a template for each param, and with only the outputs that the leader
    has to read. Raises ValueError or RecursionError if a dynamic call has invalid params."""
    if work.task.dynamic and not work.has_sub_run:
        work = _with_params_of_call(work)
    action = work.task.action
    assert isinstance(action, StartWorkflow)
    if work.bound is None:
        return work
    arguments = work.arguments
    large = too_large_to_show(arguments)
    passed = [name for name, x in arguments.items() if x.encoding == "pickle" or name in large]
    work = replace(work, bound=replace(work.bound, passed=tuple(passed), untyped=action.untyped))
    if not large:
        return work
    params = action.params | dict.fromkeys(large, NOT_SHOWN)
    used = references_in([params, work.task.when])
    needed = {*used.outputs, *(name + PARAM_INPUT for name in used.params), ITEM_INPUT}
    return replace(
        work,
        task=replace(work.task, action=replace(action, params=params)),
        outputs={name: x for name, x in work.outputs.items() if name in needed or used.all_params},
    )


def _with_params_of_call(work: OpenWork) -> OpenWork:
    """Passes the params of a dynamic call as the item, so that they aren't read as templates."""
    assert isinstance(work.task.action, StartWorkflow)
    given = msgspec.json.decode(work.item or b"", type=dict[str, object])
    if given.pop(PASSED, []) != list(work.arguments):
        raise ValueError("an argument is missing")
    params = item_templates(given) | {x: f"{{{{ params.{x} }}}}" for x in work.arguments}
    return replace(
        work,
        task=replace(work.task, action=replace(work.task.action, params=params)),
        item=msgspec.json.encode(list(given.values())),
        outputs={name + PARAM_INPUT: value for name, value in work.arguments.items()},
    )


async def decide_start(evaluator: Evaluator, work: OpenWork, scope: Scope) -> Decision:
    """Returns the decision about a prepared task whose condition holds. Raises
    EvaluationFailed and ExpressionFailed."""
    key, action = (work.run, work.index, work.opened), work.task.action
    assert isinstance(action, StartWorkflow)
    if work.has_sub_run:
        return Decision(*key, "go")
    if work.bound is None:
        return await _start_newest(evaluator, work, action, scope)
    if work.is_replaced and not work.bound.passed:
        newest = await _start_newest(evaluator, work, action, scope)
        if newest.start is not None:
            return newest
    if work.is_replaced:
        text = (
            f"the newest version of {action.name} was published on its own and can't take these"
            f" arguments, so only v{work.bound.version} could run. {_together(work, action)}"
        )
        return Decision(*key, "fail", text)
    found = await _evaluate(evaluator, work, action, scope, work.bound)
    if found.params is None:
        return Decision(*key, "fail", found.reason)
    if found.changed:
        advice = "Correct the param's annotation, or pass a whole result"
        return Decision(*key, "fail", f"{DIFFERS}{_describe_changes(action, found)}. {advice}")
    params = msgspec.json.encode({**found.params, PASSED: work.bound.passed})
    return Decision(*key, "go", start=NewRun(work.bound.version, params))


async def _start_newest(
    evaluator: Evaluator, work: OpenWork, action: StartWorkflow, scope: Scope
) -> Decision:
    key = work.run, work.index, work.opened
    if work.started is None:
        advice = f". {_together(work, action)}" if action.call else ": apply it first"
        return Decision(*key, "fail", f"there is no workflow {action.name}{advice}")
    found = await _evaluate(evaluator, work, action, scope, work.started)
    if found.params is None:
        return Decision(*key, "fail", found.reason + advice_on_json(work))
    if action.call and found.changed:
        text = f"{_describe_changes(action, found)}. {_together(work, action)}"
        return Decision(*key, "fail", DIFFERS + text)
    start = NewRun(work.started.version, msgspec.json.encode(found.params))
    return Decision(*key, "go", start=start)


async def _evaluate(
    evaluator: Evaluator,
    work: OpenWork,
    action: StartWorkflow,
    scope: Scope,
    started: StartedWorkflow,
) -> StartParams:
    started = replace(started, classes=action.classes)
    items = [] if work.item is None or ITEM_INPUT in work.outputs else [msgspec.Raw(work.item)]
    if not work.outputs and is_quick(action.params, started):
        values = msgspec.json.decode(msgspec.json.encode(items))
        return evaluate_start(action.params, decode_scope(scope), started, values)
    return await evaluator.ask(StartQuestion(action.params, scope, started, items), StartParams)


def advice_on_json(work: OpenWork) -> str:
    """Returns what to append to the failure of a call that isn't bound, or ""."""
    action = work.task.action
    if not isinstance(action, StartWorkflow) or not action.call or work.bound is not None:
        return ""
    text = "A workflow that was published on its own only takes JSON params"
    return f". {text}. {_together(work, action)}"


def _together(work: OpenWork, action: StartWorkflow) -> str:
    return publish_together(work.workflow, action.name)


def _describe_changes(action: StartWorkflow, found: StartParams) -> str:
    names = ", ".join(f"`{name}`" for name in found.changed[:5])
    return f"{action.name} gets {names} as JSON, which changes the value"


def with_sub_run_windows(command: Command, found: Sequence[OpenWork]) -> Command:
    """Adds to a command the windows of the runs that it starts, if any."""
    if not isinstance(command, DecideTasks):
        return command
    versions = {(x.run, x.index): x.start.version for x in command.decisions if x.start is not None}
    windows = tuple(
        NewWindow(work.run, work.index, started.window)
        for work in found
        for version, started in {x.version: x for x in (work.started, work.bound) if x}.items()
        if versions.get((work.run, work.index)) == version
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
