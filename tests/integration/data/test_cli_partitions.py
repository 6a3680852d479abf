"""`grampus dataset` and the routes on partitions, with the real API."""

import json
import random
import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest

from grampus.api.datasets import partitions as reading
from grampus.datasets.blobs import Damaged
from grampus.datasets.index import read_index
from grampus.errors import InvalidInput, NotFound, Outdated, Refused, UsageError
from grampus.sdk.client import Client
from grampus.sdk.datasets import partition_upload, registry
from grampus.sdk.datasets.addresses import Address
from grampus.sdk.datasets.parts import Parts
from tests.integration.cli_node import caller, found
from tests.integration.data.test_cli_datasets import read, write

TABLE = {
    "y=1/d=1/a.csv": b"x,y\n1,2\n",
    "y=1/d=2/a.csv": random.Random(1).randbytes(200_000),
    "y=2/d=New%20York/a.csv": b"3" * 100_000,
    "_SUCCESS": b"",
}


@pytest.fixture
def datasets(tmp_path, monkeypatch):
    with found(tmp_path, monkeypatch), Client() as client:
        (tmp_path / "work").mkdir()
        monkeypatch.chdir(tmp_path / "work")
        write("data", **TABLE)
        client.datasets.put("sales/*", "data")
        yield client.datasets


@pytest.fixture
def dataset(datasets, capsys):
    def call(*words, fails=False):
        code, out, err = caller(capsys)("dataset", *words)
        assert bool(code) == fails, err
        return out + err

    return call


def stored(datasets, version="sales"):
    shutil.rmtree("check", ignore_errors=True)
    datasets.get(version, "check")
    return read("check")


def below(prefix):
    return {path: data for path, data in TABLE.items() if path.startswith(prefix)}


def test_a_partition_is_corrected_taken_back_and_dropped(dataset, datasets):
    assert "nothing has changed" in dataset("put", "sales", "data")
    listed = json.loads(dataset("show", "sales/y=*", "-o", "json"))
    assert [each["name"] for each in listed] == ["y=1/d=1", "y=1/d=2", "y=2/d=New York"]
    assert "New%20York/a.csv" in dataset("show", "sales/y=2/d=New York")
    assert "8 B in 1 file" in dataset("get", "sales/y=1/d=1", "fix")
    write("fix", **(fixed := {"y=1/d=1/a.csv": b"fixed", "y=3/d=1/a.csv": b"new"}))
    assert "0 partitions added, 1 changed" in dataset("put", "sales/y=1/d=1", "fix")
    Path("fix/y=1/d=2").mkdir()
    assert "1 partition added, 0 changed, 0 removed" in dataset("put", "sales/*", "fix")
    assert stored(datasets) == TABLE | fixed
    assert stored(datasets, "sales/y=1@1") == stored(datasets, "sales@1/y=1/") == below("y=1")
    dataset("put", "sales/y=1/d=1", "sales@1")
    assert stored(datasets) == fixed | TABLE
    assert "2 partitions of sales (y=1/d=1 to y=1/d=2" in dataset("delete", "sales/y=1", fails=True)
    assert "put 'sales/y=1/*' sales@4" in dataset("delete", "sales/y=1/*", "--yes")
    assert stored(datasets).keys() == (fixed | TABLE).keys() - below("y=1").keys()
    dataset("put", "sales/y=1/*", "sales@4")
    assert "data lacks y=3/d=1" in dataset("put", "sales", "data", fails=True)
    assert "1 removed" in dataset("put", "sales", "data", "--replace")
    assert stored(datasets) == TABLE


def test_a_mistaken_name_or_folder_changes_nothing(dataset, datasets):
    write("doubled", **{"y=1/d=1/d=1/a.csv": b""})
    write("above", **{"table/y=1/d=1/a.csv": b""})
    write("flat", **{"a.csv": b""})
    for *words, error in [
        ("put", "sales/y=1/d=1", "data/y=1/d=1", "contains the partitions: data"),
        ("put", "sales/*", "data/y=1", "contains the partitions: data"),
        ("get", "sales/y=1/d=1", "copy/d=1", "contains the partitions: copy"),
        ("put", "sales/y=1/d=1", "flat", "with the files in flat/y=1/d=1"),
        ("put", "sales/*", "flat", "has no partitions"),
        ("put", "sales/y=1/d=1", "doubled", "names d twice"),
        ("put", "sales/*", "above", "Name the folder above/table"),
        ("put", "new/*", "above", "Name the folder above/table"),
        ("put", "sales/y=1/d=1/a.csv", "data", "Write sales/y=1/d=1"),
        ("put", "sales/y=1/d=1", "sales@1/y=1/d=2", "isn't a version of"),
        ("get", "sales/y=9", "sales@1 has no y=9"),
        ("get", "sales/../x", "leads outside"),
        ("delete", "sales/", "--yes", "empty name"),
        ("delete", "sales/y=9*", "--yes", "has no y=9*"),
        ("delete", "sales@1/y=1", "--yes", "not to a version"),
    ]:
        assert error in dataset(*words, fails=True)
    assert [str(each.latest) for each in datasets.list()] == ["sales@1"]


