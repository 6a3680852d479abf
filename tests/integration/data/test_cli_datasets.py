"""`grampus dataset`, the client, and what publishing and `run show` say, with the real API."""

import json
import random
import sqlite3
from pathlib import Path

import pytest

from grampus.datasets.entries import CHUNK_BYTES
from grampus.domain.run import AttemptState
from grampus.errors import NotFound, Refused, ServerUnreachable, UsageError
from grampus.http_client.transport import Transport
from grampus.ledger.datasets.commands import OfferChange
from grampus.ledger.runs.commands import (
    BeginLeadership,
    OpenWorkerSession,
    ReportAttempt,
    StartAttempts,
)
from grampus.sdk.client import Client
from grampus.sdk.datasets import folders, parts, registry
from grampus.storage import blob_checks
from tests.integration.cli_node import caller, found
from tests.support.worlds.datasets_site import change

BIG = random.Random(1).randbytes(40 * CHUNK_BYTES)
LOAD = "workflow: load\ntasks: {a: {shell: 'true', retry: 1, writes: {shop: data}}}"


@pytest.fixture
def node(tmp_path, monkeypatch):
    with found(tmp_path, monkeypatch) as node:
        (tmp_path / "work").mkdir()
        monkeypatch.chdir(tmp_path / "work")
        write("data", big=BIG, **{"sub/cursor": b"1"})
        yield node


@pytest.fixture
def grampus(node, capsys):
    return caller(capsys)


@pytest.fixture
def datasets(node):
    with Client() as client:
        yield client.datasets


@pytest.fixture
def traffic(monkeypatch):
    """Records the size of each part that is sent or fetched."""
    sizes, request = [], Transport.request

    def counted(self, method, path, **options):
        response = request(self, method, path, **options)
        if "/parts/" in path:
            sizes.append(len(options.get("content") or response.content))
        return response

    monkeypatch.setattr(Transport, "request", counted)
    return sizes


def write(folder, **files):
    for name, data in files.items():
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, name).write_bytes(data)


def read(folder):
    files = (path for path in Path(folder).rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): path.read_bytes() for path in files}


def test_a_dataset_from_its_creation_to_its_end(grampus):
    assert "no datasets yet" in grampus("dataset", "list")[2]
    assert "added shop@1" in grampus("dataset", "put", "shop", "data")[2]
    assert "nothing has changed: shop@1" in grampus("dataset", "put", "shop", "data")[2]
    first = read("data")
    write("data", more=b"2")
    assert "added shop@2" in grampus("dataset", "put", "shop", "./data/")[2]
    assert "added shop@3" in grampus("dataset", "put", "shop", "shop@1")[2]
    assert grampus("dataset", "list")[1].splitlines()[1].split()[:2] == ["shop", "3"]
    assert "back to 1" in grampus("dataset", "show", "shop")[1].splitlines()[1]
    assert "sub/cursor" in grampus("dataset", "show", "shop@2")[1]
    shown = json.loads(grampus("dataset", "show", "shop@2", "-o", "json")[1])
    assert [each["path"] for each in shown["entries"]] == ["big", "more", "sub/cursor"]
    assert (shown["size"], shown["files"], shown["added"]) == (len(BIG) + 2, 3, 1)
    assert grampus("dataset", "get", "shop")[0] == 0
    assert read("shop") == first
    assert "use --yes" in grampus("dataset", "delete", "shop")[2]
    assert grampus("dataset", "delete", "shop", "--yes")[0] == 0
    assert "there is no dataset shop" in grampus("dataset", "show", "shop@1")[2]
    assert sorted(path.name for path in Path().iterdir()) == ["data", "shop"]


@pytest.mark.parametrize("rows", [b"few", BIG], ids=["inline", "packed"])
def test_the_list_of_replaced_files_is_hidden_and_survives_put(datasets, monkeypatch, rows):
    listed = b'{"seed.csv":"0"}'
    write("written", rows=rows, **{".grampus-replaced": listed})
    with pytest.raises(UsageError, match="Rename or delete it"):
        datasets.put("shop", "written")
    with monkeypatch.context() as as_worker:
        as_worker.setattr(folders, "check_source", lambda folder: None)
        datasets.put("shop", "written")
    version = datasets.get("shop", "copy")
    assert (version.files, version.size, read("copy")) == (1, len(rows), {"rows": rows})
    assert [each.path for each in datasets.files("shop")] == ["rows"]
    datasets.get("shop", "copy")
    assert not datasets.put("shop", "copy").created
    write("copy", more=b"1")
    assert datasets.put("shop", "copy").created
    (Path("copy") / "more").unlink()
    datasets.put("shop", "copy")
    with monkeypatch.context() as as_worker:
        as_worker.setattr(registry, "without_replaced", lambda index: index)
        datasets.get("shop", "whole")
    assert read("whole") == read("written")


