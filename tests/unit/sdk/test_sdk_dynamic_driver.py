"""A driver against a scripted history: what it sends, when it waits, and where a retry resumes."""

import re
from datetime import UTC, date, datetime
from pathlib import PurePosixPath

import pytest

from grampus.domain.flow.calls import (
    CANCELLATION,
    Call,
    CallOutcome,
    Changes,
    HistoryPage,
    NewCall,
)
from grampus.domain.run import TaskState
from grampus.sdk.dynamic.caller import Caller
from grampus.sdk.dynamic.current import current_caller
from grampus.sdk.dynamic.driver import Driver, Pending
from grampus.sdk.dynamic.execution import execute
from grampus.sdk.dynamic.futures import Cancelled, TaskFailed
from grampus.sdk.dynamic.previews import preview_of
from grampus.sdk.dynamic.replay import Diverged, Halt, Replay
from grampus.sdk.dynamic.targets import key_of
from grampus.sdk.tracing.target import Target
from grampus.tasks.dynamic.arguments import Arguments, OwnFolders


class Script:
    """Gives the next outcome to each request that waits."""

    folders = OwnFolders()
    runs_batches = True

    def __init__(self, *outcomes, recorded=(), is_trial=False):
        self.outcomes, self.recorded, self.is_trial = outcomes, tuple(recorded), is_trial
        self.requests, self.stored = [], []

    def exchange(self, request):
        self.requests.append(request)
        assert len(self.requests) < 50
        calls = self.recorded[request.known_calls :][:1000]
        outcomes = (self.outcomes[request.known_outcomes],) if request.waits else ()
        return HistoryPage(calls, outcomes, is_trial=self.is_trial)

    def store(self, data):
        self.stored.append(len(data))
        return "hash"

    def on_halt(self, halt):
        pass

    @property
    def changes(self):
        return [each.changes for each in self.requests if not each.changes.is_empty]

    @property
    def sent(self):
        return [new for each in self.changes for new in each.calls]


def ok(number):
    return CallOutcome(number, TaskState.SUCCEEDED)


def failed(number):
    return CallOutcome(number, TaskState.FAILED, name=f"fit.{number}", reason="killed")


def fit(x):
    pass


FIT, FIRST = Target(fit, {}), Call("fit", "digest", 0, "a.py:1", "1")
NAMES = {key_of(FIT): "fit"}


def submit(x):
    return current_caller().submit(FIT, ((x,), {}))


def caller_of(script):
    return Caller(Driver(Replay(script)), NAMES)


def map_over(script, count, target=FIT, **options):
    caller = Caller(Driver(Replay(script)), {key_of(target): "fit"})
    return caller.map(target._replace(options=options), range(count), lambda x: ((x,), {}))


@pytest.mark.parametrize("count", [999, 1000, 2001])
def test_a_long_history_is_read_to_its_end(count):
    assert len(Replay(Script(recorded=[FIRST] * count)).calls) == count


@pytest.mark.parametrize(
    ("call", "instead"),
    [
        (Call("load", "digest", 0, "a.py:1", "1"), "load(1) at a.py:1"),
        (Call("fit", "other", 0, "a.py:1", "1"), "fit(1) at a.py:1 with other values"),
        (Call("fit", "digest", 1, "a.py:1", "1"), "fit(1) at a.py:1 at another point"),
    ],
)
def test_a_replay_must_repeat_the_task_the_values_and_the_moment(call, instead):
    replay = Replay(Script(ok(0), recorded=[FIRST]))
    with pytest.raises(Diverged, match=re.escape(f"it called {instead}") + "$"):
        replay.add(NewCall(call))
    with pytest.raises(Diverged, match="it called"):
        replay.next_outcome()


def test_a_recorded_call_may_move_to_another_line_and_is_not_sent_again():
    replay = Replay(script := Script(recorded=[FIRST]))
    moved = NewCall(Call("fit", "digest", 0, "b.py:9"))
    assert [replay.add(moved), replay.add(moved)] == [0, 1]
    replay.flush()
    assert script.changes == [Changes(1, (moved,))]


def test_a_replay_can_neither_wait_nor_end_instead_of_a_recorded_call():
    with pytest.raises(Diverged, match="it skipped that call"):
        Replay(Script(ok(0), recorded=[FIRST])).next_outcome()
    with pytest.raises(Diverged, match="it returned instead"):
        Replay(Script(recorded=[FIRST])).finish("returned", None)


def test_nothing_is_cancelled_until_all_recorded_calls_have_matched():
    replay = Replay(script := Script(recorded=[FIRST, FIRST]))
    replay.cancel(replay.add(NewCall(FIRST)))
    replay.flush()
    assert script.changes == []
    replay.add(NewCall(FIRST))
    replay.flush()
    assert script.changes == [Changes(2, (), (0,))]


