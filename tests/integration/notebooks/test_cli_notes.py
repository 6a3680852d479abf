"""Notes on the command line and in the client."""

from __future__ import annotations

import filecmp
import json
import os
import tracemalloc
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from grampus.domain.run import AttemptState
from grampus.errors import ConditionFailed, InvalidInput, NotFound
from grampus.sdk.client import Client
from tests.integration.cli_node import Call, Node, Puppet, caller, found, newest

NOTEBOOK = '{"cells": [], "metadata": {}, "nbformat": 4, "nbformat_minor": 5}'


@pytest.fixture
def node(request, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch, getattr(request, "param", None)) as node:
        monkeypatch.chdir(tmp_path)
        yield node


@pytest.fixture
def grampus(node: Node, capsysbinary: pytest.CaptureFixture[bytes]) -> Call:
    return caller(capsysbinary)


def test_a_file_is_saved_again_and_again(grampus: Call, tmp_path: Path) -> None:
    file = tmp_path / "plan.txt"
    for version, text in enumerate(("one", "two", "three"), 1):
        file.write_text(text)
        assert grampus("note", "put", "plan.txt", "a/")[:2] == (0, f"{version}\n")
    assert grampus("note", "get", "a/plan.txt")[:2] == (0, "three")
    assert grampus("note", "get", "a/plan.txt", "--version", "1")[:2] == (0, "one")
    assert grampus("note", "restore", "a/plan.txt", "1")[:2] == (0, "4\n")
    code, out, _ = grampus("note", "history", "a/plan.txt", "-o", "json")
    assert (code, [each["version"] for each in json.loads(out)]) == (0, [4, 3, 2, 1])
    assert "a/" in grampus("note", "list")[1]
    assert "a/plan.txt" in grampus("note", "list", "a")[1]


def test_no_put_undoes_the_save_of_somebody_else(grampus: Call, tmp_path: Path) -> None:
    (tmp_path / "mine.txt").write_text("one")
    assert grampus("note", "put", "mine.txt", "n")[0] == 0
    with Client() as client:
        client.notes.author = "bob"
        client.notes.put("n", "bob's", tag=client.notes.get("n").tag)
    (tmp_path / "mine.txt").write_text("two")
    code, out, err = grampus("note", "put", "mine.txt", "n")
    assert (code, out) == (4, "")
    assert "bob has saved version 2" in err
    assert "--replace" in err
    assert grampus("note", "get", "n", "mine.txt")[0] == 0
    assert (tmp_path / "mine.txt").read_text() == "bob's"
    (tmp_path / "mine.txt").write_text("both")
    assert grampus("note", "put", "mine.txt", "n")[:2] == (0, "3\n")
    (tmp_path / "other.txt").write_text("other")
    assert "n exists" in grampus("note", "put", "other.txt", "n")[2]
    assert grampus("note", "put", "other.txt", "n", "--replace")[:2] == (0, "4\n")


def test_deleting_and_bringing_back(grampus: Call, tmp_path: Path) -> None:
    (tmp_path / "n.ipynb").write_text(NOTEBOOK)
    assert grampus("note", "put", "n.ipynb", "a/b/n.ipynb")[0] == 0
    assert grampus("note", "move", "a/b", "c")[0] == 0
    assert grampus("note", "delete", "c", "--yes")[0] == 0
    assert grampus("note", "get", "c/n.ipynb")[0] == 6
    assert "c/n.ipynb" in grampus("note", "list", "--deleted")[1]
    assert grampus("note", "restore", "c/n.ipynb", "1")[0] == 0
    assert grampus("note", "move", "c/n.ipynb", "R & D/n.ipynb")[0] == 0
    # People paste the commands that it shows.
    assert (
        "notebook get 'R & D/n.ipynb' --version" in grampus("note", "history", "R & D/n.ipynb")[2]
    )
    assert grampus("note", "move", "R & D/n.ipynb", "c/n.ipynb")[0] == 0
    assert grampus("note", "get", "c/n.ipynb")[1] == NOTEBOOK


def test_wrong_input_is_one_clear_error(grampus: Call, tmp_path: Path) -> None:
    (tmp_path / "n.ipynb").write_text("text")
    for command, text in (
        (("put", "n.ipynb"), "n.ipynb is not a notebook"),
        (("put", "none"), "none cannot be read"),
        (("put", "n.ipynb", "a/../b"), "the name `..` is not allowed"),
    ):
        code, out, err = grampus("note", *command)
        assert (code, out) == (2, ""), err
        assert text in err


def test_the_client(node: Node) -> None:
    with Client() as client:
        notes = client.notes
        saved = notes.put("größe 1/n", "one")
        assert notes.put("größe 1/n", "two", tag=saved.tag).version == 2
        with pytest.raises(ConditionFailed):
            notes.put("größe 1/n", "three", tag=saved.tag + "0")
        with pytest.raises(ConditionFailed):
            notes.put("größe 1/n", "three")
        assert notes.get("größe 1/n").text == "two"
        assert [each.path for each in notes.list("größe 1")] == ["größe 1/n"]
        for path, error in (("none", NotFound), ("", InvalidInput), ("a/../b", InvalidInput)):
            with pytest.raises(error):
                notes.get(path)
        with closing(notes.changes(after=0)) as changes:
            assert [next(changes).change for _ in range(3)] == ["created", "saved", "saved"]


def with_params(*sources: str) -> str:
    """Returns a notebook with these cells. The first one has the tag `parameters`."""
    cells = [
        {"cell_type": "code", "source": source, "metadata": {} if n else {"tags": ["parameters"]}}
        for n, source in enumerate(sources)
    ]
    return json.dumps({"cells": cells, "metadata": {}, "nbformat": 4, "nbformat_minor": 4})


