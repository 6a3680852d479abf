"""The clients that others have written for the Open Inference Protocol ask a service through its
gateway, with its token."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import httpx
import numpy as np
import pytest

from tests.support.processes.node import Ground
from tests.support.requirements import KSERVE
from tests.support.samples.onnx_models import linear_onnx

pytestmark = [pytest.mark.serving, pytest.mark.triton, pytest.mark.kserve]


def test_other_clients_ask_through_a_gateway(tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    with ground.up() as node, ground.client() as client:
        path = ground.write("model.onnx", "")
        path.write_bytes(linear_onnx([[1], [10]], [0]))
        client.models.add("delay", path, alias="prod")
        client.apply(ground.write("delay.yaml", "service: delay\nmodel: delay@prod\n"))
        service = client.service("delay")
        service.wait(60)
        address, token = urlsplit(service.url), service.headers()["Authorization"]
        ask_with_triton(address.netloc, token)
        ask_with_kserve(f"{address.scheme}://{address.netloc}", token)
        gateway = f"http://{address.netloc}"
        lost = httpx.post(f"{node.url}/v1/chat/completions", trust_env=False)
        assert f"{gateway}/v1" in lost.json()["error"]["message"]
        lost = httpx.post(f"{gateway}/api/2.0/mlflow/runs/create", trust_env=False)
        assert f"{node.url}/api/v1/mlflow" in lost.text


def ask_with_triton(address: str, token: str) -> None:
    import tritonclient.http as triton

    headers = {"Authorization": token}
    values = np.arange(4, dtype=np.float32).reshape(2, 2)
    with triton.InferenceServerClient(address) as client:
        assert client.is_model_ready("delay", headers={**headers})
        assert not client.is_model_ready("none", headers={**headers})
        assert client.get_server_metadata({**headers})["name"] == "grampus"
        assert client.get_model_metadata("delay", "1", {**headers})["inputs"][0]["name"] == "X"
        assert [each["name"] for each in client.get_model_repository_index({**headers})] == [
            "delay"
        ]
        for binary in True, False:
            given = triton.InferInput("X", [2, 2], "FP32")
            given.set_data_from_numpy(values, binary_data=binary)
            wanted = [triton.InferRequestedOutput("Y", binary_data=binary)]
            answer = client.infer("delay", [given], outputs=wanted, headers={**headers})
            assert answer.as_numpy("Y").tolist() == [[10], [32]]
        wrong = triton.InferInput("X", [1, 3], "FP32")
        wrong.set_data_from_numpy(np.zeros((1, 3), np.float32))
        with pytest.raises(
            triton.InferenceServerException, match=r"the model takes X FP32 \[-1, 2\]"
        ):
            client.infer("delay", [wrong], headers={**headers})


def ask_with_kserve(url: str, token: str) -> None:
    program = Path(__file__).parent.with_name("kserve_client.py")
    done = subprocess.run(
        [sys.executable, "-P", program, url, "delay"], capture_output=True, text=True, timeout=60,
        env={**os.environ, "PYTHONPATH": str(KSERVE), "AUTHORIZATION": token},
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    found = json.loads(done.stdout)
    assert found["ready"] == [True] * 3
    assert found["answers"] == [["7", "Y", [[10], [32]]]] * 3
    assert f"client {url}" in found["lost"]
    assert "404" in found["unknown"]