def test_mistakes_are_refused_with_their_fix(grampus):
    grampus("dataset", "put", "shop", "data")
    for command, text in {
        "put shop missing": "there is no folder missing",
        "put shop data/big": "a dataset is a folder",
        "put my-shop data": "not a valid name",
        "put shop@1 data": "write shop",
        "put shop other@1": "isn't a version of shop",
        "put shop shop@9": "grampus dataset show shop",
        "get shop@9": "grampus dataset show shop",
        "get shop@x": "neither a dataset",
        "get shop data/big": "is a file",
        "get shop . --replace": "has your working directory",
        "get shop .. --replace": "has your working directory",
        "delete shop@1 --yes": "whole dataset",
    }.items():
        code, _, error = grampus("dataset", *command.split())
        assert (bool(code), text in error) == (True, True), (command, error)
    assert "is empty" in grampus("dataset", "put", "shop", "")[2]


def test_an_open_database_is_refused_and_the_advice_works(grampus):
    db = sqlite3.connect("data/shop.db", isolation_level=None)
    db.executescript("pragma journal_mode=wal; create table t (a)")
    error = " ".join(grampus("dataset", "put", "shop", "data")[2].split())
    assert "data/shop.db is open" in error
    exec(error.partition("in Python: ")[2] + ".connection.close()")
    db.close()
    write("data", **{"notes.wal": b"there is no database beside it"})
    assert grampus("dataset", "put", "shop", "data")[0] == 0


def test_only_changed_chunks_travel(datasets, traffic):
    datasets.put("shop", "data")
    traffic.clear()
    steps = []
    datasets.get("shop", "copy", on_progress=steps.append)
    assert (steps[-1].step, steps[-1].done) == ("downloading", len(BIG) + 1)
    assert len(traffic) < len(BIG) / CHUNK_BYTES / 2
    traffic.clear()
    write("data", big=BIG[:100_000] + b"x" + BIG[100_001:])
    datasets.put("shop", "data")
    datasets.get("shop", "copy", replace=True)
    assert read("copy") == read("data")
    datasets.get("shop@1", "copy", replace=True)
    assert traffic == [CHUNK_BYTES] * 3


def test_reordered_chunks_links_and_an_empty_target(datasets):
    datasets.put("shop", "data")
    write("data", big=BIG[3 * CHUNK_BYTES :] + BIG[: 3 * CHUNK_BYTES])
    Path("data/link").symlink_to("sub")
    datasets.put("shop", "data")
    Path("copy").mkdir(0o700)
    datasets.get("shop", "copy")
    assert read("copy") == read("data")
    assert (Path("copy/link").readlink().name, Path("copy").stat().st_mode & 0o777) == (
        "sub",
        0o700,
    )
    Path("copy/outside").symlink_to(Path("data").resolve())
    datasets.get("shop@1", "copy", replace=True)
    assert (read("copy")["big"], sorted(read("data"))) == (BIG, ["big", "sub/cursor"])


def test_a_long_index_is_checked_and_listed(datasets):
    write("data", **{f"many/{n}": b"%d" % n for n in range(400)})
    datasets.put("shop", "data")
    assert len(datasets.files("shop")) == 402
    datasets.get("shop", "copy")
    assert read("copy") == read("data")


def test_get_keeps_your_files_unless_it_is_asked_and_succeeds(datasets, traffic):
    datasets.put("shop", "data")
    assert str(datasets.get("shop", "data")) == "shop@1"  # It has that content already.
    write("mine", notes=b"mine")
    with pytest.raises(Refused, match="--replace"):
        datasets.get("shop", "mine")

    def interrupt(progress):
        if progress.step == "downloading" and progress.done > len(BIG) * 0.9:
            with pytest.raises(Refused, match="another download"):
                datasets.get("shop", folder, replace=True)
            raise KeyboardInterrupt

    for folder in ("mine", "new"):
        with pytest.raises(KeyboardInterrupt):
            datasets.get("shop", folder, replace=True, on_progress=interrupt)
    assert (read("mine"), Path("new").exists()) == ({"notes": b"mine"}, False)
    traffic.clear()
    for folder in ("mine", "new"):
        datasets.get("shop", folder, replace=True)
        assert read(folder) == read("data")
    assert sum(traffic) < len(BIG) / 2
    assert not list(Path().glob(".*"))


