"""Preparation of attempts: working directories, and a machine that cannot write."""

from __future__ import annotations

import asyncio
import os
import re
from contextlib import nullcontext
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from grampus.clock import SystemClock
from grampus.domain.flow.elements import ITEM_INPUT
from grampus.domain.run import INLINE_LIMIT, AttemptState, Value
from grampus.domain.workflow import NOTE_INPUT, Python, Shell, Task
from grampus.errors import GrampusError, NotFound, ServerUnreachable
from grampus.protocol import Invocation
from grampus.storage.blob_store import DiskFull
from grampus.tasks.launch import LaunchSettings
from grampus.worker.core.inputs import PrepareFailed
from grampus.worker.core.journal_state import EndpointRecord, Launched, SparkAccess
from grampus.worker.endpoints.ports import Ports
from grampus.worker.endpoints.spark_servers import SparkServers
from grampus.worker.staging import blob_transfer
from grampus.worker.staging import preparation as preparation_module
from grampus.worker.staging.bundles import Bundles
from grampus.worker.staging.checks.sharing import Since
from grampus.worker.staging.environments.dependencies import SharedFolders
from grampus.worker.staging.needed_blobs import NeededBlob
from grampus.worker.staging.needs import machine
from grampus.worker.staging.needs.need import Need, Stores
from grampus.worker.staging.preparation import Preparation, StagedAttempt
from grampus.worker.staging.work_folders import WorkFolders
from grampus.worker.staging.write_history import WriteHistory
from tests.support.waiting import PATIENCE


def held(
    n: int, run: str, task: str = "a", attempt: int = 1, spark: str | None = None
) -> StagedAttempt:
    work = Invocation(
        run=run, workflow="w", version=1, task=task, attempt=attempt, fencing_token=1,
        spec=msgspec.json.encode(Task("a", Shell("true"), spark=spark)), params=b"{}", tick=0,
        tz="UTC", bundle=None, inputs={},
    )  # fmt: skip
    return StagedAttempt(n, work, f"{run}/{task}.{attempt}", True)


class NoBlobs:
    """A worker whose store is empty, and servers that answer each request with `error`."""

    def __init__(self) -> None:
        self.error: GrampusError = NotFound("the server does not have the blob")
        self.disk = AsyncMock(stores=[], **{"make_room_after.return_value": False})

    def path(self, hash: str) -> str:
        return hash

    def has(self, hash: str, since=None) -> bool:
        return False

    def watching(self, hash: str, on_progress: object) -> nullcontext[None]:
        return nullcontext()

    async def fetch(self, hash: str, since=None) -> None:
        raise self.error


def made(folder: Path, blobs: NoBlobs | None = None) -> Preparation:
    nobody: Any = None
    exchange: Any = blobs or NoBlobs()
    worker = folder / "worker"
    copies = WorkFolders(worker / "copies", "one", WriteHistory(folder / "habits"))
    shared = SharedFolders(folder / "shared", {}, SystemClock(), exchange.path)
    stores = Stores(
        folder=worker, settings=LaunchSettings({}), transfer=exchange, work_folders=copies,
        bundles=Bundles(folder / "bundles"), shared=shared, checkpoints=nobody, is_suspect=bool,
        datasets=Mock(), homes=nobody, spark=SparkServers(worker), booked=nobody,
        temporary=Mock(take=Mock(return_value=False)),
    )  # fmt: skip
    return Preparation(stores, nobody, Ports(), str)


def test_each_attempt_gets_an_empty_folder_of_its_own(tmp_path: Path) -> None:
    preparation = made(tmp_path)

    def begin(n: int) -> tuple[StagedAttempt, Path]:
        each = held(n, "a" * 12, f"t{n}")
        assert preparation.prepare_now(each) is True
        assert each.process is not None
        folder = Path(each.process.cwd)
        assert os.listdir(folder) == []
        return each, folder

    async def story() -> None:
        (one, first), (two, second) = begin(1), begin(2)
        assert first != second
        (first / "left").write_text("by a task")
        preparation.release(one)
        preparation.release(two)
        (three, third), (_, fourth) = begin(3), begin(4)
        assert third == second  # unmodified, so it is reused
        assert fourth not in (first, second)
        # The warden died before it reported the end, so the attempt may still be writing there.
        three.slot = 1
        preparation.release(three)
        assert begin(5)[1] not in (first, second, fourth)
        async with asyncio.timeout(PATIENCE):
            while first.exists():  # noqa: ASYNC110
                await asyncio.sleep(0.01)

    asyncio.run(story())


