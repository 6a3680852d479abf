"""In which order the leader starts the runs of events."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from grampus.domain.schedules.event_schedule import EventStart
from grampus.domain.workflow import Schedule, Shell, Task, Workflow
from grampus.ledger.runs.commands import ApplyWorkflow2, pack_definition
from grampus.ledger.topics.commands import FireEvent, PublishEvent
from grampus.ledger.topics.queries import next_events, waiting_schedules
from grampus.scheduler.expressions.evaluator import ExpressionFailed
from grampus.scheduler.expressions.process import EventQuestion
from grampus.scheduler.starts import event_driver
from grampus.scheduler.starts.event_driver import EventDriver
from tests.support.worlds.runs_book import Book
from tests.unit.ledger.test_kept_events import Shop


class Time:
    """A clock that moves only while the expressions of `a_slow` are evaluated."""

    ms = 1_000

    def now(self) -> int:
        return self.ms

    ticks = now


class Ledger:
    """Stands for proposer and readers. Notes the schedules whose events are fired."""

    def __init__(self, book: Book) -> None:
        self.book = book
        self.fired: list[str] = []
        self.has_fired_all = asyncio.Event()

    async def propose(self, *commands: Any) -> list[object]:
        self.fired += [each.schedule for each in commands if isinstance(each, FireEvent)]
        if len(self.fired) >= 6:
            self.has_fired_all.set()
        return [self.book.do(command) for command in commands]

    async def query_with_retries(self, query: Callable[..., Any], *args: Any) -> Any:
        return query(self.book.queries, *args)


class Evaluator:
    """Starts a run for each event."""

    async def ask(self, question: EventQuestion, _: object) -> EventStart:
        return EventStart("run", {})

    async def stop(self) -> None:
        pass


def a_book(events: int, **zones: str) -> Book:
    """Returns a ledger with events, and with workflows that follow them. `zones` has the name and
    the time zone of each."""
    book = Book(Task("a", Shell("true")))
    for name, tz in zones.items():
        schedule = Schedule(event="orders", overlap="allow", tz=tz)
        flow = Workflow(name, (Task("a", Shell("true")),), schedule=schedule)
        book.do(ApplyWorkflow2(10, name, 4, pack_definition(flow.content())))
    for n in range(events):
        book.do(PublishEvent(20 + n, "orders", "", b"{}"))  # type: ignore[arg-type]
    return book


def fired(book: Book, time: Time) -> list[str]:
    """Runs the driver until it has fired six events. Returns their schedules."""
    ledger = Ledger(book)
    driver = EventDriver(ledger, ledger, time)  # type: ignore[arg-type]

    async def run() -> None:
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            running = group.create_task(driver.run(book.epoch))
            await ledger.has_fired_all.wait()
            driver.stop()
            await running

    asyncio.run(run())
    return ledger.fired


def test_a_slow_expression_does_not_hold_up_other_schedules(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    time = Time()

    class SlowEvaluator(Evaluator):
        async def ask(self, question: EventQuestion, _: object) -> EventStart:
            time.ms += 2_000 if question.schedule.tz == "Asia/Tokyo" else 0
            return EventStart("run", {})

    monkeypatch.setattr(event_driver, "Evaluator", SlowEvaluator)
    book = a_book(3, a_slow="Asia/Tokyo", b_quick="UTC")
    assert fired(book, time) == ["a_slow", *3 * ["b_quick"], "a_slow", "a_slow"]


def test_events_wait_for_a_leader_that_knows_their_time_zone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(event_driver, "Evaluator", Evaluator)
    book = a_book(6, a_new="America/Atlantis", b_known="UTC")
    assert fired(book, Time()) == 6 * ["b_known"]
    assert waiting_schedules(book.queries) == ["a_new"]


@pytest.mark.parametrize("costly", ["where", "params"])
def test_an_event_whose_expression_exceeds_a_limit_stays_in_its_group(monkeypatch, costly):
    class LimitedEvaluator(Evaluator):
        async def ask(self, question, _):
            if getattr(question.schedule, costly):
                raise ExpressionFailed("takes too long")
            return msgspec.json.decode(msgspec.json.encode(question), type=EventQuestion).answer()

    monkeypatch.setattr(event_driver, "Evaluator", LimitedEvaluator)
    shop = Shop()
    shop.order("ann")
    driver = EventDriver(Ledger(shop), Ledger(shop), Time())
    command = asyncio.run(driver._command(shop.epoch, *next_events(shop.queries, "w", 1)))
    assert (command.group, command.fire.outcome) == ("ann", "failed")
