"""Turns what a dynamic workflow function does with tasks into the calls of its driver."""

from __future__ import annotations

import inspect
import json
import os
import threading
import types
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from itertools import count, islice
from typing import Any, NoReturn

from grampus.domain.flow.batches import MAX_BATCH_SIZE, NEEDS_OWN_START, describe_conflict
from grampus.domain.flow.calls import (
    MAX_ARGUMENTS,
    MAX_CALLS,
    MAX_DELAY_MS,
    MAX_INLINE_ARGUMENTS,
    MAX_INPUTS,
    NOW,
    TIMER,
)
from grampus.domain.flow.elements import MAX_PLACES, MAX_STARTED
from grampus.domain.flow.workflow_calls import PASSED
from grampus.domain.scalars.duration import format_duration
from grampus.domain.validation.dynamic import INSTEAD
from grampus.sdk.changes.dynamic_checks import DynamicChecks
from grampus.sdk.dynamic.current import Given
from grampus.sdk.dynamic.driver import Driver, Pending
from grampus.sdk.dynamic.futures import Future
from grampus.sdk.dynamic.large_results import MAX_REFERENCES, LargeResults, Stored, is_large
from grampus.sdk.dynamic.params import ARGUMENT, plain_params
from grampus.sdk.dynamic.passed_on import is_only_passed_on
from grampus.sdk.dynamic.previews import calling_line, preview_of
from grampus.sdk.dynamic.replay import Halt
from grampus.sdk.dynamic.targets import key_of
from grampus.sdk.tracing.lists import known_length, strictly
from grampus.sdk.tracing.marked_templates import has_marked
from grampus.sdk.tracing.target import Target
from grampus.tasks.dynamic.arguments import Arguments, Batch, encode_arguments
from grampus.tasks.results.own_copy import own_copy
from grampus.tasks.values.encoding import without_view


def _items_after(items: Iterable[Any], position: int) -> Sequence[Any]:
    """Returns the next item, if there is one. None stands in for that of an iterator."""
    return items[position + 1 : position + 2] if isinstance(items, list | tuple | range) else [None]


def _in_batches(items: Iterable[Any], size: int) -> Iterator[Batch]:
    # A generator may yield the same object again, with other content.
    take = without_view if isinstance(items, list | tuple | range) else own_copy
    rest, first = map(take, items), 0
    while some := list(islice(rest, size)):
        yield Batch(first, some)
        first += size


