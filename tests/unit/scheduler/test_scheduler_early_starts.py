"""The next task of a chain starts in the log entry that ends the task before it."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock

import pytest

from grampus.domain.flow.elements import element_index
from grampus.domain.process_use import process_use
from grampus.domain.run import AttemptState, Value
from grampus.domain.training.outcome import KeptFiles
from grampus.domain.workflow import Shell, Task
from grampus.errors import NoQuorum
from grampus.ledger import versions
from grampus.ledger.access.commands import AddPerson
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.outputs.commands import KeepListed
from grampus.ledger.run_warnings.commands import RecordProcess
from grampus.ledger.runs.commands import ReportAttempt, encode_command
from grampus.ledger.runs.events import RunFinished
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.protocol import Assign, Report
from grampus.scheduler import driver, proposing
from grampus.scheduler.core.early_starts import start_early
from grampus.scheduler.core.inputs import ReadyTask, SecretsLocked, WorkerConnected
from grampus.scheduler.state_loader import StateLoader
from grampus.scheduler.workers.reports import ReportWriter
from tests.support.worlds.flow_world import FlowWorld
from tests.support.worlds.leadership_ground import RUN, Checked, Stage, play, until
from tests.support.worlds.world import World


@pytest.fixture(autouse=True)
def _no_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(driver, "BUSY_RETRY_S", 0)
    monkeypatch.setattr(driver, "Scheduler", Checked)
    monkeypatch.setattr(proposing, "SETTLE_RETRY_S", 0)


def task(name: str, *after: str) -> Task:
    return Task(name, Shell("true"), after=after)


async def begin(stage: Stage, *tasks: Task) -> None:
    """Starts the first tasks. Their worker ends nothing by itself."""
    stage.prepare(*tasks)
    stage.worker.idle = True
    stage.replica.lead()
    await stage.connect()
    await until(lambda: stage.worker.assigned)


async def report(stage: Stage, n: int, state: AttemptState = AttemptState.SUCCEEDED) -> None:
    command = ReportAttempt(1_000, stage.worker.session, n, state, 1_000, 0, "", (), None, 0, 0)
    assert await stage.leadership.propose_reports(command) == ["done"]


def test_a_chain_needs_one_log_entry_a_task(tmp_path: Path) -> None:
    async def scenario(stage: Stage) -> None:
        await begin(stage, task("a"), task("b", "a"), task("c", "b"))
        before = stage.replica.applied_index
        await report(stage, 1)
        assert stage.states() == ["SUCCEEDED", "RUNNING", "WAITING"]
        await until(lambda: len(stage.worker.assigned) == 2)
        await report(stage, 2)
        assert stage.states() == ["SUCCEEDED", "SUCCEEDED", "RUNNING"]
        await report(stage, 3)
        assert stage.replica.applied_index == before + 3

    play(tmp_path, scenario)


def test_a_chain_that_is_longer_than_what_is_read_ahead(tmp_path: Path) -> None:
    async def scenario(stage: Stage) -> None:
        await begin(stage, task("t0"), *(task(f"t{n + 1}", f"t{n}") for n in range(39)))
        before, heard = stage.replica.applied_index, stage.services[0].heard
        heard.clear()
        for n in range(1, 41):
            await until(lambda n=n: len(stage.worker.assigned) == n)
            await report(stage, n)
        assert stage.replica.applied_index == before + 40
        assert [type(event) for event in heard] == [RunFinished]
        assert not stage.leadership._driver._state_loader._ahead

    play(tmp_path, scenario)


def test_a_new_leadership_forgets_what_the_last_one_read_ahead(tmp_path: Path) -> None:
    async def scenario(stage: Stage) -> None:
        await begin(stage, task("a"), task("b", "a"), task("c", "b"))
        await report(stage, 1)
        loader = stage.leadership._driver._state_loader
        stage.replica.depose()
        await until(lambda: stage.leadership.epoch == 0)
        stage.worker.finish(2)
        stage.replica.lead()
        await stage.until_held()
        assert stage.states() == ["SUCCEEDED", "SUCCEEDED", "READY"]
        assert loader.load_next(RUN, 1, 1_000) == ()

    play(tmp_path, scenario)


def test_the_task_after_the_first_user_gets_a_scoped_credential(tmp_path: Path) -> None:
    async def scenario(stage: Stage) -> None:
        stage.replica.apply([encode_command(RaiseVersion(1, versions.newest()))])
        send = stage.worker.send = Mock(wraps=stage.worker.send)
        await begin(stage, task("a"), task("b", "a"))
        stage.replica.apply([encode_command(AddPerson(1, "anna"))])
        await report(stage, 1)
        await until(lambda: len(stage.worker.assigned) == 2)
        sent = [call.args[1] for call in send.call_args_list if isinstance(call.args[1], Assign)]
        assert [each.invocation.api.credential.split(".")[0] for each in sent] == [
            "attempt",
            "task",
        ]

    play(tmp_path, scenario)


def test_only_what_becomes_ready_starts_early(tmp_path: Path) -> None:
    async def scenario(stage: Stage) -> None:
        await begin(stage, task("a"), task("b"), task("c", "a", "b"), task("d", "a"))
        await until(lambda: len(stage.worker.assigned) == 2)
        await report(stage, 1, AttemptState.FAILED)
        assert stage.states() == ["FAILED", "RUNNING", "UPSTREAM_FAILED", "UPSTREAM_FAILED"]

    play(tmp_path, scenario)


@pytest.mark.parametrize("mood", ["busy", "no-quorum", "elsewhere", "lost", "late"])
def test_a_start_whose_report_fails_is_not_forgotten(tmp_path: Path, mood: str) -> None:
    async def scenario(stage: Stage) -> None:
        await begin(stage, task("a"), task("b", "a"))
        moods = iter([mood])
        stage.replica.mood = lambda: next(moods, "taken")
        with pytest.raises(NoQuorum):
            await report(stage, 1)
        # The worker repeats what was not acknowledged.
        await report(stage, 1)
        await until(lambda: len(stage.worker.assigned) == 2)
        assert stage.states() == ["SUCCEEDED", "RUNNING"]
        assert stage.worker.assigned == [(stage.worker.session, 1), (stage.worker.session, 2)]
        await asyncio.sleep(0)

    play(tmp_path, scenario)


@pytest.mark.parametrize("is_locked", [False, True])
def test_a_task_with_secrets_starts_early_unless_they_are_locked(is_locked: bool) -> None:
    world = World()
    world.pending += [WorkerConnected(world.session)]
    world.pending += [SecretsLocked(is_locked)]
    world.turn()
    ready = ReadyTask("r", 0, 1, 0, "default", 1, 0, secrets=True)
    starts = start_early(world.scheduler, world.now, None, [ready])
    assert [start.tasks for start in starts] == ([[(0, 1)]] if not is_locked else [])


def test_elements_start_early_only_in_the_first_round() -> None:
    """In a later one, the next element may have succeeded already."""
    world = FlowWorld(Task("m", Shell("true"), map=[1, 2], max_parallel=1), on_failure="continue")
    loader = StateLoader(world.ledger.database, GraphCache())
    first, second = element_index(0, 0), element_index(0, 1)
    world.decide(2)
    assert [each.index for each in loader.load_next("r", first, world.now)] == [second]
    for state in (AttemptState.FAILED, AttemptState.SUCCEEDED):
        (attempt,) = world.attempts
        world.report(*attempt, state)
        world.turn()
    world.retry()
    world.decide(2)
    assert [sent.index for sent in world.attempts.values()] == [first]
    assert loader.load_next("r", first, world.now) == ()


def test_the_scheduler_learns_which_worker_has_the_large_input_of_a_task(tmp_path: Path) -> None:
    async def scenario(stage: Stage) -> None:
        reader = Task("b", Shell("echo {{ tasks.a.output }}"), after=("a",))
        await begin(stage, task("a"), reader, task("c", "a"))
        session, output = stage.worker.session, Value("json", None, "0" * 64, 2_000_000)
        command = ReportAttempt(
            1_000, session, 1, AttemptState.SUCCEEDED, 1_000, 0, "", (), output, 0, 0
        )
        await stage.leadership.propose_reports(command)
        holders = stage.leadership.scheduler.queue.inputs.holders
        assert holders(ReadyTask(RUN, 1, 1, 0, "default", 1, 0)).sessions == [session]
        assert not holders(ReadyTask(RUN, 2, 1, 0, "default", 1, 0)).sessions

    play(tmp_path, scenario)


@pytest.mark.parametrize("is_split", [False, True])
def test_nothing_starts_early_after_a_split_archive(tmp_path: Path, is_split: bool) -> None:
    """Its reader may need a newer worker."""

    async def scenario(stage: Stage) -> None:
        await begin(stage, task("a"), task("b", "a"))
        files = KeptFiles("0" * 64, 2_000_000, 1)
        report = Report(stage.worker.session, 1, AttemptState.SUCCEEDED, 5, 0, files=files)
        commands = [ReportWriter(Mock(), Mock(now=lambda: 5))._command(report, 5)]
        if is_split:
            commands.insert(0, KeepListed(5, "", 0, "0" * 64, ("1" * 64,)))
        assert bool(stage.leadership._driver._early_starts(commands)) is not is_split

    play(tmp_path, scenario)


def test_the_scheduler_learns_which_worker_has_the_process_of_a_run(tmp_path: Path) -> None:
    async def scenario(stage: Stage) -> None:
        await begin(stage, task("a"), task("b", "a"))
        session = stage.worker.session
        await stage.leadership.propose_reports(RaiseVersion(1_000, 15))
        await stage.leadership.propose_reports(RecordProcess(1_000, session, 1, process_use()))
        step = ReadyTask(RUN, 1, 1, 0, "default", 1, 0, definitions=13)
        assert stage.leadership.scheduler.queue.inputs.holders(step) == ([session], True)

    play(tmp_path, scenario)
