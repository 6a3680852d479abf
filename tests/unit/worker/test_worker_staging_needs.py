"""However far an attempt gets in the list of its needs, nothing stays held afterward."""

import asyncio
import io
import zipfile
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from grampus.clock import SystemClock
from grampus.domain.datasets.versions import GivenDataset
from grampus.domain.definition.requirements import model_key
from grampus.domain.model import Manifest, ModelFile, ModelFormat
from grampus.domain.run import Value
from grampus.domain.workflow import Shell, Task
from grampus.protocol import Invocation, ModelFiles
from grampus.storage.blob_store import LocalBlobStore
from grampus.tasks.failure import TaskFailure
from grampus.worker.cache.task_cache import TaskCache
from grampus.worker.core.inputs import Prepared
from grampus.worker.core.journal_state import Launched
from grampus.worker.offer import Offer
from grampus.worker.process.isolation.walls import MOUNTS
from grampus.worker.staging import blob_transfer
from grampus.worker.staging.airflow_homes import AirflowHomes
from grampus.worker.staging.booked.process import BookedProcesses
from grampus.worker.staging.needs import lasting
from grampus.worker.staging.preparation import NEEDS
from grampus.worker.workspace import WorkerCalls, Workspace
from tests.support.waiting_async import until
from tests.unit.worker.test_worker_datasets import in_loop

RUN = "a" * 12


class Process:
    """A process of a worker, with real stores."""

    def __init__(self, folder, isolation=""):
        self.folder, self.answers = folder, []
        self.blobs = LocalBlobStore(folder / "blobs")
        calls = WorkerCalls(
            AsyncMock(),
            asyncio.create_task,
            self.answers.append,
            int,
            str,
            Mock(),
            bool,
            lambda: isolation,
        )
        self.workspace = Workspace(
            folder, name="w", folder_id="w", cluster="c", offer=Offer(), blobs=self.blobs,
            state=None, pass_env=(), warm=False, leased=False, authority=None, clock=SystemClock(),
            calls=calls,
        )  # fmt: skip
        self.staged = self.workspace.staged

    def prepare(self, n, team=""):
        """Begins an attempt that has every need."""
        with zipfile.ZipFile(packed := io.BytesIO(), "w") as file:
            file.writestr(zipfile.ZipInfo("file"), "text")
        archive, part = self.blobs.put(packed.getvalue()), self.blobs.put(b"1")
        manifest = Manifest(ModelFormat.ONNX, (ModelFile("m", 1, (part,)),), "m")
        invocation = Invocation(
            run=RUN, workflow="w", version=1, task="t", attempt=n, fencing_token=1, params=b"{}",
            spec=msgspec.json.encode(Task("t", Shell("true"), writes={"shop": "data"})), tick=0,
            tz="UTC", bundle=archive, inputs={"up": Value("json", None, part, 1)},
            files={"up": archive}, model=ModelFiles("m", 1, self.blobs.put(manifest.content())),
            cache=Mock(entries=(), salt=b""), checkpoints=f"{RUN}/t", gpus=("GPU-1",),
            datasets=(GivenDataset("shop", 0, None, ""),),
        )  # fmt: skip
        self.staged.prepare(
            record := Launched(n, 1, RUN, "t", n, True, archive, team=team), invocation
        )
        return record

    async def answer(self):
        await until(lambda: self.answers)
        return self.answers.pop()

    def held(self):
        preparation = self.workspace.areas.common.preparation
        stores = preparation._stores
        kinds = {
            "needs": preparation._needs,
            "bundle": any(stores.bundles._users.values()),
            "folder": stores.work_folders._trees.keys() - stores.work_folders._idle.keys(),
            "model": any(each.users for each in stores.shared._models._kept._kept.values()),
            "blobs": self.staged.blobs_in_use(),
            "files": list(self.folder.glob("files/*")),
            "dataset": list(stores.datasets.copies.lent_to(f"{RUN}/t.1")),
            "fixed folder": stores.datasets._occupied,
            "waiting": stores.shared.waiting() or preparation.trouble(),
        }
        return {kind for kind, is_held in kinds.items() if is_held}


