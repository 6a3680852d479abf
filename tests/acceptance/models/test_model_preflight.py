"""Broken versions of a model never keep the traffic of a real service, and a good one goes live."""

import json
import time

import httpx
import pytest

from tests.support.processes.node import Ground, until

pytestmark = pytest.mark.serving

MODEL = """
from grampus import models

def predict({name}):
    if {name}.max() > {most}:
        raise models.WrongInput("it is too large")
    return {name} * float("{factor}")
"""
UPDATE = "{steps: [50, 100], each: 1s, least: 5, gates: {workflow: evaluate}}"
#: Gateways keep no request with a query, so only the steps can judge these.
UNREPLAYED = "invocations?from=test"
FILES = """
service: price
model: price@prod
update: {update}
---
workflow: evaluate
params:
  model: {{type: str}}
tasks:
  check:
    shell: test {{{{ params.model }}}} != price@4
"""


def test_only_a_good_version_goes_live(tmp_path, monkeypatch):
    ground = Ground(tmp_path)

    def add(name="size", most=99, factor=2):
        folder = tmp_path / f"{name}-{most}-{factor}"
        folder.mkdir()
        monkeypatch.chdir(folder)
        (folder / "m.py").write_text(MODEL.format(name=name, most=most, factor=factor))
        example = {"inputs": [{"name": name, "shape": [1], "datatype": "FP64", "data": [1.0]}]}
        (folder / "example.json").write_text(json.dumps(example))
        client.models.add("price", "m.py:predict", example=folder / "example.json", alias="prod")

    def apply(update):
        (tmp_path / "price.yaml").write_text(FILES.format(update=update))
        client.apply(tmp_path / "price.yaml")

    def outcome(prices):
        """Calls the service until its rollout has ended, and returns why it was rejected."""

        def has_ended():
            for _ in range(5):
                response = http.post(UNREPLAYED, json={"inputs": {"size": [10.0]}})
                assert response.is_success, f"{response.text} {service.info().note}"
                assert response.json()["predictions"][0] in prices
            time.sleep(0.3)
            return not service.info().updating

        until(has_ended)
        return service.info().rejected

    with (
        ground.up(),
        ground.client(60) as client,
        httpx.Client(trust_env=False, timeout=60) as http,
    ):
        add()
        apply(UPDATE)
        service = client.service("price")
        http.base_url = service.wait(60).url
        http.headers["Authorization"] = f"Bearer {service.token()}"
        add(factor="nan")
        assert outcome([20]).startswith("it returned NaN, infinity or null for the example")
        add(most=5)
        assert "requests that the live version handles" in outcome([20])
        add(factor=-1)
        assert "of its gate, evaluate, ended as FAILED" in outcome([20])
        add(factor=3)
        assert outcome([20, 30]) == ""
        assert service.info().live_model == "price@5"

        def is_tried_again():
            http.post(UNREPLAYED, json={"inputs": {"size": [10.0]}})
            time.sleep(0.1)
            return service.info().live_model == "price@5"

        add(most=6, factor=3)  # Nobody calls during its steps.
        until(lambda: service.info().live_model == "price@6")
        until(is_tried_again)
        until(lambda: http.post(UNREPLAYED, json={"inputs": {"size": [10.0]}}).is_success)
        assert "requests that the live version handles" in outcome([30])
        client.models.alias("price", "prod", 5)

        apply(f"{UPDATE}\nrecord: true")

        def is_recorded():
            body = {"inputs": {"size": [12.5]}}
            http.post("invocations", json=body, headers={"X-Request-Id": "order-17"})
            time.sleep(2)
            return "37.5" in ground.cli("service", "records", "price", "order-17").stdout

        until(is_recorded)
