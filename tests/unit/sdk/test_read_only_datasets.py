"""Each way to declare a dataset read-only."""

from pathlib import Path

import pytest

from grampus import task, workflow
from grampus.cli.submit import definition
from grampus.domain.datasets.options import DatasetUse, uses_of, with_normal_folders
from grampus.domain.workflow import DatasetRead, Shell, Task
from grampus.errors import UsageError
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.sdk.tracing.resource_fields import dataset_reads


def reader(entry):
    return with_normal_folders(
        Task("t", Shell("true"), reads=dataset_reads({"shop@latest": entry}))
    )


def test_only_a_read_only_dataset_needs_a_new_worker():
    assert (
        reader({"folder": "./in/"}) == reader({"folder": "in", "read_only": False}) == reader("in")
    )
    shared = reader({"folder": Path("in/x/.."), "read_only": True})
    assert list(uses_of(shared)) == [DatasetUse("reads", "shop", "in", True)]
    assert (needed_for_task(reader("in")), needed_for_task(shared)) == (12, 13)


@pytest.mark.parametrize(
    "option",
    [
        "reads: {shop: {read_only: true}}",
        "reads: {shop: {folder: in, readonly: true}}",
        "reads: {shop: {folder: in, read_only: maybe}}",
        "reads: {shop: [in]}",
        "writes: {shop: {folder: in, read_only: true}}",
    ],
)
def test_a_wrong_entry_is_refused(option):
    _, (problem,) = read_yaml(f"workflow: w\ntasks:\n  t: {{shell: ls, {option}}}", "w.yaml")
    assert "folder" in problem.allowed


def test_a_job_can_have_both_kinds():
    reads = dataset_reads(definition.entries("reads", ["a=in"], "read_only", ["b=big"]))
    assert reads == {"a": "in", "b": DatasetRead("big", read_only=True)}
    with pytest.raises(UsageError, match="keep one"):
        definition.entries("reads", ["a=in"], "read_only", ["a=in"])


@task(reads={"shop": {"folder": "in", "read_only": True}})
def look(changes: bool):
    if changes:
        Path("in/new").touch()


@workflow
def looking(changes: bool):
    look(changes)


def test_a_change_fails_a_local_run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("in").mkdir()
    looking.local(changes=False)
    with pytest.raises(OSError, match="the dataset shop is read-only"):
        looking.local(changes=True)