def test_a_put_survives_lost_answers_and_sends_nothing_twice(datasets, traffic, monkeypatch):
    request, lost = Transport.request, set()

    def lossy(self, method, path, **options):
        response = request(self, method, path, **options)
        if path.endswith("/versions") and len(lost) < len(parts._PAUSES_S) + 2:
            lost.add(len(lost))
            raise ServerUnreachable("lost")
        return response

    monkeypatch.setattr(parts, "_PAUSES_S", (0,))
    monkeypatch.setattr(Transport, "request", lossy)
    lost.update([-1, -2])
    assert (datasets.put("shop", "data").created, datasets.show("shop").count) == (True, 1)
    datasets.put("copy", "data")
    assert sum(traffic) == len(BIG) + 1


def test_a_missing_part_is_named_and_put_repairs_it(node, datasets):
    datasets.put("shop", "data")
    packs = [path for path in node._folder.glob("blobs/**/*") if path.is_file()]
    max(packs, key=lambda path: path.stat().st_size).unlink()
    with pytest.raises(Refused, match="shop@1 is not whole"):
        datasets.get("shop", "copy")
    assert not Path("copy").exists()
    datasets.put("shop", "data")
    datasets.get("shop", "copy")
    assert read("copy") == read("data")


def test_a_trials_task_changes_only_its_copy(grampus, datasets, monkeypatch):
    datasets.put("shop", "data")
    Path("load.yaml").write_text(LOAD)
    _, out, error = grampus("run", "start", "load.yaml", "--trial")
    trial = out.strip()
    assert f"grampus dataset show shop --run {trial}" in error
    with monkeypatch.context() as task:
        task.setenv("GRAMPUS_RUN", trial)
        write("data", big=BIG[::-1])
        assert f"private to the trial {trial}" in grampus("dataset", "put", "shop", "data")[2]
        assert "can't delete" in grampus("dataset", "delete", "shop", "--yes")[2]
        assert datasets.get("shop", "seen").trial == trial
    assert [str(each) for each in datasets.show("shop").versions] == ["shop@1"]
    assert "2 (trial)" in grampus("dataset", "show", "shop", "--run", "last")[1]
    assert "big" in grampus("dataset", "show", "shop@2", "--run", "last")[1]
    datasets.get("shop", "copy", run="last")
    assert read("copy") == read("data")
    with pytest.raises(NotFound):
        datasets.get("shop@2", "other")
    shown = grampus("run", "show", trial)[1]
    assert "(client)  shop     shop@2 (trial)" in shown
    assert f"(client)  shop     {'':16}shop@2 (trial)" in shown
    assert datasets.version("shop", run=trial).readers[0].run == trial


def test_run_show_names_the_versions_and_what_was_undone(node, grampus):
    epoch = node.command(BeginLeadership(1, "n", 1))
    session = node.command(OpenWorkerSession(1, "w1", "i", "m", "b", True, "default", 4))
    Path("load.yaml").write_text(LOAD)
    run = grampus("run", "start", "load.yaml")[1].strip()
    assert "isn't a trial" in grampus("dataset", "list", "--run", run)[2]
    for attempt, state in enumerate((AttemptState.FAILED, AttemptState.SUCCEEDED), 1):
        (n,) = node.command(StartAttempts(2**42, epoch, session, run, [(0, attempt)]))
        assert ("was undone" in grampus("run", "show", run)[1]) == (attempt == 2)
        assert "is writing dataset shop" in grampus("dataset", "put", "shop", "data")[2]
        node.command(OfferChange(2, session, n, change("one")))
        node.command(ReportAttempt(2, session, n, state, 2, attempt % 2, "", (), None, 0, 0))
    assert "a     shop     an empty folder  shop@1\n" in grampus("run", "show", run)[1]
    assert f"load/a ({run})" in grampus("dataset", "show", "shop")[1]


def test_a_job_uses_the_real_dataset(grampus, monkeypatch):
    grampus("dataset", "put", "shop", "data")
    run = grampus("submit", "-d", "--no-folder", "--writes", "shop=data", "--", "true")[1].strip()
    monkeypatch.setenv("GRAMPUS_RUN", run)
    grampus("dataset", "get", "shop")
    assert "a job: not published, but its datasets are the real" in grampus("run", "show", run)[1]


def test_jobs_and_notebooks_put_real_versions_without_declaring_them(tmp_path, monkeypatch, capsys):
    with found(tmp_path, monkeypatch), Client() as client:
        code, job, error = caller(capsys)("submit", "-d", "--no-folder", "--", "true")
        assert code == 0, error
        empty = {"nbformat": 4, "nbformat_minor": 4, "metadata": {}, "cells": []}
        client.notes.put("load.ipynb", json.dumps(empty))
        for run in map(client.run, (job.strip(), client.notes.run("load.ipynb").id)):
            # Released clients refuse a definition with an unknown field.
            assert "is_job" not in client.workflow(run.workflow, run.version).definition
            write(tmp_path / "rows", by=run.id.encode())
            monkeypatch.setenv("GRAMPUS_RUN", run.id)
            with Client() as inside:
                assert inside.datasets.put("shop", tmp_path / "rows").trial == ""