def test_a_preparation_that_fails_on_this_machine_is_retried(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blob_transfer, "RETRY_DELAYS_S", (0,))
    preparation, each = made(tmp_path), held(1, "aaaaaaaaaaaa")
    (tmp_path / "worker").touch()

    async def scenario() -> bool | PrepareFailed:
        assert preparation.prepare_now(each) is False  # the folder of the worker is a file
        waiting = asyncio.create_task(preparation.prepare(each))
        for _ in range(20):
            await asyncio.sleep(0)
        assert not waiting.done()
        (tmp_path / "worker").unlink()
        async with asyncio.timeout(PATIENCE):
            return await waiting

    assert asyncio.run(scenario()) is True
    assert each.process is not None


def test_after_the_timeout_the_attempt_is_returned_and_the_worker_reports_trouble(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blob_transfer, "RETRY_DELAYS_S", (0,))
    monkeypatch.setattr(preparation_module, "PREPARE_TIMEOUT_S", 0.001)
    preparation = made(tmp_path)
    (tmp_path / "worker").touch()
    assert preparation.trouble() == ""
    failed = asyncio.run(preparation.prepare(held(1, "aaaaaaaaaaaa")))
    assert isinstance(failed, PrepareFailed)
    # It has not run, so this does not count as a try.
    assert failed.state is AttemptState.CANCELLED
    assert "Not a directory" in failed.error
    assert "Not a directory" in preparation.trouble()
    (tmp_path / "worker").unlink()
    (tmp_path / "worker").mkdir()
    assert preparation.trouble() == ""
    assert list((tmp_path / "worker").iterdir()) == []


def test_an_environment_that_this_machine_cannot_write_is_not_awaited_forever(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blob_transfer, "RETRY_DELAYS_S", (0.001,))
    monkeypatch.setattr(preparation_module, "PREPARE_TIMEOUT_S", 0.05)
    preparation = made(tmp_path)
    task = Task("a", Shell("true"), requires=("no-such-package==1",))
    environments = tmp_path / "shared" / "environments" / "made"
    environments.rmdir()
    environments.touch()  # As on a full disk, no folder can be made there.

    async def scenario() -> bool | PrepareFailed:
        async with asyncio.timeout(PATIENCE):
            return await preparation.prepare(needing(spec=msgspec.json.encode(task)))

    failed = asyncio.run(scenario())
    assert isinstance(failed, PrepareFailed)
    assert failed.state is AttemptState.CANCELLED
    assert "this machine could not prepare it" in failed.error


def needing(**more: Any) -> StagedAttempt:
    each = held(1, "aaaaaaaaaaaa")
    each.invocation = msgspec.structs.replace(each.invocation, **more)
    return each


LARGE, SMALL = (Value("json", None, "f" * 64, size) for size in (INLINE_LIMIT + 1, 9))


@pytest.mark.parametrize(
    ("needs", "state", "text"),
    [
        ({"inputs": {"load": LARGE}}, "FAILED", "output of load is lost: .* a+ --from load$"),
        ({"inputs": {NOTE_INPUT: LARGE}}, "FAILED", "note is lost"),
        (
            {"bundle": "f" * 64},
            "FAILED",
            "files of version 1 of w are lost",
        ),
        # The next assignment brings these again.
        ({"inputs": {"load": SMALL}}, "LOST", "could not be fetched"),
        ({"inputs": {ITEM_INPUT: LARGE}}, "LOST", "could not be fetched"),
    ],
)
def test_an_attempt_fails_if_no_server_has_what_it_needs(
    tmp_path: Path, needs: dict[str, Any], state: str, text: str
) -> None:
    preparation = made(tmp_path)
    failed = asyncio.run(preparation.prepare(needing(**needs)))
    assert isinstance(failed, PrepareFailed)
    assert failed.state == state
    assert re.search(text, failed.error)


