"""A cancelled call has ended before its caller continues."""

import asyncio
from asyncio import gather
from contextlib import suppress

import pytest

from grampus.domain.flow.calls import CANCELLATION, NOW, TIMER, CallOutcome, HistoryPage
from grampus.domain.run import TaskState
from grampus.sdk.dynamic.current import current_caller
from grampus.sdk.dynamic.driver import Driver
from grampus.sdk.dynamic.execution import execute
from grampus.sdk.dynamic.futures import Cancelled, TaskFailed
from grampus.sdk.dynamic.targets import key_of
from grampus.sdk.tracing.target import Target
from grampus.tasks.dynamic.arguments import OwnFolders


def step(name):
    pass


STEP = Target(step, {})


def submit(name):
    return current_caller().submit(STEP, ((name,), {}))


class SlowWrites:
    """A history in which a write ends only if it was cancelled and nothing else can end. If nobody
    cancels it, the run is cancelled."""

    folders = OwnFolders()
    runs_batches = True

    def __init__(self):
        self.calls, self.outcomes, self.open, self.cancelled = [], [], {}, set()
        #: How many writes were running when each call was made.
        self.writes_at = {}

    def exchange(self, request):
        for new in request.changes.calls:
            name = new.call.task if new.call.task in (NOW, TIMER) else new.call.preview.strip("'")
            self.writes_at[name] = list(self.open.values()).count("write")
            self.open[len(self.calls)] = name
            self.calls.append(new.call)
        self.cancelled.update(request.changes.cancels)
        if request.waits and request.known_outcomes == len(self.outcomes):
            self.outcomes.append(self.end_one())
        calls, outcomes = self.calls[request.known_calls :], self.outcomes[request.known_outcomes :]
        return HistoryPage(tuple(calls), tuple(outcomes))

    def end_one(self):
        quick = [number for number, name in self.open.items() if name != "write"]
        for number in quick + sorted(self.cancelled & set(self.open)):
            state = TaskState.FAILED if self.open.pop(number) == "fail" else TaskState.SUCCEEDED
            return CallOutcome(number, TaskState.CANCELLED if number in self.cancelled else state)
        return CallOutcome(CANCELLATION, TaskState.CANCELLED)

    def on_halt(self, halt):
        pass

    def play(self, function):
        with suppress(Cancelled, TimeoutError, TaskFailed, ExceptionGroup):
            execute(function, {}, {key_of(STEP): "step"}, self, pytest.fail)


async def call(name):
    await submit(name)


async def run_cancelled():
    submit("write")
    await gather(submit("write"), call("write"))


async def run_cancelled_in_a_blocking_call():
    submit("write").result()


async def wait_for():
    await asyncio.wait_for(submit("write"), 5)


async def no_time_left():
    await asyncio.wait_for(submit("write"), 0)


async def two_timeouts():
    async with asyncio.timeout(5), asyncio.timeout(6):
        await submit("write")


async def gathered():
    await asyncio.wait_for(gather(asyncio.Event().wait(), call("write"), wait_for()), 1)


async def task_group():
    async with asyncio.TaskGroup() as group:
        for name in ("write", "write", "fail"):
            group.create_task(call(name))


async def race():
    tasks = [asyncio.create_task(call(name)) for name in ("write", "quick")]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    tasks[0].cancel()


async def race_of_three():
    """The call that is cancelled last ends first."""
    tasks = [asyncio.create_task(call(name)) for name in ("write", "write", "quick")]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    tasks[1].cancel()
    tasks[0].cancel()


def blocking():
    try:
        submit("write")
        submit("write").result()
    finally:
        submit("unlock").result()


def then_unlock(body):
    async def function():
        try:
            await body()
        finally:
            await submit("unlock")

    return pytest.param(function, id=body.__name__)


BODIES = (
    run_cancelled, run_cancelled_in_a_blocking_call, wait_for, no_time_left, two_timeouts, gathered,
    task_group, race, race_of_three,
)  # fmt: skip


@pytest.mark.parametrize("function", [blocking, *map(then_unlock, BODIES)])
@pytest.mark.parametrize("is_old", [False, True])
def test_cleanup_follows_the_last_write_and_any_history_replays(function, is_old, monkeypatch):
    history = SlowWrites()
    with monkeypatch.context() as patch:
        if is_old:
            patch.setattr(Driver, "waits_for_cancelled", lambda _: False)
        history.play(function)
    assert bool(history.writes_at["unlock"]) == is_old
    recorded = [each for each in history.calls if each.task == "step"]
    history.play(function)
    assert [each for each in history.calls if each.task == "step"] == recorded


def test_other_coroutines_go_on_while_a_call_ends():
    async def other():
        for _ in range(3):
            await asyncio.sleep(9)
        await submit("other")

    async def function():
        await gather(wait_for(), other(), return_exceptions=True)

    history = SlowWrites()
    history.play(function)
    assert history.writes_at["other"] == 1
