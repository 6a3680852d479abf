"""Models on the command line and in the client."""

from __future__ import annotations

import json
import os
import pickle
import socket
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from grampus import models
from grampus.domain.model import STRICT_MARK
from grampus.errors import ConditionFailed, InvalidInput, NotFound, Refused
from grampus.sdk.client import Client
from grampus.sdk.models.registry import MODELS
from grampus.sdk.models.transfer import TransferProgress
from tests.integration.cli_node import TOKEN, Call, Node, caller, found
from tests.support.samples.onnx_models import linear_onnx

ONNX = linear_onnx([[1], [2], [3]], [0])


class MakesFolder:
    """A pickle of it makes a folder when it is opened."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def __reduce__(self) -> Any:
        return os.mkdir, (str(self.path),)


@pytest.fixture
def node(request, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    with found(tmp_path, monkeypatch, getattr(request, "param", None)) as node:
        monkeypatch.chdir(tmp_path)
        for number in (1, 2, 3):
            (tmp_path / f"{number}.onnx").write_bytes(linear_onnx([[1], [2], [3]], [number]))
        yield node


@pytest.fixture
def grampus(node: Node, capsysbinary: pytest.CaptureFixture[bytes]) -> Call:
    return caller(capsysbinary)


def test_versions_and_aliases(grampus: Call) -> None:
    code, out, err = grampus("model", "add", "delay", "1.onnx", "--metric", "auc=0.9")
    assert (code, out) == (0, "delay@1\n"), err
    assert "onnx, 1" in err
    assert grampus("model", "add", "delay", "2.onnx", "--alias", "prod", "--if-version", "0")[
        1
    ] == ("delay@2\n")
    code, out, err = grampus("model", "add", "delay", "1.onnx")
    assert (code, out) == (0, "delay@1\n")
    assert "has been there already" in err
    code, out, err = grampus("model", "alias", "delay", "prod", "1", "--if-version", "1")
    assert (code, out) == (4, "")
    assert "version 2" in err
    code, _, err = grampus("model", "alias", "delay", "prod", "1", "--if-version", "2")
    assert (code, "delay@prod is version 1; it was 2" in err) == (0, True)
    assert grampus("model", "alias", "delay", "candidate", "2")[0] == 0
    assert grampus("model", "alias", "delay", "prod", "candidate")[0] == 0
    out = grampus("model", "list")[1]
    assert "candidate=2, prod=2" in out
    out = grampus("model", "show", "delay@1")[1]
    for text in ("delay@1", "auc=0.9", "X FP32 [-1, 3]", "Y FP32 [-1, 1]"):
        assert text in out
    shown = json.loads(grampus("model", "show", "delay@prod", "-o", "json")[1])
    assert (shown["version"]["version"], shown["model"]["count"]) == (2, 2)
    assert [each["version"] for each in shown["versions"]] == [2, 1]


def test_getting_and_deleting(grampus: Call, tmp_path: Path) -> None:
    for number in (1, 2):
        assert grampus("model", "add", "delay", f"{number}.onnx")[0] == 0
    assert grampus("model", "alias", "delay", "prod", "2")[0] == 0
    assert grampus("model", "get", "delay@1", "out/one")[0] == 0
    assert (tmp_path / "out/one/1.onnx").read_bytes() == (tmp_path / "1.onnx").read_bytes()
    assert "out/one is not empty" in grampus("model", "get", "delay", "out/one")[2]
    code, _, err = grampus("model", "delete", "delay@2", "--yes")
    assert (code, "prod" in err) == (4, True), err
    assert grampus("model", "delete", "delay@prod")[0] == 0
    assert grampus("model", "delete", "delay@2", "--yes")[0] == 0
    assert grampus("model", "show", "delay@2")[0] == 6
    assert grampus("model", "delete", "delay", "--yes")[0] == 0
    code, out, err = grampus("model", "list")
    assert (code, out) == (0, "")
    assert "there are no models yet" in err


def test_no_command_opens_a_pickle(grampus: Call, tmp_path: Path) -> None:
    made = tmp_path / "made"
    (tmp_path / "m.pkl").write_bytes(pickle.dumps(MakesFolder(made)))
    for command in (
        ("add", "m", "m.pkl"), ("list",), ("show", "m"), ("get", "m", "copy"),
        ("alias", "m", "prod", "1"), ("delete", "m@prod"),
    ):  # fmt: skip
        assert grampus("model", *command)[0] == 0
    assert not made.exists()
    pickle.loads((tmp_path / "copy/m.pkl").read_bytes())
    assert made.exists()


def test_wrong_input_is_one_clear_error(grampus: Call) -> None:
    for command, wanted, text in (
        (("add", "delay", "none.onnx"), 2, "none.onnx: there is no such file or folder"),
        (("add", "de lay", "1.onnx"), 2, "the name of a model has 1 to 63 letters"),
        (("add", "de/lay", "1.onnx"), 2, "the name of a model has 1 to 63 letters"),
        (("add", "delay", "1.onnx", "--alias", "7"), 2, "is not a number"),
        (("add", "delay", "1.onnx", "--metric", "auc"), 2, "--metric takes NAME=NUMBER"),
        (
            ("add", "delay", "1.onnx", "--metric", "auc=nan"),
            2,
            "metrics.auc: is not a finite number",
        ),
        (("show", "delay"), 6, "there is no model delay"),
        (("show", "delay@@"), 2, "names no model"),
        (("alias", "delay", "prod", "1"), 6, "delay"),
        (("delete", "delay@7", "--yes"), 6, "delay"),
    ):
        code, out, err = grampus("model", *command)
        assert (code, out) == (wanted, ""), err
        assert text in err
    assert grampus("model", "list")[1] == ""


def test_a_similar_name_is_suggested(grampus: Call) -> None:
    assert grampus("model", "add", "delay", "1.onnx")[0] == 0
    code, _, err = grampus("model", "show", "dleay")
    assert code == 6
    assert "there is no model dleay (did you mean `delay`?)" in err


def test_the_client_uploads_what_is_missing(node: Node, tmp_path: Path) -> None:
    size = 64 << 20
    folder = tmp_path / "model"
    folder.mkdir()
    (folder / "model.onnx").write_bytes(ONNX)
    with (folder / "large.bin").open("wb") as file:
        file.write(b"1")
        file.truncate(2 * size + 5)
    steps: list[TransferProgress] = []
    with Client() as client:
        added = client.models.add("delay", folder, metrics={"auc": 1}, on_progress=steps.append)
        assert (added.created, added.size) == (
            True,
            2 * size + 5 + len(ONNX),
        )
        uploaded = [each for each in steps if each.step == "uploading"]
        assert uploaded[-1].done == uploaded[-1].total == added.size
        (folder / "new.txt").write_text("new")
        steps.clear()
        assert client.models.add("delay", str(folder), on_progress=steps.append).version == 2
        assert [each.total for each in steps if each.step == "uploading"] == [3, 3]
        shown = client.models.show("delay@1")
        assert (shown.metrics, shown.origin, shown.aliases) == ({"auc": 1.0}, None, ())
        assert [each.version for each in client.models.versions("delay")] == [2, 1]
        client.models.download("delay", tmp_path / "copy")
        assert (tmp_path / "copy/large.bin").stat().st_size == 2 * size + 5
        with pytest.raises(ConditionFailed):
            client.models.add("delay", tmp_path / "1.onnx", alias="prod", if_version=7)
        assert client.models.info("delay").count == 2
        with pytest.raises(InvalidInput, match=r"metrics\.auc"):
            client.models.add("delay", folder, metrics={"auc": "high"})  # type: ignore[dict-item]
        with pytest.raises(NotFound):
            client.models.delete("delay@prod")
        with pytest.raises(Refused, match="is not empty"):
            client.models.download("delay", tmp_path)


def test_a_script_uses_the_node_of_its_user(node: Node) -> None:
    assert models.add("delay", "1.onnx", alias="prod") == "delay@1"
    assert models.add("delay", "2.onnx") == "delay@2"
    models.alias("delay", "prod", 2, if_version=1)
    assert models.show("delay@prod").version == 2


def test_a_task_uses_the_servers_of_its_attempt(
    node: Node, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("GRAMPUS_API_CREDENTIAL", TOKEN)
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path / "nowhere"))
    with socket.socket() as gone:
        gone.bind(("127.0.0.1", 0))  # It does not listen, so its port refuses connections.
        monkeypatch.setenv("GRAMPUS_API", f"http://127.0.0.1:{gone.getsockname()[1]},{node.url}")
        assert models.add("delay", "1.onnx") == "delay@1"


def test_a_service_says_when_workers_may_lack_the_packages_of_its_replicas(
    grampus: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "twice.py").write_text("def predict(x):\n    return 2 * x\n")
    (tmp_path / "twice.yaml").write_text("service: twice\nmodel: twice@prod\n")
    assert grampus("model", "add", "twice", "twice:predict", "--alias", "prod")[0] == 0
    monkeypatch.setitem(sys.modules, "numpy", None)
    code, _, err = grampus("service", "apply", "twice.yaml")
    assert (code, "installs the serving extra" in err) == (0, True), err
    # An environment with its requirements has them.
    (tmp_path / "requirements.txt").write_text("numpy\n")
    grampus("model", "add", "twice", "twice:predict", "--alias", "prod", "--env",
            "requirements.txt")  # fmt: skip
    code, _, err = grampus("service", "apply", "twice.yaml")
    assert (code, "serving extra" in err) == (0, False), err


def test_an_alias_is_rolled_back_step_by_step(node: Node, grampus: Call) -> None:
    for number in (1, 2):
        grampus("model", "add", "delay", f"{number}.onnx", "--alias", "prod")
    grampus("model", "add", "delay", "3.onnx")
    said = grampus("model", "alias", "delay", "prod", "3")[2]
    assert "undo:  grampus model rollback delay@prod --to 2  # delay@3 → delay@2" in said
    assert "delay@3 → delay@2" in grampus("model", "rollback", "delay")[2]
    done = json.loads(grampus("model", "rollback", "delay@prod", "-o", "json")[1])
    assert (done["before"], done["version"]) == (2, 1)
    code, _, said = grampus("model", "rollback", "delay@prod")
    assert (code, "no earlier version" in said) == (4, True)
    assert "delay@prod" in grampus("model", "rollback", "delay@2")[2]


def test_a_model_is_the_same_from_every_client(grampus: Call, node: Node) -> None:
    Path("m.pkl").write_bytes(pickle.dumps([1]))
    with Client() as client:
        for lenient in (False, True):
            added = client.models.add("sdk", "m.pkl", lenient=lenient)
            grampus("model", "add", "cli", "m.pkl", *["--lenient"] * lenient)
            manifest = client.models.show(f"sdk@{added.version}").manifest
            files = [each for each in manifest["files"] if each["path"] != STRICT_MARK]
            body = {"manifest": manifest | {"files": files}}
            body |= {"lenient": True} if lenient else {}
            client.models._api.post(
                f"{MODELS}/http/versions", dict, body, headers={"User-Agent": "curl/8"}
            )
            for name in ("sdk", "cli", "http"):
                found = client.models.show(f"{name}@{added.version}")
                assert (found.hash, found.lenient) == (added.hash, lenient)
            assert ("lenient" in grampus("model", "show", f"cli@{added.version}")[1]) == lenient


def test_a_version_whose_columns_are_guessed_has_a_warning(grampus: Call, node: Node) -> None:
    Path("m.pkl").write_bytes(pickle.dumps([1]))
    with Client() as client:
        client.models.add("old", "m.pkl", lenient=True)
        client.models.add("new", "m.pkl")
    for command in (["list"], ["show", "old"]):
        said = str(grampus("model", *command))
        assert "warning: old@1 takes the columns" in said
        assert "warning: new" not in said
    assert "did you mean `text`" in str(grampus("model", "add", "new", "m.pkl", "--type", "a=txt"))


def test_show_lists_the_declared_columns(grampus: Call) -> None:
    Path("m.pkl").write_bytes(pickle.dumps([1]))
    grampus("model", "add", "m", "m.pkl", "--type", "zip=text", "--type", "day=datetime")
    assert "columns    zip (text), day (datetime)\n" in grampus("model", "show", "m")[1]
    with Client() as client:  # The console's page gets them from the server.
        version = client.models._api.get(f"{MODELS}/m/versions/1", dict)
    assert version["columns"] == ["zip (text)", "day (datetime)"]


def test_a_lenient_matrix_without_names_has_a_warning(grampus: Call) -> None:
    grampus("model", "add", "bare", "1.onnx", "--lenient")
    grampus("model", "add", "named", "1.onnx", "--lenient", "--columns", "a,b,c")
    said = grampus("model", "list")[2]
    assert "warning: bare@1 takes the columns of a request by position" in said
    assert "named" not in said
