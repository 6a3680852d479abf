"""When a worker may leave, which blobs it holds on to, and how often it tries CUDA."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from grampus.domain.run import Value
from grampus.errors import ServerUnreachable
from grampus.worker.driver import Worker
from grampus.worker.gpus import monitor
from grampus.worker.gpus.devices import Cuda, Device, Reading
from grampus.worker.shutdown import Shutdown
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.staging.staged_attempts import StagedAttempts

DOWN = ServerUnreachable("down")


def worker_with(work="", answer=0, is_registered=True):
    worker = object.__new__(Worker)
    worker._core = Mock(idle=work != "attempt")
    worker._log_sender = Mock(unsent=lambda: int(work == "log"))
    worker._workspace = Mock()
    worker._workspace.areas = Mock(
        states=lambda: {"a": "ready", "b": "making" if work == "build" else ""}
    )
    worker._had_attempts = work == "ended"
    worker._link = Mock(drain=AsyncMock(side_effect=[answer]))
    worker._registration, worker._health = Mock(is_draining=False), Mock()
    worker._send_health, worker._reregister = Mock(), Mock()
    worker._registration.registered = Mock(is_set=lambda: is_registered)
    worker._shutdown = Shutdown(
        lambda: worker._core, lambda: worker._link, worker._registration, Mock(), worker._health,
        worker._log_sender, send_health=worker._send_health, handle_inputs=Mock(), stopped=Mock(),
        leased=True, ephemeral=False, late_exits=Mock(),
    )  # fmt: skip
    return worker


@pytest.mark.parametrize(
    ("work", "answer", "is_registered", "is_done"),
    [
        ("", 0, True, True),
        ("", 1, True, False),
        ("attempt", 0, True, False),
        ("log", 0, True, False),
        ("", DOWN, True, False),
        ("", DOWN, False, True),
        ("log", DOWN, False, False),
    ],
)
def test_a_drain_ends_when_neither_side_has_work(work, answer, is_registered, is_done):
    worker = worker_with(work, answer, is_registered)
    assert asyncio.run(worker.drain()) == is_done
    assert worker._registration.is_draining


def test_a_worker_that_stays_takes_work_again():
    worker = worker_with(answer=0)
    asyncio.run(worker.drain())
    worker.undrain()
    assert not worker._registration.is_draining
    worker._reregister.assert_called_once()


@pytest.mark.parametrize(
    ("work", "first", "second"),
    [("", False, False), ("ended", True, False), ("log", True, True), ("build", True, True)],
)
def test_an_attempt_between_two_checks_counts_once(work, first, second):
    worker = worker_with(work)
    assert [worker.was_busy(), worker.was_busy()] == [first, second]


def test_the_inputs_and_outputs_of_all_attempts_are_in_use():
    invocation = SimpleNamespace(run="r", inputs={"a": Value("json", None, "input", 1)})
    staged = object.__new__(StagedAttempts)
    staged._staged = {
        1: StagedAttempt(1, invocation, "r/a.1", False, blobs={"reference"}),
        2: StagedAttempt(2, None, "r/b.1", False, blobs={"output"}),
    }
    assert staged.blobs_in_use() == {"input", "reference", "output"}


@pytest.mark.parametrize(
    ("cuda", "tried"), [(Cuda(("GPU-a",)), [1, 13, 16]), (Cuda(problem="no"), [*range(1, 17)])]
)
def test_cuda_is_tried_rarely_while_it_works_and_always_on_request(tmp_path, cuda, tried):
    gpus = monitor.GpuMonitor("0", "w1", Mock(), list, Mock(), str(tmp_path))
    gpus._reader = Mock(read=AsyncMock(return_value=Reading((Device(0, "GPU-a"),))))
    found = []

    async def try_cuda(reading):
        found.append(gpus._reader.read.await_count)
        return cuda

    async def story():
        for _ in range(15):
            await gpus._refresh()
        await gpus.check()

    gpus._prober = Mock(try_cuda=try_cuda)
    asyncio.run(story())
    assert found == tried


def test_old_folders_wait_for_adopted_tasks_but_not_for_endpoints():
    area, areas, kept = Mock(), MagicMock(), []
    areas.__iter__.return_value = [area]
    area.preparation.remove_old_folders = lambda in_use: kept.append(list(in_use))
    staged = StagedAttempts(areas, False, Mock(), Mock(), Mock(), Mock())
    staged.adopt(Mock(n=1, endpoint=None))
    staged.adopt(Mock(n=2, endpoint=Mock(folder="start/2")))
    staged.remove_old_folders()
    assert kept == []
    staged.drop(1)
    staged.drop(2)
    assert kept == [["start/2"], []]
