"""Three servers lose their leader in each rollout of a broken model. None of those versions keeps
the traffic, and a good one goes live after each."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from threading import Event

import httpx
import pytest

from tests.support.processes.cluster import site
from tests.support.processes.node import until

pytestmark = [
    pytest.mark.raft,
    pytest.mark.serving,
    pytest.mark.timeout(1800),
    pytest.mark.covered_by(
        "acceptance/models/test_model_preflight.py::test_only_a_good_version_goes_live"
    ),
]

MODEL = """
from grampus import models

def predict({name}):
    {fault}
    return {name} * 2
"""
SERVICE = """
service: price
model: price@prod
update: {steps: [50, 100], each: 2s, least: 60, gates: {workflow: evaluate}}
"""
GATE = """
from grampus import Client, task, workflow

@task
def check(service: str, model: str):
    with Client() as client:
        outputs = client.models.predict(service, {"size": [1.0]}, version=int(model.split("@")[1]))
    ((price,),) = outputs.values()
    assert price > 0

@workflow
def evaluate(service: str, model: str):
    check(service, model)
"""
#: The name of the input, the fault, and a part of the reason for the rejection.
BROKEN = [
    ("size", "return size * float('nan')", "NaN, infinity or null for the example"),
    ("area", "pass", "refused the example"),
    ("size", "return -size", "of its gate, evaluate, ended as FAILED"),
    ("size", "if size.max() > 7: raise models.WrongInput('large')", "the live version handles"),
    ("size", "if size.max() > 7: return [''] * len(size)", "returned empty values for"),
    ("size", "assert size.max() <= 7", "requests failed"),
]


def call_until(ended, ports, token):
    """Returns the responses that aren't right."""
    wrong = []
    with httpx.Client(headers=token, trust_env=False, timeout=60) as http:
        for n in count():
            url, size = f"http://127.0.0.1:{ports[n % 3] + 2}/services/price/invocations", n % 10
            # Gateways keep no request with a query, so the steps have to find the last faults.
            response = http.post(f"{url}?from=test", json={"inputs": {"size": [float(size)]}})
            if not response.is_success or response.json()["predictions"] != [size * 2]:
                wrong.append((time.strftime("%X"), response.status_code, response.text))
            if ended.wait(0.03):
                break
    print(f"{len(wrong)} of {n + 1} responses were wrong")
    return wrong


def test_no_broken_version_keeps_the_traffic(tmp_path, monkeypatch):
    numbers, ended = count(1), Event()

    def add(name="size", fault="pass"):
        number = next(numbers)
        (folder := tmp_path / f"model-{number}").mkdir()
        monkeypatch.chdir(folder)
        (folder / "m.py").write_text(MODEL.format(name=name, fault=f"{fault}  # {number}"))
        example = {"inputs": [{"name": name, "shape": [1], "datatype": "FP64", "data": [1.0]}]}
        (folder / "example.json").write_text(json.dumps(example))
        client.models.add("price", "m.py:predict", example=folder / "example.json", alias="prod")
        return f"price@{number}"

    def outcome():
        until(lambda: not service.info().updating, 240, 0.5)
        return service.info().live_model, service.info().rejected

    def change_leader(when):
        until(lambda: when in service.info().note or service.info().rejected, 120, 0.1)
        print(f"the leader is killed: {service.info().note}")
        ground.kill(leader := ground.leader())
        ground.leader(ground.others(leader))
        ground.launch(leader).ready()
        ground.settled(3)

    with site(tmp_path) as ground, ThreadPoolExecutor(1) as caller:
        ground.grow("abc")
        ground.worker("w1")
        with ground.client(60) as client:
            good = add()
            client.apply(ground.write("evaluate.py", GATE))
            client.apply(ground.write("price.yaml", SERVICE))
            service = client.service("price")
            service.wait(90)
            wrong = caller.submit(call_until, ended, [*ground.ports.values()], service.headers())
            try:
                moments = "", "being tried", "its gate", "50 %", "its gate", "50 %"
                for (name, fault, reason), moment in zip(BROKEN, moments, strict=True):
                    add(name, fault)
                    change_leader(moment)
                    live, rejected = outcome()
                    print(rejected)
                    assert live == good
                    assert reason in rejected
                    good = add()
                    assert outcome() == (good, "")
            finally:
                ended.set()
            assert wrong.result() == []
