"""A request that ends whatever computes it does not end all replicas of its service."""

from __future__ import annotations

from pathlib import Path

import httpx
import pytest

from tests.support.processes.node import Ground, until

pytestmark = pytest.mark.serving

FATAL = """
import os
from pathlib import Path


def predict(x):
    if x[0] < 0:
        with open({deaths!r}, "a") as file:
            file.write("x")
        os.kill(os.getpid(), 9)
    return x
"""


def test_two_replicas_at_most_die_of_one_request(tmp_path: Path) -> None:
    ground, deaths = Ground(tmp_path), tmp_path / "deaths"
    deaths.touch()
    # The model is a function of the folder in which it is added.
    ground.write("fatal.py", FATAL.format(deaths=str(deaths)))
    file = ground.write("fatal.yaml", "service: fatal\nmodel: fatal@prod\nreplicas: 4\n")
    with ground.up() as _, ground.client() as client, pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path)
        client.models.add("fatal", "fatal:predict", alias="prod")
        client.apply(file)
        service = client.service("fatal")
        assert service.wait(90).ready == 4
        headers, url = service.headers(), service.url.replace("/services/fatal/", "")

        def ask(value: float) -> httpx.Response:
            tensor = {"name": "x", "shape": [1], "datatype": "FP64", "data": [value]}
            path = f"{url}/v2/models/fatal/infer"
            return httpx.post(path, json={"inputs": [tensor]}, headers=headers, timeout=60)

        assert ask(1.0).status_code == 200
        killing = ask(-1.0)
        assert (killing.status_code, deaths.read_text()) == (502, "xx")
        for number in range(20):
            answer = ask(number)
            assert answer.json()["outputs"][0]["data"] == [number], answer.text
        until(lambda: service.info().ready == 4)
        assert deaths.read_text() == "xx"
