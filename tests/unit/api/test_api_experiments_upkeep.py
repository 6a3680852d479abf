"""Who deletes old experiments, and when."""

import asyncio
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from grampus.api.experiments import upkeep
from grampus.api.experiments.journal import FOLD_BYTES, REBUILD_BYTES, Journal
from grampus.domain.unused import UNUSED_MS
from grampus.experiments.messages import Expire, Reply
from grampus.ids import content_hash
from grampus.ledger.experiments import queries
from tests.support.looped import looped

NOW, RETENTION = 10**12, 10**9


@pytest.mark.parametrize(
    ("leads", "is_running", "doubt", "drops_curves", "expires_runs"),
    [
        (True, True, "", True, True),
        (False, True, "", False, True),
        (True, False, "", True, False),
        (True, True, "the clock has jumped", False, False),
    ],
)
@looped
async def test_one_round(monkeypatch, leads, is_running, doubt, drops_curves, expires_runs):
    journal, drop = AsyncMock(), AsyncMock()
    journal.process.is_running = is_running
    ticks = Mock(side_effect=[0, NOW, NOW, asyncio.CancelledError])
    journal.backend.clock = Mock(now=lambda: NOW, ticks=ticks, doubt=doubt)
    monkeypatch.setattr(upkeep, "INTERVAL_S", 0)
    monkeypatch.setattr(upkeep, "keep_curves", AsyncMock())
    monkeypatch.setattr(upkeep, "drop_curves", drop)
    with pytest.raises(asyncio.CancelledError):
        await upkeep.keep_up(journal, RETENTION, lambda: leads)
    journal.rebuild.assert_awaited_once()
    before = NOW - RETENTION
    assert [call.args[1] for call in drop.await_args_list] == [before] * drops_curves
    assert [call.args[0] for call in journal.expire.await_args_list] == [before] * expires_runs


@pytest.mark.parametrize(
    ("first", "later", "folds"),
    [
        (0, FOLD_BYTES - 1, False),
        (0, FOLD_BYTES, True),
        (8 * FOLD_BYTES, 2 * FOLD_BYTES - 1, False),
        (8 * FOLD_BYTES, 2 * FOLD_BYTES, True),
    ],
)
@looped
async def test_only_a_long_journal_is_folded(tmp_path, first, later, folds):
    backend = AsyncMock(clock=Mock())
    backend.reads.query.return_value = first, later
    journal = Journal(backend, tmp_path)
    journal.turn = lambda is_use: nullcontext()
    journal.ask = AsyncMock(side_effect=[Mock(change=piece) for piece in (b"one", b"two", b"")])
    await journal.fold()
    folded = [call.args[0].change.parts for call in backend.propose.await_args_list]
    assert folded == [(content_hash(b"one"), content_hash(b"two"))] * folds


@pytest.mark.parametrize(("size", "starts"), [(REBUILD_BYTES - 1, 0), (REBUILD_BYTES, 1)])
@looped
async def test_a_long_journal_is_applied_once_for_each_mlflow(tmp_path, monkeypatch, size, starts):
    backend = AsyncMock()
    backend.reads.query.return_value = 0, size
    journal, seen = Journal(backend, tmp_path), []
    journal.require_support = AsyncMock()
    journal.turn = lambda: nullcontext(seen.append(journal.is_rebuilding))
    for version in ("3.18.1", "3.18.1", "3.19.0"):
        monkeypatch.setattr("importlib.metadata.version", lambda name, version=version: version)
        await journal.rebuild()
    assert seen == [True, True] * starts
    assert not journal.is_rebuilding


@looped
async def test_a_copy_that_lacks_a_part_of_the_journal_does_not_fold_it(tmp_path):
    backend = AsyncMock(clock=Mock())
    backend.reads.query.return_value = 0, FOLD_BYTES
    journal = Journal(backend, tmp_path)
    journal.turn = lambda is_use: nullcontext()
    journal.ask = AsyncMock(return_value=Mock(change=b""))
    await journal.fold()
    backend.propose.assert_not_awaited()


class Process:
    """Takes a turn of the event loop to end, like a real one."""

    def __init__(self):
        self.is_running, self.story = False, []

    async def start(self):
        self.is_running = True
        self.story.append("start")

    async def ask(self, message):
        assert self.is_running
        self.story += ["sweep"] * isinstance(message, Expire)
        return Reply()

    async def stop(self):
        was_running, self.is_running = self.is_running, False
        await asyncio.sleep(0)
        self.story += ["end"] * was_running


@pytest.fixture
def journal(tmp_path):
    """Its time is `backend.clock.ticks.return_value`."""
    backend = AsyncMock(clock=Mock(now=lambda: NOW, ticks=Mock(return_value=0), doubt=""))
    backend.reads.query.side_effect = lambda query, *_: (
        (0, 0) if query is queries.measure_journal else []
    )
    journal = Journal(backend, tmp_path)
    journal.process = Process()
    return journal


async def use(journal):
    async with journal.turn():
        await journal.ask(Mock())


@looped
async def test_an_unused_process_ends_after_a_last_sweep(journal, monkeypatch):
    ticks, story = journal.backend.clock.ticks, journal.process.story
    monkeypatch.setattr(upkeep, "INTERVAL_S", 0)

    async def pass_time(until):
        ticks.return_value = until
        for _ in range(20):
            await asyncio.sleep(0)

    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(upkeep.keep_up(journal, RETENTION, lambda: False))
        await pass_time(0)
        await pass_time(1_000)
        await use(journal)
        await pass_time(1_000 + UNUSED_MS - 1)
        assert story == ["start", "sweep"]
        await pass_time(1_000 + UNUSED_MS)
        await pass_time(9 * UNUSED_MS)
        assert story == ["start", "sweep", "sweep", "end"]
        assert not journal.is_unused  # Otherwise every round would be a sweep.
        running.cancel()


@pytest.mark.parametrize("is_first", [True, False])
@looped
async def test_a_request_that_meets_the_end_of_the_process_succeeds(journal, is_first):
    await use(journal)
    journal.backend.clock.ticks.return_value = UNUSED_MS
    journal.backend.barrier = lambda: asyncio.sleep(0)
    both = use(journal), journal.stop_if_unused()
    await asyncio.gather(*(both if is_first else reversed(both)))
    assert journal.process.story == (["start"] if is_first else ["start", "end", "start"])
