"""The process of a replica: its start with a good and with a broken model, and its end."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

import httpx
import pytest

from grampus.domain.model import Manifest, ModelFormat, Signature, Tensor
from grampus.tasks.results.output import ReportedError, read_output
from tests.support.ports import free_port
from tests.support.processes.node import until
from tests.support.processes.replica_ground import SECRET

HEADERS = {"Grampus-Secret": SECRET}
ONE = Signature((Tensor("x", "FP64", (-1,)),))


def start(
    folder: Path, code: str, port: int, signature: Signature = ONE, ready_within: str = "300000"
) -> subprocess.Popen[str]:
    """Starts a replica of a function `predict` in this code."""
    (folder / "files").mkdir()
    (folder / "files" / "own.py").write_text(code)
    manifest = Manifest(ModelFormat.CALLABLE, (), "own:predict", signature)
    (folder / "manifest.json").write_bytes(manifest.content())
    env = {
        **os.environ, "PORT": str(port), "GRAMPUS_SERVICE_SECRET": SECRET,
        "GRAMPUS_MODEL": str(folder), "GRAMPUS_MODEL_NAME": "own", "GRAMPUS_MODEL_VERSION": "7",
        "GRAMPUS_PATH": "/services/own", "GRAMPUS_OUTPUT": str(folder / "output"),
        "GRAMPUS_READY_WITHIN": ready_within,
    }  # fmt: skip
    command = [sys.executable, "-m", "grampus.serving"]
    return subprocess.Popen(command, env=env, stderr=subprocess.PIPE, text=True)


@pytest.mark.parametrize(
    ("code", "reason"),
    [
        ("import nowhere", "needs the Python package 'nowhere'"),
        ("def predict(x):\n    return x / len(x[1:])[0]", "TypeError: 'int' object is not"),
        ("def predict(x):\n    return [1][int(x[0]) + 1]", "fails for zeros: IndexError"),
        ("predict = 3", "neither a function nor a class"),
    ],
)
def test_a_model_that_does_not_work_ends_the_process_with_the_reason(
    tmp_path: Path, code: str, reason: str
) -> None:
    process = start(tmp_path, code, free_port())
    _, log = process.communicate(timeout=60)
    assert process.returncode == 1
    assert reason in log
    with (tmp_path / "output").open("rb") as file:
        reported = read_output(file, shell=False)
    assert isinstance(reported, ReportedError)
    assert reason in reported.error


def test_the_traceback_of_an_import_begins_with_the_line_of_the_user(tmp_path: Path) -> None:
    _, log = start(tmp_path, "import json\njson.loads('{')", free_port()).communicate(timeout=60)
    first, place, line, *_ = log.splitlines()
    assert first == "Traceback (most recent call last):"
    assert place == f'  File "{tmp_path}/files/own.py", line 2, in <module>'
    assert line.strip() == "json.loads('{')"


def test_threads_are_limited_before_numpy_is_imported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It looks at these variables only then."""
    (tmp_path / "sitecustomize.py").write_text(
        "import os, sys\n"
        "class Finder:\n"
        "    def find_spec(name, path=None, target=None):\n"
        "        if name == 'numpy':\n"
        "            print(os.environ.get('OMP_NUM_THREADS'), file=sys.stderr)\n"
        "sys.meta_path.insert(0, Finder)\n"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setenv("GRAMPUS_THREADS", "3")
    monkeypatch.delenv("OMP_NUM_THREADS", raising=False)
    _, log = start(tmp_path, "predict = 3", free_port()).communicate(timeout=60)
    assert log.startswith("3\n")


def test_a_model_that_fails_for_an_empty_text_is_served(tmp_path: Path) -> None:
    port = free_port()
    code = "def predict(x):\n    return [{'AA': 1.0}[text] for text in x]"
    process = start(tmp_path, code, port, Signature((Tensor("x", "BYTES", (-1,)),)))
    tensor = {"name": "x", "shape": [1], "datatype": "BYTES", "data": ["AA"]}
    url = f"http://127.0.0.1:{port}/v2/models/own/infer"
    try:
        while True:
            try:
                answer = httpx.post(url, json={"inputs": [tensor]}, headers=HEADERS, timeout=30)
                break
            except httpx.ConnectError:
                assert process.poll() is None
                time.sleep(0.05)
        assert answer.json()["outputs"][0]["data"] == [1.0]
    finally:
        process.terminate()
        _, log = process.communicate(timeout=30)
    assert "fails for empty texts" in log


@pytest.mark.parametrize(
    ("code", "place"),
    [
        ("import threading\nthreading.Event().wait()", "is being opened, at own.py:2 in <module>"),
        (
            "import threading\ndef predict(x):\n    threading.Event().wait()",
            "computes its example, at own.py:3 in predict",
        ),
    ],
)
def test_a_start_that_hangs_says_where_and_ends(tmp_path: Path, code: str, place: str) -> None:
    port = free_port()
    process = start(tmp_path, code, port, ready_within="25000")
    while True:
        try:
            url = f"http://127.0.0.1:{port}/services/own/ready"
            answer = httpx.get(url, headers=HEADERS, timeout=60)
            break
        except httpx.ConnectError:
            assert process.poll() is None
            time.sleep(0.05)
    assert (answer.status_code, answer.text) == (503, f"the model {place}")
    _, log = process.communicate(timeout=60)
    assert process.returncode == 1
    assert f"the model {place}, and nothing has happened for 5s" in log
    with (tmp_path / "output").open("rb") as file:
        reported = read_output(file, shell=False)
    assert isinstance(reported, ReportedError)
    assert place in reported.error


def test_a_slow_start_does_not_hang(tmp_path: Path) -> None:
    port = free_port()
    code = "import time\nfor _ in range(80): time.sleep(0.05)\ndef predict(x):\n    return x"
    process = start(tmp_path, code, port, ready_within="15000")
    try:
        while True:
            try:
                url = f"http://127.0.0.1:{port}/services/own/ready"
                if httpx.get(url, headers=HEADERS, timeout=60).status_code == 200:
                    break
            except httpx.ConnectError:
                time.sleep(0.05)
            assert process.poll() is None
    finally:
        process.terminate()
        process.communicate(timeout=30)


def test_a_replica_finishes_what_it_has_and_answers_health_checks_meanwhile(tmp_path: Path) -> None:
    port = free_port()
    began, go = tmp_path / "began", tmp_path / "go"
    code = f"""
import os, time
def predict(x):
    if x[0]: open("{began}", "w").close()
    while x[0] and not os.path.exists("{go}"): time.sleep(0.01)
    return x
"""
    process = start(tmp_path, code, port)
    answers: list[httpx.Response] = []

    def ask() -> None:
        tensor = {"name": "x", "shape": [1], "datatype": "FP64", "data": [1.0]}
        url = f"http://127.0.0.1:{port}/v2/models/own/infer"
        answers.append(httpx.post(url, json={"inputs": [tensor]}, headers=HEADERS, timeout=30))

    # The port is open before the model is, so that the first check waits for it.
    health = f"http://127.0.0.1:{port}/services/own/ready"
    while True:
        try:
            assert httpx.get(health, headers=HEADERS, timeout=30).status_code == 200
            break
        except httpx.ConnectError:
            assert process.poll() is None
            time.sleep(0.05)
    asking = [threading.Thread(target=ask) for _ in range(3)]
    with httpx.Client(headers=HEADERS, timeout=30) as client:
        asking[0].start()
        until(began.exists)
        for thread in asking[1:]:
            thread.start()
        metrics = f"http://127.0.0.1:{port}/services/own/metrics"
        until(lambda: re.search(r"(?m)waiting_requests\S* 2$", client.get(metrics).text))
        assert client.get(health).status_code == 200
        assert not answers
        process.send_signal(signal.SIGTERM)
        # It says that it ends, on connections that are open.
        until(lambda: client.get(health).headers.get("connection") == "close")
    go.touch()
    for thread in asking:
        thread.join()
    assert [answer.status_code for answer in answers] == [200] * 3
    assert {answer.headers["connection"] for answer in answers} == {"close"}
    assert {answer.headers["grampus-version"] for answer in answers} == {"own@7"}
    _, log = process.communicate(timeout=30)
    assert process.returncode == 0, log