def test_a_param_without_effect_is_named_before_the_run(grampus: Call, tmp_path: Path) -> None:
    (tmp_path / "n.ipynb").write_text(with_params("rows = 2\nstop = 9", "print(rows, day)"))
    assert grampus("note", "put", "n.ipynb", "n.ipynb")[0] == 0
    for params, unused in (
        (["rws=3"], "n.ipynb has no param `rws` (did you mean `rows`?)"),
        # That one is given too.
        (["stop=3", "stap=3"], "n.ipynb has no param `stap`\n"),
        # A program may give the same params to all notes.
        (["customer=7"], "n.ipynb has no param `customer`\n"),
        # A param without a default may be right.
        (["rows=3", "day=1"], ""),
    ):
        given = [word for param in params for word in ("-p", param)]
        code, out, err = grampus("note", "run", "n.ipynb", *given)
        assert (code, out != "") == (0, True)
        assert unused in err
        assert ("has no param" in err) == bool(unused)
    with Client() as client:
        assert client.notes.run("n.ipynb", {"rws": 3}).created


def test_a_notebook_that_was_not_executed_is_not_offered(
    node: Node, grampus: Call, tmp_path: Path
) -> None:
    (tmp_path / "n.ipynb").write_text(NOTEBOOK)
    assert grampus("note", "put", "n.ipynb", "n.ipynb")[0] == 0
    lacks_packages = ("there is no nbformat\n", AttemptState.FAILED, None)
    with Puppet(node, lambda task, attempt: lacks_packages).playing(newest(node)):
        code, _, err = grampus("note", "run", "n.ipynb", "--wait")
    assert (code, "there is no nbformat" in err, "--notebook" in err) == (1, True, False)


@pytest.mark.parametrize("source", ["path", "file"])
@pytest.mark.parametrize("command", [("workflow", "apply"), ("run", "start", "--trial")])
def test_a_workflow_with_a_param_without_effect_is_applied(
    grampus: Call, tmp_path: Path, source: str, command: tuple[str, ...]
) -> None:
    (tmp_path / "n.ipynb").write_text(with_params("rows = 2"))
    grampus("note", "put", "n.ipynb", "n.ipynb")
    text = "workflow: w\ntasks:\n  a:\n    notebook: {%s: n.ipynb, params: {rws: 3}}\n"
    (tmp_path / "w.yaml").write_text(text % source)
    code, _, err = grampus(*command, "w.yaml")
    assert code == 0, err
    assert err.count("note: task a: n.ipynb has no param `rws` (did you mean `rows`?)") == 1


def test_large_files_are_streamed(node, grampus, tmp_path):
    data = os.urandom(1 << 20) * 40
    (tmp_path / "large.bin").write_bytes(data)
    tracemalloc.start()
    try:
        assert grampus("note", "put", "large.bin")[:2] == (0, "1\n")
        assert grampus("note", "get", "large.bin", "copy.bin")[0] == 0
        # The server runs in this process too.
        assert tracemalloc.get_traced_memory()[1] < len(data) / 2
    finally:
        tracemalloc.stop()
    assert filecmp.cmp(tmp_path / "large.bin", tmp_path / "copy.bin", shallow=False)
    assert "40 MiB" in grampus("note", "list")[1]
    for name, limit in (("huge.bin", 256), ("huge.ipynb", 64)):
        with (tmp_path / name).open("wb") as file:
            file.truncate((limit << 20) + 1)
        code, _, err = grampus("note", "put", name)
        assert (code, f"larger than {limit} MiB" in err) == (2, True)


def test_a_download_that_fails_leaves_the_file_as_it_was(node, grampus, tmp_path):
    with Client() as client:
        client.notes.put("n", b"the note")
        node.blobs.path(client.notes.info("n").hash).write_bytes(b"the nose")
    (tmp_path / "mine").write_text("mine")
    assert grampus("note", "get", "n", "mine")[0] != 0
    assert (tmp_path / "mine").read_text() == "mine"


def test_scheduling_again_names_the_params_that_are_dropped(node, grampus, tmp_path):
    (tmp_path / "n.ipynb").write_text(with_params("rows = 2\nstop = 9", "print(rows, stop)"))
    assert grampus("note", "put", "n.ipynb")[0] == 0
    assert "print(rows, stop)" in grampus("note", "get", "n.ipynb", "-")[1]
    schedule = "note", "schedule", "n.ipynb", "0 6 1 1 *", "-p", "rows=3"
    assert "no longer set" not in grampus(*schedule, "-p", "stop=1")[2]
    code, _, err = grampus(*schedule)
    assert (code, "stop is no longer set" in err, "rows is no" in err) == (0, True, False), err


def test_moving_or_deleting_a_scheduled_notebook_names_its_workflow(node, grampus, tmp_path):
    (tmp_path / "n.ipynb").write_text(NOTEBOOK)
    for folder in ("a/", "ab/"):
        grampus("note", "put", "n.ipynb", folder)
    assert grampus("note", "schedule", "ab/n.ipynb", "0 6 * * *")[0] == 0
    assert "warning" not in grampus("note", "move", "a", "x")[2]
    assert "note_n runs ab/n.ipynb, and will fail" in grampus("note", "move", "ab", "c")[2]
    assert "pass --name note_n" in grampus("note", "schedule", "c/n.ipynb", "0 6 * * *")[2]
    for path, code in (("c/n.ipynb", 0), ("x/n.ipynb", 4)):
        assert grampus("note", "schedule", path, "0 6 * * *", "--name", "note_n")[0] == code
    assert "note_n runs c/n.ipynb" in grampus("note", "delete", "c/n.ipynb")[2]