def test_a_download_touches_only_what_it_names_in_any_dataset(datasets, monkeypatch):
    datasets.put("plain", "data")
    mine = {"notes": b"mine", "y=2/d=9/a.csv": b"mine"}
    for name in ("sales", "plain"):
        write(name, **mine)
        for _ in range(2):
            datasets.get(f"{name}/y=1/*", name)
        write(name, **{"y=1/d=1/a.csv": b"edited", "y=1/d=7/a.csv": b"extra"})
        with pytest.raises(Refused, match=r"in y=1/d=1, y=1/d=7\. "):
            datasets.get(f"{name}/y=1/*", name)
        datasets.get(f"{name}/y=1/*", name, replace=True)
        assert read(name) == mine | below("y=1")
        datasets.get(name, name, replace=True)
        datasets.get(name, name)
        assert read(name) == TABLE
    write("here", **mine)
    monkeypatch.chdir("here")
    datasets.get("sales/y=1", ".")
    with pytest.raises(UsageError, match="working directory"):
        datasets.get("sales/*", ".", replace=True)
    assert read(".") == mine | below("y=1")


def test_a_conversion_keeps_the_versions_and_loses_no_write(dataset, datasets, monkeypatch):
    datasets.put("old", "data")
    assert "dataset convert old" in dataset("put", "old/y=1/d=1", "data", fails=True)
    commit = partition_upload.commit_partitions

    def overtaken(*arguments, **options):
        write("data", README=b"late")
        datasets.put("old", "data")
        return commit(*arguments, **options)

    with monkeypatch.context() as patch:
        patch.setattr(partition_upload, "commit_partitions", overtaken)
        assert "has just changed" in dataset("convert", "old", fails=True)
    assert "added old@3 with 3 partitions" in dataset("convert", "old")
    assert "partitioned already" in dataset("convert", "old")
    assert (stored(datasets, "old"), stored(datasets, "old@1")) == (read("data"), TABLE)
    assert datasets._api.get("/datasets/old/versions/3/changes", dict, {"since": 2})["items"] == []
    datasets.put("flat", "data/y=1/d=1")
    assert "no folders" in dataset("convert", "flat", fails=True)


def test_an_upload_in_pieces_is_one_version_or_none(datasets, monkeypatch):
    monkeypatch.setattr(partition_upload, "MAX_STAGED_AT_ONCE", 2)
    with monkeypatch.context() as patch:
        patch.setattr(Parts, "store", lambda *_: None)
        write("data", **{"y=3/d=1/big": random.Random(2).randbytes(100_000)})
        with pytest.raises(Refused, match="is missing"):
            datasets.put("other/*", "data")
    assert datasets.put("other/*", "data").version == 1
    assert stored(datasets, "other") == read("data")
    path, key = "/datasets/sales/staged-partitions", {"Idempotency-Key": "k"}
    for paths in (["../x"], ["_x/d=1"], ["a b", "a%20b"], ["a//b"]):
        with pytest.raises(InvalidInput):
            datasets._api.post(path, object, {"deleted": paths}, headers=key)


def test_the_console_sees_files_and_earlier_clients_ask_for_an_upgrade(datasets, monkeypatch):
    def get(route, **query):
        return datasets._api.get(f"/datasets/sales/versions/2/{route}", dict, query)

    write("data", **{"y=1/d=1/b.csv": b""})
    datasets.put("sales", "data")
    assert [each["path"] for each in get("changes", since=1)["items"]] == ["y=1/d=1/b.csv"]
    assert [each["path"] for each in get("files", limit=2)["items"]] == sorted(TABLE)[:2]
    assert get("preview", path="y=1/d=1/a.csv")["rows"] == [["1", "2"]]
    with pytest.raises(NotFound):
        get("preview", path="y=1/d=2/b.csv")
    monkeypatch.setattr(reading, "MAX_OPENED", 1)
    assert [each.path for each in datasets.files("sales")] == sorted(read("data"))
    with pytest.raises(Refused, match="Upgrade your client"):
        get("files")
    with pytest.raises(Outdated, match="Upgrade"):
        read_index(datasets._api.get("/datasets/sales/versions/2", registry._Stored).content, None)


@pytest.mark.parametrize(("count", "size"), [(120, 10), (12, 60_000)])
def test_small_partitions_share_their_requests(datasets, monkeypatch, count, size):
    write("days", **{f"d={n}/rows": random.Random(n).randbytes(size) for n in range(count)})
    request = Mock(wraps=datasets._transport.request)
    monkeypatch.setattr(datasets._transport, "request", request)
    assert datasets.put("days/*", "days").partitions.added == count
    assert request.call_count < 12
    assert not datasets.put("days/*", "days").created
    assert stored(datasets, "days") == read("days")
    assert request.call_count < 30
    roots = [x.hash for x in partition_upload.list_stored(datasets._api, Address("days"))[:2]]
    with pytest.raises(Damaged):  # Another dataset's parts stay hidden.
        Parts(datasets._transport, "sales").prefetch(roots)(roots[0]).read(1)


def test_a_marker_does_not_replace_the_files_outside_the_partitions(dataset, datasets):
    write("data", README=b"keep me")
    assert "left out" not in dataset("put", "sales/*", "data")
    write("more", **(more := {"y=3/d=1/a.csv": b"new", "_SUCCESS": b""}))
    assert "the dataset's README" in dataset("put", "sales/*", "more")
    assert stored(datasets) == read("data") | more