@pytest.fixture(autouse=True)
def without_airflow_and_gpus(monkeypatch):
    monkeypatch.setattr(blob_transfer, "RETRY_DELAYS_S", (0,))
    monkeypatch.setattr(lasting, "has_home", bool)
    monkeypatch.setattr(AirflowHomes, "open", lambda *_: None)
    monkeypatch.setattr(BookedProcesses, "check_gpus", AsyncMock())
    monkeypatch.setattr(TaskCache, "watch", lambda self, stem, miss, process, *_: process)


@pytest.mark.parametrize("event", ["fail", "retry", "cancel", "ignore cancel", "restart"])
@pytest.mark.parametrize("need", NEEDS)
@in_loop
async def test_nothing_stays_held(tmp_path, monkeypatch, need, event):
    process, take, reached = Process(tmp_path), need.take, asyncio.Event()

    async def take_once(self, deadline):
        monkeypatch.setattr(need, "take", take)
        await take(self, deadline)
        reached.set()
        if event in ("fail", "retry"):
            raise TaskFailure("planted") if event == "fail" else OSError("planted")
        try:
            await asyncio.Future()
        except asyncio.CancelledError:
            if event != "ignore cancel":
                raise

    monkeypatch.setattr(need, "take", take_once)
    process.prepare(1)
    task = process.staged.get(1).task
    await until(reached.is_set)
    if event == "fail":
        assert (await process.answer()).error == "planted"
    elif event == "retry":
        assert isinstance(await process.answer(), Prepared)
    elif event == "restart":
        task.cancel()  # As after a kill, nothing is released.
        process = Process(tmp_path)
        process.workspace.recover(set())
        process.staged.on_warden_ready()
    process.staged.drop(1)
    await until(lambda: task.done() and not process.held())

    process.prepare(2)
    assert isinstance(await process.answer(), Prepared)


@in_loop
async def test_the_next_process_holds_what_a_launched_attempt_uses_until_its_end(tmp_path):
    first, lasting_kinds = (
        Process(tmp_path),
        {"bundle", "model", "files", "dataset", "fixed folder"},
    )
    record, prepared = first.prepare(1), await first.answer()
    assert first.held() == {"needs", "folder", "blobs", *lasting_kinds}
    first.staged.close(None)

    second = Process(tmp_path)
    second.staged.adopt(
        msgspec.structs.replace(record, dependencies=prepared.dependencies, folder=prepared.folder)
    )
    second.workspace.recover({record.stem})
    assert second.held() == {"needs", *lasting_kinds}
    second.staged.drop(1)
    await until(lambda: not second.held())


@in_loop
async def test_all_that_one_team_has_left_gives_way_and_what_another_uses_stays(tmp_path):
    process = Process(tmp_path, MOUNTS)
    for n, team in enumerate(("idle", "busy"), 1):
        process.prepare(n, team)
        assert isinstance(await process.answer(), Prepared)
    idle, busy = (process.workspace.areas.open(team) for team in ("idle", "busy"))
    (notebook := idle.copies / "workflows/w/0/file").parent.mkdir(parents=True)
    notebook.write_text("text")
    process.staged.drop(1)
    process.blobs.space = lambda: (0, 0)
    assert await process.workspace.transfer.disk.make_room_after(OSError())

    def code_and_model(area):
        return sorted(x.name for x in area.team.given.rglob("*") if x.name in ("file", "m"))

    assert (code_and_model(idle), code_and_model(busy)) == ([], ["file", "m"])
    assert not notebook.exists()
    manifest = process.staged.get(2).invocation.model.manifest
    assert process.workspace.areas.states() == {f"{model_key(manifest)}/busy": "ready"}