@pytest.mark.parametrize(
    ("calls", "size", "cancels", "batches"),
    [
        (1000, 0, 1, [(0, 1000, 1)]),
        (1001, 0, 1001, [(0, 1000, 0), (1000, 1, 1000), (1001, 0, 1)]),
        (5, 65_536, 1, [(0, 2, 0), (2, 2, 0), (4, 1, 1)]),
    ],
)
def test_batches_are_limited_and_cancels_follow_their_calls(calls, size, cancels, batches):
    replay = Replay(script := Script())
    for _ in range(calls):
        replay.add(NewCall(FIRST, data=bytes(size)))
    for number in range(cancels):
        replay.cancel(number)
    replay.flush()
    assert [(each.first, len(each.calls), len(each.cancels)) for each in script.changes] == batches


def test_arguments_over_64_kib_travel_as_a_blob():
    replay = Replay(script := Script())
    for size in (65_536, 65_537):
        replay.add(NewCall(FIRST, data=bytes(size)))
    replay.flush()
    sent = [(len(new.data), new.blob, new.size) for new in script.sent]
    assert (sent, script.stored) == ([(65_536, None, 0), (0, "hash", 65_537)], [65_537])


def test_each_task_has_its_own_limit_and_a_cancelled_call_never_starts():
    driver = Driver(Replay(Script(ok(0), ok(1))))
    calls = [driver.add(Pending(task, "", limit=2)) for task in "aaaaab"]
    assert [each.number for each in calls] == [0, 1, None, None, None, 2]
    driver.cancel(calls[2])
    driver.advance()
    assert [each.number for each in calls] == [0, 1, None, 3, None, 2]


def test_a_call_waits_for_all_its_futures_and_their_order_counts():
    driver = Driver(Replay(script := Script(ok(1), ok(0))))
    a, b = (driver.add(Pending(task, "")) for task in "ab")
    for futures in ((a, b), (b, a)):
        driver.add(Pending("c", "", arguments=Arguments(futures=futures)))
    driver.wait(a)
    *_, one, other = script.sent
    assert (one.inputs, other.inputs, one.call.made_after) == ((0, 1), (1, 0), 2)
    assert one.call.digest != other.call.digest


def test_a_call_fails_with_its_first_future_and_resumes_at_the_earliest_failure():
    driver = Driver(Replay(script := Script(ok(2), failed(1), failed(0))))
    a, b, _ = (driver.add(Pending(task, "")) for task in "abc")
    both = driver.add(Pending("d", "", arguments=Arguments(futures=(a, b))))
    last = driver.add(Pending("e", "", arguments=Arguments(futures=(both,))))
    assert (driver.wait(last), last.position, len(script.sent)) == (failed(0), 1, 3)
    assert [each.task for each in driver.failures if not each.is_handled] == ["e"]
    assert driver.is_idle


def test_a_cancellation_reaches_only_the_unfinished_calls():
    cancellation = CallOutcome(CANCELLATION, TaskState.CANCELLED, reason="by ada")
    driver = Driver(Replay(script := Script(ok(0), cancellation, ok(1), ok(2))))
    *_, held = (driver.add(Pending("a", "", limit=2)) for _ in range(4))
    with pytest.raises(Cancelled, match="by ada"):
        driver.wait(held)
    driver.replay.flush()
    assert [number for each in script.changes for number in each.cancels] == [1, 2]
    with pytest.raises(Cancelled, match="by ada"):
        driver.result_of(held)


@pytest.mark.parametrize(
    ("state", "reason", "text"),
    [
        (TaskState.FAILED, "killed", "fit.0 failed: killed"),
        (TaskState.TIMED_OUT, "", "fit.0 timed out"),
        (TaskState.CANCELLED, "by ada", "fit.0 was cancelled: by ada"),
    ],
)
def test_a_call_that_ends_without_an_exception_raises_task_failed(state, reason, text):
    with pytest.raises(TaskFailed, match=f"^{text}$"):
        caller_of(Script(CallOutcome(0, state, 0, "fit.0", reason))).call(FIT, ((1,), {}))


def test_a_map_stops_at_a_failure_and_raises_the_first_in_its_list():
    script = Script(ok(1), failed(2), failed(0))
    with pytest.raises(TaskFailed, match=r"fit\.0"):
        map_over(script, 5, max_parallel=2)
    assert [new.call.made_after for new in script.sent] == [0, 0, 1]


@pytest.mark.parametrize(("workflow", "most"), [("", 1000), ("sub", 100)])
def test_max_parallel_has_a_range(workflow, most):
    target = FIT._replace(workflow=workflow)
    for limit in (1, most):
        assert map_over(Script(ok(0)), 1, target, max_parallel=limit) == [None]
    for limit in (0, most + 1, True, 2.0):
        with pytest.raises(Halt, match=f"from 1 to {most:,}, not"):
            map_over(Script(), 1, target, max_parallel=limit)


