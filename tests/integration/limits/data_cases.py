"""Cases for keys, notes, datasets, models and services."""

import base64
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import patch

import msgspec

from grampus.api.routes.mlflow import ARTIFACT_ROUTE, VIEW_ROUTE
from grampus.datasets.entries import Entry
from grampus.datasets.index import write_index
from grampus.domain.datasets.formats import Extension
from grampus.domain.datasets.partition_names import MAX_PARTITIONS
from grampus.domain.datasets.partitions import (
    MAX_SMALL_BYTES,
    MAX_SMALL_PARTS,
    Partition,
    PartitionChange,
)
from grampus.domain.run import AttemptState
from grampus.domain.workbench import WorkerKernel, WorkerKernels, kernels_key
from grampus.ids import content_hash
from grampus.ledger.datasets.commands import StagePartitions, in_pieces
from grampus.ledger.services.commands import ReportHealth
from tests.integration.api_node import shell
from tests.integration.limits import samples
from tests.integration.limits.full_ledger import counting, execute, multiply, run_ids
from tests.integration.limits.samples import TINY
from tests.integration.limits.stand_ins import returning


async def keys(api):
    for prefix in ("small/", "large/"):
        await api.check("listKeys", prefix=prefix, limit=1000)
    await api.check("listKeys", prefix="large/", watch=True, pieces=2, **{"from": 1})
    await api.check("putKey", bytes(65_536), key="large/1")
    await api.check("getKey", key="large/1")
    await api.check("deleteKey", key="large/1")
    puts = [{"put": {"key": f"k{n}", "value": "eHh4" * 400}} for n in range(128)]
    await api.check("changeKeys", {"then": puts})
    await api.check("changeKeys", {"then": [{"get": {"prefix": "small/", "limit": 500}}]})
    await api.check("deleteKeys", prefix="small/", limit=1024)
    for operation in ("listSessions", "listRegistrations", "listLocks"):
        await api.check(operation, limit=1000)
    session = (await api.call("openSession", {"name": "s", "ttl": 3_600_000}))["session"]
    await api.check("keepAlive", session=session)
    await api.call("takeLock", name="mine", session=session)
    await api.check("giveUpLock", name="mine", session=session)
    await api.check("closeSession", session=session)
    token = (await api.call("getLock", name="lock1"))["holder"]["token"]
    await api.check("breakLock", {"name": "lock1", "token": token})


async def notes(api):
    await api.check("listNotes", folder="a", limit=1000)
    await api.check("getFolderChanges")
    files = {content_hash(data): data for data in (bytes([n]) * 80_000 for n in range(200))}
    await api.call("putNoteFiles", msgspec.msgpack.encode(list(files.values())))
    edits = [
        {"path": f"new/{hash}", "action": "save", "hash": hash, "size": 80_000} for hash in files
    ]
    await api.call("changeNotes", {"items": edits})
    await api.check("fetchNoteFiles", {"hashes": list(files)})
    await api.check("hasNoteFile", hash=TINY)
    await api.check("getNoteFile", hash=TINY)
    await api.check("createFolder", path="folder")
    await api.check("moveNote", {"to": "moved"}, path="a")
    await api.check("deleteNote", path="b", all=True)
    await api.check("listNotes", deleted=True, limit=1000)
    await api.check("restoreNote", {"version": 1}, path="c/f")
    await api.check("reportWorkingCopy", {"person": "u", "worker": "w1", "only_here": 0})
    await api.check("getServerAddresses")


async def notebooks(api):
    hash = content_hash(data := samples.notebook(64 << 20))
    await api.call("putNote", data, path="large.ipynb")
    await api.check("getNote", path="large.ipynb")
    await api.check("putNoteFile", data, hash=hash)
    edit = {"path": "copy.ipynb", "action": "save", "hash": hash, "size": len(data)}
    await api.check("changeNotes", {"items": [edit]})
    await api.check("draftNoteSchedule", path="large.ipynb")
    await api.check("scheduleNote", {"path": "large.ipynb", "cron": "0 0 * * *", "name": "note"})