def test_an_attempt_waits_for_servers_that_may_have_its_input(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blob_transfer, "RETRY_DELAYS_S", (0,))
    blobs = NoBlobs()
    blobs.error = ServerUnreachable("these could not be asked: b")
    preparation = made(tmp_path, blobs)
    text = "the output of load cannot be fetched now: these could not be asked: b"

    async def scenario() -> bool | PrepareFailed:
        waiting = asyncio.create_task(preparation.prepare(needing(inputs={"load": LARGE})))
        async with asyncio.timeout(PATIENCE):
            while not preparation._stores.shared.waiting():  # noqa: ASYNC110
                await asyncio.sleep(0)
        assert preparation._stores.shared.waiting() == {1: text}
        blobs.error = NotFound("the server does not have the blob")
        return await waiting

    failed = asyncio.run(scenario())
    assert isinstance(failed, PrepareFailed)
    assert failed.state is AttemptState.FAILED
    assert preparation._stores.shared.waiting() == {}

    monkeypatch.setattr(preparation_module, "PREPARE_TIMEOUT_S", 0.01)
    blobs.error = ServerUnreachable("these could not be asked: b")
    failed = asyncio.run(preparation.prepare(needing(inputs={"load": LARGE})))
    assert isinstance(failed, PrepareFailed)
    assert failed.state is AttemptState.LOST
    assert failed.error == f"it could not be prepared within 0.01 s: {text}"


@pytest.mark.parametrize("has_found_room", [False, True])
def test_a_timeout_is_blamed_on_the_disk_only_if_the_attempt_has_waited_for_room(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_found_room: bool
) -> None:
    monkeypatch.setattr(preparation_module, "PREPARE_TIMEOUT_S", 0.01)
    monkeypatch.setattr(preparation_module, "describe_vain_wait", AsyncMock(return_value="small"))
    preparation, errors = made(tmp_path), [DiskFull(1)]

    async def take(*_: object) -> None:
        if errors:
            raise errors.pop()
        await asyncio.sleep(PATIENCE)

    monkeypatch.setattr(machine.Spark, "take", take)
    monkeypatch.setattr(preparation, "_make_room", AsyncMock(return_value=has_found_room))
    failed = asyncio.run(preparation.prepare(needing()))
    assert isinstance(failed, PrepareFailed)
    assert failed.state is (AttemptState.LOST if has_found_room else AttemptState.FAILED)


def test_a_time_zone_that_the_worker_does_not_know_fails_only_the_attempt(tmp_path: Path) -> None:
    each = held(1, "aaaaaaaaaaaa")
    each.invocation = msgspec.structs.replace(each.invocation, tz="Mars/Base")
    failed = made(tmp_path).prepare_now(each)
    assert isinstance(failed, PrepareFailed)
    assert "does not know the time zone" in failed.error


def test_an_attempt_waits_for_its_spark_service_which_is_prepared_at_the_same_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(machine, "SPARK_LOOK_INTERVAL_S", 0)
    preparation, each = made(tmp_path), held(2, "aaaaaaaaaaaa", spark="lake")
    assert preparation.prepare_now(each) is False
    failed = asyncio.run(preparation.prepare(each))
    assert isinstance(failed, PrepareFailed)
    assert "'lake' is not a Spark service, or has ended on this worker" in failed.error

    access = SparkAccess("lake", "t0ken")
    record = EndpointRecord(None, 1, None, None, "", 20_007, access)
    server = StagedAttempt(1, None, "r/main.1", False, port=20_007)
    preparation.adopt(server, Launched(1, 0, "r", "main", 1, False, None, record))
    assert preparation.prepare_now(each) is True
    assert each.process is not None
    assert each.process.env["SPARK_REMOTE"] == "sc://localhost:20007/;token=t0ken"


@pytest.mark.parametrize("is_column", [False, True])
@pytest.mark.parametrize("reuse", [False, True, "run"])
def test_only_steps_that_share_a_process_trust_a_column_for_longer(tmp_path, reuse, is_column):
    blobs = NoBlobs()
    blobs.fetch = AsyncMock()
    each = needing(spec=msgspec.json.encode(Task("a", Python("m:f"), reuse=reuse)))
    each.since = Since(data=59, large_bundle=0)
    blob = NeededBlob("hash", "", "", is_column=is_column)
    asyncio.run(Need(made(tmp_path, blobs)._stores, each).fetch(Mock(), blob))
    blobs.fetch.assert_awaited_once_with("hash", 0 if is_column and reuse == "run" else 59)
