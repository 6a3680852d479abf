"""What the leader does for tasks when one of them cannot go on."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any

import pytest

from grampus.domain.flow.conditions import Condition
from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.domain.run import IN_MEMORY_LIMIT, TaskState, Value
from grampus.domain.workflow import Shell, StartWorkflow, Task
from grampus.errors import NotFound
from grampus.ledger.runs.apply.work import decisions
from grampus.ledger.runs.commands import SubmitRun
from grampus.ledger.runs.flow_commands import AddItems, DecideTasks, Decision
from grampus.ledger.runs.queries.work.open_work import OpenWork, open_work, read_work
from grampus.scheduler.expressions.evaluator import EvaluationFailed
from grampus.scheduler.work import background_work, map_work, work_driver
from grampus.scheduler.work.background_work import BackgroundWork, StillUnderWay
from grampus.scheduler.work.map_work import do_map_work
from grampus.scheduler.work.outputs import MAX_WAIT_MS, OutputLost, TaskOutputs
from grampus.scheduler.work.work_driver import WorkDriver
from tests.support.worlds.work_leader import ENOUGH, Leader


def test_an_output_that_cannot_be_read_holds_up_only_its_own_task(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(work_driver, "MAX_DECISIONS", 1)
    monkeypatch.setattr(work_driver, "RETRY_S", 0.01)
    leader = Leader()
    book = leader.book
    leader.apply(
        "flow", Task("a", Shell("x")), Task("b", Shell("x"), when="{{ tasks.a.output.n > 1 }}")
    )
    stored = {"lost": Value("json", None, "h", 7), "good": Value("json", ENOUGH, None, 7)}
    for n, (run, output) in enumerate(stored.items(), 1):
        book.do(SubmitRun(1, run, "flow", 1, b"{}", run, 0, 1))
        book.start(run)
        book.end(n, output=output)

    async def settle(run: str) -> None:
        async with asyncio.timeout(30):
            while book.task(run, 1) == TaskState.WAITING:
                await leader.has_proposed.wait()
                leader.has_proposed.clear()

    async def lead() -> None:
        blobs, propose = lambda: leader, leader.propose
        made: Any = WorkDriver(leader, leader, leader, book.queries, blobs, propose)  # type: ignore[arg-type]
        driver = leader.driver = made
        running = asyncio.create_task(driver.run(book.epoch))
        await settle("good")
        assert book.task("lost", 1) == TaskState.WAITING
        await settle("lost")
        driver.stop()
        await running

    asyncio.run(lead())
    assert [book.task(run, 1) for run in stored] == [TaskState.READY] * 2
    assert leader.reads == 4
    assert [each.getMessage() for each in caplog.records] == [
        "b of run lost goes on later: the output of a cannot be read now: b could not be asked"
    ]


@pytest.mark.parametrize("is_map", [True, False])
def test_servers_that_do_not_answer_hold_up_only_work_that_needs_them(
    is_map: bool, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(background_work, "PATIENCE_S", 0.01)
    leader = Leader()
    book = leader.book
    if is_map:
        a_collection(leader)
    else:
        condition = "{{ tasks.a.output.n > 1 }}"
        leader.apply("flow", Task("a", Shell("x")), Task("b", Shell("x"), when=condition))
        book.do(SubmitRun(1, "run", "flow", 1, b"{}", "run", 0, 1))
        book.start("run")
        book.end(1, output=Value("json", None, "h", 7))
    slow = int(not is_map)
    leader.apply("quick", Task("a", Shell("x"), when="{{ run.version > 0 }}"))
    before = book.task("run", slow)

    async def settle(run: str, index: int, state: TaskState) -> None:
        while book.task(run, index) == state:
            await leader.has_proposed.wait()
            leader.has_proposed.clear()

    async def lead() -> None:
        leader.answers = asyncio.Event()
        made: Any = WorkDriver
        delays: dict[object, str] = {}
        driver = leader.driver = made(
            leader, leader, leader, book.queries, lambda: leader, leader.propose, delays
        )
        running = asyncio.create_task(driver.run(book.epoch))
        async with asyncio.timeout(30):
            await leader.is_asked.wait()
            await leader.propose(SubmitRun(1, "other", "quick", 1, b"{}", "other", 0, 1))
            await settle("other", 0, TaskState.WAITING)
            assert book.task("run", slow) == before
            assert list(delays.values()) == ["the outputs that it needs are still being read"]
            leader.answers.set()
            await settle("run", slow, before)
            driver.stop()
            await running

    asyncio.run(lead())
    assert book.task("run", slow) == (TaskState.SUCCEEDED if is_map else TaskState.READY)
    assert leader.reads == 1
    assert caplog.records == []


def test_work_in_the_background_is_limited_and_ends_with_its_run(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(background_work, "PATIENCE_S", 0)
    monkeypatch.setattr(background_work, "MAX_UNDER_WAY", 2)
    ended: list[str] = []

    async def hang(run: str) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            ended.append(run)

    async def work() -> None:
        background = BackgroundWork(lambda key: None)
        async with background:
            for run, text in ("a", "being read"), ("b", "being read"), ("c", "it waits"):
                with pytest.raises(StillUnderWay, match=text):
                    await background.result((run, 0, 1), 0, partial(hang, run))
            background.drop({("a", 0, 1)})
            with pytest.raises(StillUnderWay, match="being read"):
                await background.result(("c", 0, 1), 0, partial(hang, "c"))
            assert ended == ["a"]
        assert sorted(ended) == ["a", "b", "c"]

    asyncio.run(asyncio.wait_for(work(), 30))


def test_slow_expressions_of_one_workflow_do_not_hold_up_others(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    leader = Leader()
    book = leader.book

    class Evaluator:
        """Each question takes two seconds."""

        async def ask(self, question: Any, answer: object) -> Condition:
            leader.ms += 2_000
            return Condition("go")

        async def stop(self) -> None:
            pass

    monkeypatch.setattr(work_driver, "Evaluator", Evaluator)
    leader.apply("slow", Task("a", Shell("x"), when="{{ range(9) | sum > 0 }}"))
    leader.apply("quick", Task("a", Shell("x"), when="{{ run.version > 0 }}"))
    runs = [*(f"slow{n}" for n in range(4)), "quick"]
    for run in runs:
        book.do(SubmitRun(1, run, run.rstrip("0123"), 1, b"{}", run, 0, 1))
    order: list[str] = []

    async def propose(*commands: Any) -> list[object]:
        order.extend(each.run for command in commands for each in command.decisions)
        if len(order) == len(runs):
            driver.stop()
        return await leader.propose(*commands)

    made: Any = WorkDriver
    driver = made(leader, leader, leader, book.queries, lambda: leader, propose)
    asyncio.run(asyncio.wait_for(driver.run(book.epoch), 30))
    assert order == ["slow0", "quick", "slow1", "slow2", "slow3"]


def test_an_output_that_is_nested_too_deeply_fails_only_its_condition() -> None:
    leader = Leader()
    book = leader.book
    leader.apply(
        "flow", Task("a", Shell("x")), Task("b", Shell("x"), when="{{ tasks.a.output.n }}")
    )
    book.do(SubmitRun(1, "run", "flow", 1, b"{}", "run", 0, 1))
    book.start("run")
    deep = b'{"n":' + 2_000 * b"[" + 2_000 * b"]" + b"}"
    book.end(1, output=Value("json", deep, None, len(deep)))

    async def lead() -> None:
        driver = leader.make_driver()
        running = asyncio.create_task(driver.run(book.epoch))
        await leader.has_proposed.wait()
        driver.stop()
        await running

    asyncio.run(asyncio.wait_for(lead(), 30))
    reason = book.queries.database.value(
        "SELECT reason FROM task_run WHERE run = 'run' AND idx = 1"
    )
    assert (book.task("run", 1), reason) == (TaskState.FAILED, "when: a value is nested too deeply")


def test_runs_for_which_one_command_has_no_room_are_started_by_the_next(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(decisions, "MAX_NEW_TASKS", 1)
    leader = Leader()
    book = leader.book
    leader.apply("load", Task("a", Shell("x")))
    leader.apply("all", *(Task(name, StartWorkflow("load")) for name in "abc"))

    async def lead() -> None:
        driver = leader.make_driver()
        running = asyncio.create_task(driver.run(book.epoch))
        await asyncio.sleep(0)  # The driver finds no work, and waits for events.
        await leader.propose(SubmitRun(1, "run", "all", 1, b"{}", "run", 0, 1))
        while any(book.task("run", index) == TaskState.WAITING for index in range(3)):
            leader.has_proposed.clear()
            await leader.has_proposed.wait()
        driver.stop()
        await running

    asyncio.run(asyncio.wait_for(lead(), 30))
    assert [book.task("run", index) for index in range(3)] == [TaskState.RUNNING] * 3


def test_work_is_tried_again_while_other_work_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    leader = Leader()
    book = leader.book

    class Evaluator:
        """Each question takes two seconds."""

        async def ask(self, question: Any, answer: object) -> Condition:
            leader.ms += 2_000
            return Condition("go")

        async def stop(self) -> None:
            pass

    monkeypatch.setattr(work_driver, "Evaluator", Evaluator)
    leader.apply(
        "away", Task("a", Shell("x")), Task("b", Shell("x"), when="{{ tasks.a.output.n > 1 }}")
    )
    book.do(SubmitRun(1, "away", "away", 1, b"{}", "away", 0, 1))
    book.start("away")
    book.end(1, output=Value("json", None, "h", 7))  # It can be read from the fourth time on.
    leader.apply("slow", Task("a", Shell("x"), when="{{ range(9) | sum > 0 }}"))
    for n in range(9):
        book.do(SubmitRun(1, f"slow{n}", "slow", 1, b"{}", f"slow{n}", 0, 1))
    order: list[str] = []

    async def propose(*commands: Any) -> list[object]:
        order.extend(each.run for command in commands for each in command.decisions)
        if len(order) == 10:
            driver.stop()
        return await leader.propose(*commands)

    made: Any = WorkDriver
    driver = made(leader, leader, leader, book.queries, lambda: leader, propose)
    asyncio.run(asyncio.wait_for(driver.run(book.epoch), 30))
    assert order.index("away") == 3


def test_results_of_a_run_that_was_deleted_are_not_collected() -> None:
    leader = Leader()
    task = Task("a", Shell("x"), map="{{ [1] }}")
    work = OpenWork("gone", 0, 1, "collect", task, "flow", 1, b"{}", 0, "UTC", {}, {})
    assert asyncio.run(collected(leader, work)) is None


async def collected(leader: Any, work: OpenWork) -> Any:
    return await do_map_work(leader, leader, 1, work, TaskOutputs(lambda: leader, leader), leader)


LARGE = Value("json", None, "h", 7)


def a_collection(leader: Leader, *tasks: Task, output: Value = LARGE) -> OpenWork:
    """Returns the work to collect the results of a `map` whose only element has this output."""
    leader.apply("flow", Task("m", Shell("x"), map="{{ [1] }}"), *tasks)
    leader.book.do(SubmitRun(1, "run", "flow", 1, b"{}", "run", 0, 1))
    work, decider = only_work(leader), leader.book.epoch
    leader.book.do(AddItems(1, decider, "run", 0, work.opened, 0, ((1, b"[1]"),)))
    leader.book.do(DecideTasks(1, decider, (Decision("run", 0, work.opened, "go", total=1),)))
    leader.book.start("run", FIRST_ELEMENT)
    leader.book.end(1, output=output)
    return only_work(leader)


def only_work(leader: Leader) -> OpenWork:
    queries = leader.book.queries
    (work,) = read_work(queries, open_work(queries, 9))
    return work


@pytest.mark.parametrize("is_used", [True, False])
def test_a_lost_result_of_an_element_fails_the_map(is_used: bool) -> None:
    leader = Leader()
    leader.error = NotFound("no server has it")
    last = [Task("b", Shell("echo {{ tasks.m.output }}"))] if is_used else []
    command = asyncio.run(collected(leader, a_collection(leader, *last)))
    leader.book.do(command)
    assert leader.book.task("run", 0) == TaskState.FAILED
    assert "grampus run retry run --from m" in command.reason


@pytest.mark.parametrize("is_used", [True, False])
def test_results_that_are_too_large_together_fail_the_map_only_if_a_task_uses_them(
    is_used: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(map_work, "IN_MEMORY_LIMIT", 6)
    leader = Leader()
    last = [Task("b", Shell("echo {{ tasks.m.output }}"))] if is_used else []
    work = a_collection(leader, *last, output=Value("json", ENOUGH, None, 7))
    command = asyncio.run(collected(leader, work))
    assert command.output is None
    assert ("the results of m have 7 together: return paths" in command.reason) is is_used


@pytest.mark.parametrize("output", [LARGE, Value("json", ENOUGH, None, 7)])
def test_results_wait_until_they_fit_into_memory_beside_those_of_others(output: Value) -> None:
    leader = Leader()
    leader.reads = 3  # The blob is there.
    work, outputs = a_collection(leader, output=output), TaskOutputs(lambda: leader, leader)  # type: ignore[arg-type]

    async def collect() -> Any:
        made: Any = do_map_work
        async with asyncio.timeout(30):
            async with outputs.reserve(IN_MEMORY_LIMIT - 6):
                collecting = asyncio.create_task(made(leader, leader, 1, work, outputs, leader))
                for _ in range(100):
                    await asyncio.sleep(0)
                assert not collecting.done()
            return await collecting

    assert asyncio.run(collect()).output is not None


def test_a_map_waits_for_servers_with_results_longer_than_a_condition_does() -> None:
    leader = Leader()
    work, outputs = a_collection(leader), TaskOutputs(lambda: leader, leader)  # type: ignore[arg-type]

    def collect() -> Any:
        made: Any = do_map_work
        return asyncio.run(made(leader, leader, 1, work, outputs, leader))

    for _ in range(2 * MAX_WAIT_MS // 60_000):
        leader.reads = 0
        with pytest.raises(EvaluationFailed, match="the output of m cannot be read now"):
            collect()
        leader.ms += 60_000
    leader.reads = 3  # The server is back.
    command = collect()
    assert (command.output.data, command.reason) == (b'[{"n":2}]', "")


def test_an_output_on_servers_that_are_away_is_waited_for_until_a_deadline() -> None:
    leader = Leader()
    outputs, value = TaskOutputs(lambda: leader, leader), Value("json", None, "h", 7)  # type: ignore[arg-type]

    def read() -> bytes:
        leader.reads = 0
        return asyncio.run(outputs.read("run", "a", value))

    for _ in range(MAX_WAIT_MS // 60_000 + 1):
        with pytest.raises(EvaluationFailed, match="the output of a cannot be read now: b could"):
            read()
        leader.ms += 60_000
    with pytest.raises(OutputLost, match="tried for 10 minutes; when they are back: grampus"):
        read()
    # The server is restarted again some minutes later: another task waits as long as the first.
    leader.ms += MAX_WAIT_MS // 2
    with pytest.raises(EvaluationFailed):
        read()
    leader.error = NotFound("no server has it")
    with pytest.raises(OutputLost, match="grampus run retry run --from a"):
        read()