class Caller:
    def __init__(
        self, driver: Driver, names: Mapping[str, str], checks: DynamicChecks | None = None
    ) -> None:
        """`names` maps the keys of the targets to the names of their tasks."""
        self._driver, self._names = driver, names
        self._checks = checks
        self._history = driver.replay.history
        self._large = LargeResults(self._history.folders.received)
        self._submitted = count()
        self._thread = os.getpid(), threading.get_ident()

    def refuse(self, text: str) -> NoReturn:
        """Fails the run. An `except` must not mistake this for the failure of a task."""
        line = calling_line()
        self._driver.replay.halt(Halt(f"{line}: {text}" if line else text))

    def call(self, target: Target, given: Given) -> Any:
        """Returns the result, or a coroutine for it if the target is `async`."""
        line = calling_line()
        uses = self._check(target, given, line)

        async def awaited() -> Any:
            call = self._add(target, given, line, uses)
            await self._end_of(call)
            return self._returned([call])[0]

        if inspect.iscoroutinefunction(target.function):
            awaited.__qualname__ = target.function.__qualname__
            return awaited()
        self._driver.wait(call := self._add(target, given, line, uses))
        return self._returned([call])[0]

    def submit(self, target: Target, given: Given) -> Future[Any]:
        line = calling_line()
        call = self._add(target, given, line, self._check(target, given, line))
        self._driver.replay.flush()
        return Future(self, call, next(self._submitted))

    def map(
        self, target: Target, items: Iterable[Any], call_with: Callable[[Any], Given]
    ) -> list[Any]:
        """Starts no more calls after a failure, and raises the one that is first in the list."""
        line, limit = calling_line(), self._limit(target)
        size = self._batch_size(target)
        calls, running, failed = list[Pending](), set[Pending](), list[Pending]()

        def on_end(call: Pending) -> None:
            running.discard(call)
            if call.has_failed:
                failed.append(call)

        items = items.result() if isinstance(items, Future) else items
        if isinstance(items, Stored):
            items = self.result_of(items.call)
        if known_length(items) > (MAX_CALLS - self._driver.replay.made) * (size or 1):
            text = f"this map has too many items, because a run can make {MAX_CALLS:,} calls"
            self.refuse(f"{text}. Let each call handle a batch of items")
        for item in _in_batches(strictly(items), size) if size else strictly(items):
            while len(running) >= limit:
                self._driver.advance()
            if failed:
                break
            position, element = (item.first, item.items[0]) if size else (len(calls), item)
            given, next_items = call_with(element), _items_after(items, position)
            uses = self._check(target, given, line, next_items and call_with(next_items))
            calls.append(call := self._add(target, call_with(item), line, uses))
            running.add(call)
            if call.outcome is None:
                call.callbacks.append(on_end)
            else:
                on_end(call)
        while running:
            self._driver.advance()
        self._driver.replay.flush()
        for call in failed:  # A retry repeats them all.
            call.is_handled, call.position = True, min(call.position, failed[0].position)
        if size:
            results = [result for call in calls for result in self.result_of(call)]
        else:
            results = self._returned(calls)
        if self._checks is not None:
            self._checks.on_mapped(results)
        return results

    def check_options(self, name: str, options: Iterable[str]) -> None:
        """Refuses options that the function sets, because they were fixed when it was published."""
        for option in sorted(set(options) - {"max_parallel", "batch"}):
            if instead := INSTEAD.get(option):
                self.refuse(f"a dynamic workflow has no `{option}`. Remove it, and {instead}")
            self.refuse(
                f"`{option}` can't be set while the workflow runs. Declare a variant at the top"
                f" level of the module, and call that: variant = {name}.options({option}=...)"
            )

    def now(self) -> datetime:
        """Returns the recorded time."""
        self._check_thread()
        outcome = self._driver.wait(self._driver.add(Pending(NOW, calling_line())))
        return datetime.fromtimestamp(outcome.at / 1000, UTC)

    def sleep(self, ms: int) -> None:
        """Waits for a recorded timer, which a replay doesn't repeat."""
        self._driver.wait(self.start_timer(ms))

    def start_timer(self, ms: int) -> Pending:
        self._check_thread()
        ms = min(max(ms, 0), MAX_DELAY_MS)
        return self._driver.add(Pending(TIMER, calling_line(), format_duration(ms), delay=ms))

    def result_of(self, call: Pending) -> Any:
        self._check_thread()
        result = self._driver.result_of(call)
        if is_large(call):
            self._large.add(call, result)
        return result

    def _returned(self, calls: list[Pending]) -> list[Any]:
        """Returns the results of ended calls, without loading large ones that nobody reads here."""
        large = sum(map(is_large, calls))
        stays = 0 < large <= MAX_REFERENCES and is_only_passed_on()
        return [Stored(c) if stays and is_large(c) else self.result_of(c) for c in calls]

    def suspend(self, call: Pending) -> Generator[Any, None, None]:
        from grampus.sdk.dynamic.event_loop import suspend

        return suspend(self._driver, call, self.refuse)

    @types.coroutine
    def _end_of(self, call: Pending) -> Generator[Any, None, None]:
        yield from self.suspend(call)

    def _check_thread(self) -> None:
        if (os.getpid(), threading.get_ident()) != self._thread:
            text = "calls from other threads or processes can't be replayed"
            self.refuse(f"{text}. To run tasks in parallel, use their submit() or map()")

    def _limit(self, target: Target) -> int:
        most = MAX_STARTED if target.workflow else MAX_PLACES
        limit = target.options.get("max_parallel", most)
        if type(limit) is not int or not 1 <= limit <= most:
            self.refuse(f"`max_parallel` takes a number from 1 to {most:,}, not {limit!r}")
        return limit

    def _batch_size(self, target: Target) -> int | None:
        if (size := target.options.get("batch")) is None:
            return None
        if type(size) is not int or not 1 <= size <= MAX_BATCH_SIZE:
            self.refuse(f"`batch` takes a number from 1 to {MAX_BATCH_SIZE:,}, not {size!r}")
        for option in NEEDS_OWN_START:
            if target.options.get(option):
                self.refuse(describe_conflict(option))
        if _needs_item(target):
            self.refuse("the calls of a batch can't name partitions with `item`: remove `batch`")
        return size if self._history.runs_batches else None

    def _check(self, target: Target, given: Given, line: str, next_given: object = None) -> bytes:
        """Checks a call for templates and lost changes, and returns its `later_uses`."""
        if self._checks is None:
            return b""
        if has_marked():
            from grampus.sdk.dynamic.templates import templates_in

            if text := next(templates_in(target, given), None):
                self.refuse(
                    f"template({text[:100]!r}) keeps its braces as an argument in a dynamic"
                    " workflow. To fill it in, make it the default of one of the workflow's params,"
                    " and pass that param"
                )
        return self._checks.later_uses(
            target.function, target.options, given, line, next_given, bool(target.workflow)
        )

    def _add(self, target: Target, given: Given, line: str, uses: bytes = b"") -> Pending:
        self._check_thread()
        # A script that has published its own workflow is imported as a module here.
        name = self._names.get(key_of(target)) or self._names.get(key_of(target, "__main__"))
        if name is None:
            name = target.function.__name__
            self.refuse(
                f"{name} was not found when this workflow was published. Define or import it at"
                f" the top level of the module, and add it: @workflow(dynamic=True, tasks=[{name}])"
            )
        arguments = (
            self._params(target, given, line) if target.workflow else self._encode(name, given)
        )
        call = Pending(
            name, line, preview_of(given), arguments, self._limit(target), later_uses=uses
        )
        if _needs_item(target):
            call.item = self._item(name, target, given)
        return self._driver.add(call)

    def _item(self, name: str, target: Target, given: Given) -> bytes:
        from grampus.sdk.dynamic.call_items import encode_item, first_argument

        fault = f"the first argument of {name} is the `item` that names its partitions, but"
        try:
            value = first_argument(target.function, *given)
        except ValueError as error:
            self.refuse(f"{fault} {error}")
        value = value.result() if isinstance(value, Future) else value
        try:
            return encode_item(value)
        except ValueError as error:
            self.refuse(f"{fault} {error}. Pass a name or a date first")

    def _encode(self, name: str, given: Given) -> Arguments:
        history, (args, kwargs) = self._history, self._large.with_references(given)
        try:
            arguments = encode_arguments(args, kwargs, history.folders)
        except ValueError as error:
            self.refuse(f"an argument of {name} {error}")
        if len(arguments.futures) > MAX_INPUTS:
            self.refuse(f"a call can take {MAX_INPUTS:,} futures. Pass their results instead")
        if len(arguments.data) > MAX_ARGUMENTS:
            text = f"the arguments of {name} are larger than {MAX_ARGUMENTS >> 30} GiB"
            self.refuse(f"{text}. Create them in a task, and pass the future from its submit()")
        return arguments

    def _params(self, target: Target, given: Given, line: str) -> Arguments:
        bound = inspect.signature(target.function).bind(*given[0], **given[1]).arguments
        if key_of(ARGUMENT) not in self._names:
            return self._json_params(target, bound)
        try:
            params = plain_params(target, bound)
        except ValueError as error:
            self.refuse(str(error))
        passed = [name for name in bound if name not in params]
        stored = tuple(self._add(ARGUMENT, ((bound[name],), {}), line) for name in passed)
        data = json.dumps(params | ({PASSED: passed} if passed else {}), ensure_ascii=False)
        return Arguments("json", data.encode(), stored)

    def _json_params(self, target: Target, bound: Mapping[str, Any]) -> Arguments:
        """Versions from before apply version 10 can't pass anything else."""
        values = {
            name: value.result() if isinstance(value, Future) else value
            for name, value in bound.items()
        }
        try:
            data = json.dumps(target.to_params(values), ensure_ascii=False).encode()
        except ValueError as error:
            self.refuse(str(error))
        if len(data) > MAX_INLINE_ARGUMENTS:
            text = f"the params of {target.workflow} are larger than 64 KiB"
            self.refuse(f"{text}. Remove its @workflow to make it a plain helper function")
        return Arguments("json", data)


def _needs_item(target: Target) -> bool:
    if not (target.options.get("reads") or target.options.get("writes")):
        return False
    from grampus.sdk.dynamic.call_items import needs_item

    return needs_item(target.options)