async def interpreters(api):
    kernels = WorkerKernels([WorkerKernel("python3", "Python", "python")], knows_users=True)
    await api.backend.keys.put(kernels_key("default", "w1"), msgspec.json.encode(kernels))
    await api.check("startWorkbench")
    started = await api.call("startInterpreter", {})
    multiply(
        api,
        "run",
        f"id = '{started['run']}'",
        490,
        id=run_ids(5),
        seq=counting(60_000),
    )
    multiply(api, "task_run", f"run = '{started['run']}'", 490, run=run_ids(5))
    with patch("grampus.api.notes.interpreters.MAX_PER_PERSON", 500):  # The copies have one owner.
        await api.check("startInterpreter", {})
        session = (await api.call("openNoteSession", {"path": "a.ipynb"}))["id"]
    for operation in (
        "listInterpreters",
        "listKernels",
        "listNoteSecrets",
        "listWorkingCopies",
        "getInterpreterActivity",
        "listNoteSessions",
    ):
        await api.check(operation)
    await api.check("changeNoteSession", {"name": "b"}, id=session)
    await api.check("deleteNoteSession", id=session)
    await api.check("getInterpreter", id=started["id"])
    await api.check("stopInterpreter", id=started["id"])


async def datasets(api):
    for name, files in (("tiny", 1), ("d", 100_000)):
        entries = (Entry(b"f%06d" % n, "file") for n in range(files))
        root, pieces = write_index(entries, {}, b"", None)
        api.node.blobs.put_many(pieces.values())
        version = {"hash": content_hash(root), "root": base64.b64encode(root).decode()}
        await api.call("addDatasetVersion", version | {"size": 0, "files": files}, name=name)
    for table in ("dataset", "dataset_version"):
        multiply(api, table, "name = 'tiny'", 9900, name="d{}")
    multiply(api, "dataset_version", "name = 'tiny'", 1000, version=counting(2))
    await api.check("listDatasets")
    await api.check("getDatasetGraph")
    await api.check("getDataset", name="tiny")
    await api.check("listDatasetFiles", name="d", version=1, limit=100_000)
    await api.check("listDatasetChanges", name="d", version=1, since=1)
    await api.check("listDatasetWorkflows", name="d")
    for operation in ("previewDatasetFile", "getDatasetFile"):
        await api.check(operation, name="d", version=1, path="f099999")
    for operation in ("getDatasetVersion", "recordDatasetRead", "restoreDatasetVersion"):
        await api.check(operation, name="d", version=1)
    await api.check(
        "findMissingDatasetParts", {"hashes": [f"{n:064x}" for n in range(3500)]}, name="d"
    )
    await api.check("putDatasetPart", data := bytes(17 << 20), name="d", hash=content_hash(data))
    await api.check("getDatasetPart", name="d", hash=min(pieces))
    await api.check("deleteDataset", name="d")
    await undone_runs(api)


