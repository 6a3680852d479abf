"""Runs a dynamic workflow function against a history, and decides how it ends."""

from __future__ import annotations

import copy
import inspect
import logging
import operator
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import nullcontext, redirect_stderr, redirect_stdout, suppress
from typing import Any

from grampus.sdk.changes.dynamic_checks import DynamicChecks
from grampus.sdk.dynamic.caller import Caller
from grampus.sdk.dynamic.current import calling_through
from grampus.sdk.dynamic.driver import Driver
from grampus.sdk.dynamic.futures import Future
from grampus.sdk.dynamic.params import to_arguments
from grampus.sdk.dynamic.replay import ADVICE, FinishedHistory, Halt, History, Replay
from grampus.tasks.failure import one_line


def execute(
    function: Callable[..., Any],
    params: Mapping[str, Any],
    names: Mapping[str, str],
    history: History,
    warn: Callable[[str], object],
    checks: DynamicChecks | None = None,
) -> Any:
    """Returns what the function returns, or raises what it raises, or Halt. `names` are those of
    `Caller`. A trial that succeeds is replayed, and `warn` is told if that goes wrong."""
    replay = Replay(history)
    result = _run(function, params, names, replay, checks)
    if replay.kept is not None:
        logging_level = logging.root.manager.disable
        logging.disable()
        try:
            with (
                open(os.devnull, "w") as nowhere,
                redirect_stdout(nowhere),
                redirect_stderr(nowhere),
            ):
                # An exception after the last call doesn't matter here.
                with suppress(Exception):
                    _run(function, params, names, Replay(FinishedHistory(replay)))
        except Halt as halt:
            warn(f"this run couldn't have recovered from a crash: {halt}. {ADVICE}")
        finally:
            logging.disable(logging_level)
    return result


def _run(
    function: Callable[..., Any],
    params: Mapping[str, Any],
    names: Mapping[str, str],
    replay: Replay,
    checks: DynamicChecks | None = None,
) -> Any:
    driver = Driver(replay)
    caller = Caller(driver, names, checks)
    try:
        arguments = to_arguments(function, copy.deepcopy(params))
        with (
            calling_through(caller),
            checks.watching(arguments, caller.refuse) if checks else nullcontext(),
        ):
            result = function(**arguments)
            if inspect.iscoroutine(result):
                from grampus.sdk.dynamic.event_loop import run_coroutine

                result = run_coroutine(result, driver, caller.start_timer, caller.refuse)
        _wait_for_all(driver)
        result = _without_futures(result)
        _raise_unread(driver)
    except KeyboardInterrupt:
        raise
    except BaseException as error:
        _wait_for_all(driver)
        unread = [call.position for call in driver.failures if not call.is_handled]
        raised = {id(call.value): call.position for call in driver.failures}
        failed_at = min([*_positions(error, raised, set()), *unread], default=None)
        replay.finish(f"raised {one_line(error)}", failed_at)
        if isinstance(error, SystemExit) and not error.code:
            _raise_unread(driver)
        raise
    replay.finish("returned", None)
    return result


def _wait_for_all(driver: Driver) -> None:
    if driver.replay.halted is not None:
        raise driver.replay.halted
    driver.interrupt = driver.raise_cancelled
    while not driver.is_idle:
        driver.advance()


def _raise_unread(driver: Driver) -> None:
    for call in driver.failures:
        if not call.is_handled:
            driver.result_of(call)


def _without_futures(value: Any, depth: int = 3) -> Any:
    """Replaces returned futures with their results, also in the outer containers. Containers
    without any stay the same objects, because the result may refer to them twice."""
    if isinstance(value, Future):
        return value.result()
    if depth and type(value) in (list, tuple):
        items = [_without_futures(each, depth - 1) for each in value]
        if not all(map(operator.is_, items, value)):
            return type(value)(items)
    if depth and type(value) is dict:
        items = [_without_futures(each, depth - 1) for each in value.values()]
        if not all(map(operator.is_, items, value.values())):
            return dict(zip(value, items, strict=True))
    return value


def _positions(
    error: BaseException | None, raised: Mapping[int, int], seen: set[int]
) -> Iterator[int]:
    """Yields the positions of the failed calls that have led to an exception."""
    if error is None or id(error) in seen:
        return
    seen.add(id(error))
    if id(error) in raised:
        yield raised[id(error)]
    elif isinstance(error, BaseExceptionGroup):
        for each in error.exceptions:
            yield from _positions(each, raised, seen)
    else:
        yield from _positions(error.__cause__ or error.__context__, raised, seen)