def test_the_params_of_a_called_workflow_can_have_64_kib():
    target = FIT._replace(workflow="sub")
    caller = Caller(Driver(Replay(script := Script())), {"sub": "sub"})
    text = "x" * (65_536 - len('{"x": ""}'))
    caller.submit(target, ((text,), {}))
    assert [len(new.data) for new in script.sent] == [65_536]
    with pytest.raises(Halt, match="larger than 64 KiB"):
        caller.submit(target, ((text + "x",), {}))


@pytest.mark.parametrize(("ms", "delay"), [(-5, 0), (1500, 1500), (10**15, 3650 * 86_400_000)])
def test_a_timer_lasts_from_no_time_to_ten_years(ms, delay):
    caller_of(script := Script(ok(0))).sleep(ms)
    assert [new.delay for new in script.sent] == [delay]


def test_now_is_the_recorded_time():
    script = Script(CallOutcome(0, TaskState.SUCCEEDED, at=86_401_000))
    assert caller_of(script).now() == datetime(1970, 1, 2, 0, 0, 1, tzinfo=UTC)


def failure_of(future):
    with pytest.raises(TaskFailed) as caught:
        future.result()
    return caught.value


def reads_nothing(futures):
    pass


def reads_the_last(futures):
    futures[2].result()


def tolerates_the_first(futures):
    failure_of(futures[1])
    futures[2].result()


def wraps_the_first(futures):
    first, _ = map(failure_of, futures[1:])
    raise ValueError from first


def groups_both(futures):
    raise ExceptionGroup("", [failure_of(futures[2]), failure_of(futures[1])])


def fails_by_itself(futures):
    list(map(failure_of, futures[1:]))
    raise ValueError


@pytest.mark.parametrize(
    ("ending", "error", "positions"),
    [
        (reads_nothing, TaskFailed, [1]),
        (reads_the_last, TaskFailed, [1]),
        (tolerates_the_first, TaskFailed, [2]),
        (wraps_the_first, ValueError, [1]),
        (groups_both, ExceptionGroup, [1]),
        (fails_by_itself, ValueError, []),
    ],
)
def test_a_retry_resumes_at_the_first_failure_that_was_not_tolerated(ending, error, positions):
    script = Script(ok(0), failed(1), failed(2))
    with pytest.raises(error):
        execute(lambda: ending([submit(x) for x in range(3)]), {}, NAMES, script, pytest.fail)
    assert [each.failed_at for each in script.changes if not each.calls] == positions


def test_a_retry_repeats_all_failures_of_a_map():
    def function():
        current_caller().map(FIT, range(3), lambda x: ((x,), {}))

    script = Script(ok(2), failed(1), failed(0))
    with pytest.raises(TaskFailed, match=r"fit\.0"):
        execute(function, {}, NAMES, script, pytest.fail)
    assert script.changes[-1].failed_at == 1


def test_returned_futures_become_their_results():
    found = execute(lambda: {"a": [(submit(1), 2)]}, {}, NAMES, Script(ok(0)), pytest.fail)
    assert found == {"a": [(None, 2)]}


def test_a_result_keeps_the_objects_that_it_has_twice():
    rows = [[1]]
    first, second = execute(lambda: (rows, rows), {}, NAMES, Script(), pytest.fail)
    assert first is second


@pytest.mark.parametrize(
    ("is_trial", "values", "count"), [(True, [1, 2], 1), (True, [1, 1], 0), (False, [1, 2], 0)]
)
def test_only_a_trial_is_replayed_to_warn_about_changing_values(is_trial, values, count):
    warnings, left = [], iter(values)
    script = Script(ok(0), is_trial=is_trial)
    execute(lambda: submit(next(left)), {}, NAMES, script, warnings.append)
    assert (len(warnings), len(script.sent)) == (count, 1)


@pytest.mark.parametrize(
    ("args", "kwargs", "preview"),
    [
        ((1, None), {"day": date(2026, 1, 2)}, "1, None, day=2026-01-02"),
        ((PurePosixPath("a/b"), b"x", 2**127, [[[1]]]), {}, "a/b, <bytes>, <int>, [[[...]]]"),
        ((), {"k" * 78: 1}, "k" * 78 + "=1"),
        ((), {"k" * 79: 1}, "k" * 79 + "…"),
    ],
)
def test_previews_are_short(args, kwargs, preview):
    assert preview_of((args, kwargs)) == preview


def test_a_preview_hides_a_password_before_it_cuts_the_url():
    assert "hunter2" not in preview_of(((f"x://a:hunter2@{'h' * 50}/db",), {}))