async def partitions(api):
    root, _ = write_index([Entry(b"f", "file")], {}, b"", Extension(bytes(32), 0o755, 0, {}))
    # A request reads each different root, and opens at most 1,000 partitions.
    roots = [root.replace(bytes(32), n.to_bytes(32)) for n in range(1000)]
    api.node.blobs.put_many(roots)
    rows = [
        Partition(f"day={n:05}", content_hash(roots[n % 1000]), 0, 1, bytes(32))
        for n in range(MAX_PARTITIONS)
    ]
    for piece in in_pieces(PartitionChange(row.name, row) for row in rows[100:]):
        await api.backend.propose(StagePartitions(api.backend.clock.now(), "p", "put k", piece))
    stored = [{"path": row.path, "hash": row.hash, "size": 0, "files": 1} for row in rows[:100]]
    upload, first = {"name": "p", "request_key": "k"}, {"name": "p", "version": 1}
    small = [n.to_bytes(MAX_SMALL_BYTES // MAX_SMALL_PARTS) for n in range(MAX_SMALL_PARTS)]
    await api.call("putDatasetParts", msgspec.msgpack.encode(small), name="p")
    await api.call("stageDatasetPartitions", {"stored": stored}, **upload)
    await api.call("putDatasetPartitions", {"count": MAX_PARTITIONS, "depth": 1}, **upload)
    await api.check("getDatasetParts", name="p", hashes=",".join(row.hash for row in rows[:50]))
    await api.check("listDatasetPartitions", **first)
    await api.check("getPartitionStrip", name="p")
    await api.check("listDatasetFiles", **first, limit=100_000, partitions="*")
    await api.check("getDatasetFile", **first, path="day=09999/f")
    await api.call("dropDatasetPartitions", name="p", partitions="day=00*")
    await api.check("listDatasetChanges", name="p", version=2, since=1)
    await api.call("dropDatasetPartitions", name="p", partitions="day=*")
    await api.check("restoreDatasetVersion", **first, partitions="day=*")
    await api.check("deleteDataset", name="p")


async def undone_runs(api):
    """Goes back over as many runs as the ledger remembers."""
    await api.call("applyWorkflow", {"definition": shell("loader")})
    run = (await api.call("startRun", {"workflow": "loader"}))["id"]
    await api.call("cancelRun", id=run)
    writes = {"version": counting(2), "parent": counting(1), "top": run_ids(9)}
    multiply(api, "dataset_write", "name = 'tiny'", 9999, workflow="loader", **writes)
    execute(api, f"UPDATE dataset_write SET top = '{run}' WHERE name = 'tiny' AND version = 2")
    execute(api, "UPDATE dataset_version SET version = 10000 WHERE version = 1001")
    await api.check("undoWrites", {"dry_run": False}, id=run)


async def models(api):
    hash = content_hash(data := bytes(18 << 20))
    await api.call("putModelFile", data, hash=hash)
    await api.check("hasModelFile", hash=hash)
    await api.check("getModelFile", hash=hash)
    await api.call(
        "addModelVersion", {"manifest": samples.manifest(5000), "alias": "live"}, model="m"
    )
    await api.check("listModels", limit=1000)
    await api.check("getModel", model="old", limit=1000)
    await api.check("getModelVersion", model="m", version=2)
    await api.check("getModelLineage", model="m", version=2)
    await api.call("setModelAlias", {"version": 1}, model="m", alias="live")
    await api.check("rollBackModelAlias", {}, model="m", alias="live")
    await api.call("deleteModelAlias", model="m", alias="live")
    await api.check("deleteModelVersion", model="m", version=2)
    await api.check("deleteModel", model="old")


async def experiments(api):
    """MLflow's own code runs in another process, for which the journal stands in."""
    reply = SimpleNamespace(status=200, body=b'{"experiment": {"name": "e"}}', change=b"")
    api.node.app.state.journal = SimpleNamespace(
        backend=api.backend,
        require_support=returning(None),
        is_rebuilding=False,
        turn=nullcontext,
        ask=returning(reply),
    )
    artifacts = ARTIFACT_ROUTE.lstrip("/")
    await api.call("callMlflow", bytes(65 << 20), method="PUT", path=f"{artifacts}/1/f")
    multiply(api, "experiment_file", "true", 99_999, path="1/f{}")
    for path in (artifacts, f"{VIEW_ROUTE.lstrip('/')}files"):
        await api.check("callMlflow", method="GET", path=path, query={"path": "1"})
    await api.check(
        "callMlflow", bytes(16 << 20), method="POST", path="api/2.0/mlflow/runs/log-batch"
    )


async def services(api):
    await api.check("listServices")
    action = {"type": "serve", "model": "m", "version": 1}
    await api.call("applyService", {"definition": samples.service("web", action=action)})
    ((run,),) = execute(api, "SELECT run FROM replica WHERE service = 'web'")
    node, now = api.node, api.backend.clock.now()
    await node.finish(n := await node.begin(run), AttemptState.RUNNING)
    await api.backend.propose(ReportHealth(now, node.session, n, 1, True, 22997, "", ""))
    await api.call("scaleService", {"replicas": 100}, name="web")
    for operation in (
        "getService", "getServiceAddress", "getServiceStory", "getServiceToken",
        "getServiceTraffic",
        "getServiceExample", "listServedModels", "listServiceRecords", "getRecordedOutputs",
    ):  # fmt: skip
        await api.check(operation, name="web")
    await api.check("createServiceLink", {}, name="web")
    await api.check("tryService", {"endpoint": "infer", "body": "x" * 16_000_000}, name="web")
    changed = samples.service("web", action=action, env={"A": "x" * 30_000})
    await api.call("applyService", {"definition": changed | {"service": {"update": {}}}})
    await api.check("updateService", {"action": "pause"}, name="web")
    for operation in ("rollBackService", "restartService", "stopService", "deleteService"):
        await api.check(operation, name="web")


CASES = (keys, notes, notebooks, interpreters, datasets, partitions, models, experiments, services)