def test_publishing_names_unknown_datasets_and_hidden_files(grampus):
    def apply(text):
        Path("flow.yaml").write_text(text)
        code, out, error = grampus("workflow", "apply", "flow.yaml")
        assert code == 0, error
        return " ".join((out + error).split())

    report = "workflow: r\ninclude: data/sub/*\ntasks: {a: {shell: 'true', reads: {shop: data}}}"
    assert "no dataset shop, and no workflow writes it" in apply(report)
    assert "no dataset" not in apply(LOAD) + apply(report)
    grampus("dataset", "put", "shop", "data")
    write("data", **{"sub/new": b"shows through"})
    assert "own copy" not in apply(report)
    Path("more.yaml").write_text(report.replace("workflow: r", "workflow: more"))
    for cursor, files in [(b"2", ["flow.yaml"]), (b"22", ["flow.yaml", "more.yaml"])]:
        write("data", **{"sub/cursor": cursor})
        code, _, error = grampus("workflow", "apply", *files)
        assert code
        assert "you have changed data/sub/cursor, but" in " ".join(error.split())
    # A workflow's first version changes nothing, and its later ones may keep that file.
    more = Path("more.yaml").read_text()
    for text in (b"1", b"2"):
        write("data", **{"sub/new": text})
        assert "dataset shop has its own copy of data/sub/cursor, so" in apply(more)
    write("data", **{"sub/late": b"the dataset's"})
    grampus("dataset", "put", "shop", "data")
    write("data", **{"sub/late": b"newly deployed"})
    code, _, error = grampus("workflow", "apply", "flow.yaml")
    assert (code != 0, "you have changed data/sub/late, but" in " ".join(error.split())) == (1, 1)
    grampus("dataset", "put", "shop", "data")
    assert "own copy" not in apply(report)


def test_a_download_has_the_server_repair_a_damaged_part(node, datasets, monkeypatch):
    # A failing disk changes a file's bytes, but not its times.
    monkeypatch.setattr(blob_checks, "_state", lambda status: (status.st_ino,))
    monkeypatch.setattr(blob_checks, "SHARED_BYTES_PER_S", 1)  # Its last check still counts.
    datasets.put("shop", "data")
    path = node.blobs.path(max(dict(node.blobs.hashes()), key=node.blobs.size))
    good, asked = path.read_bytes(), []
    path.write_bytes(good[::-1])
    # Like a server of an earlier release.
    monkeypatch.setattr(node.blobs, "distrust", asked.append)
    with pytest.raises(Refused, match="is damaged"):
        datasets.get("shop", "copy")
    assert asked == [path.name]
    # Like a server of a cluster, which fetches another's copy.
    monkeypatch.setattr(node.blobs, "distrust", lambda hash: path.write_bytes(good))
    datasets.get("shop", "copy")
    assert Path("copy/big").read_bytes() == BIG
    path.write_bytes(good[::-1])
    del node.blobs.distrust
    with pytest.raises(Refused, match="is missing"):
        datasets.get("shop", "other")


def test_the_list_names_missing_dates_with_the_backfill_for_them(grampus, datasets):
    assert grampus("dataset", "put", "shop", "data")[0] == 0
    for day in (1, 3, 6):
        write("table", **{f"day=2026-03-0{day}/rows": b"1"})
    datasets.put("sales/*", "table")
    _, out, err = grampus("dataset", "list")
    assert [line.endswith("3 days") for line in out.splitlines()] == [False, True, False]
    assert "2026-03-04 to 2026-03-05. To fill the gap: grampus dataset put 'sales/*'" in err
    assert "earlier gaps: grampus dataset show sales" in err
    assert "sales is missing 2026-03-02. " in grampus("dataset", "show", "sales")[2]
    sales, shop = json.loads(grampus("dataset", "list", "-o", "json")[1])
    assert (sales["gaps"]["missing"], shop["gaps"]) == (3, None)

    load = "{shell: 'true', writes: {'sales/day={{ tick.date }}': t}}"
    Path("w.yaml").write_text(f"workflow: w\nschedule: 0 2 * * *\ntasks:\n  load: {load}")
    assert grampus("workflow", "apply", "w.yaml")[0] == 0
    command = grampus("dataset", "list")[2].splitlines()[0].partition("gap: grampus ")[2]
    code, out, err = grampus(*command.split(), "--accept", "--yes")
    assert code == 0, err
    assert [gap.first for gap in datasets.show("sales").gaps.newest] == ["2026-03-02"]
