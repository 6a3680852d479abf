"""Trying an edit, rerunning an element and debugging a task repeat nothing else."""

import pytest

from grampus.errors import Refused
from tests.acceptance.node import Ground

pytestmark = pytest.mark.faults
SALES = """
from grampus import task, workflow

@task
def extract(region):
    return {(region, 1): 20}

@task
def report(rows):
    total = sum(rows.values())
    return total / DIVISOR

@workflow
def sales(region: str = "us"):
    report(extract(region))
"""


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("edit"))
    with ground.up(slots=2):
        yield ground


@pytest.fixture(scope="module")
def client(ground):
    with ground.client(timeout=30) as client:
        yield client


@pytest.fixture(scope="module")
def failed(ground, client):
    path = ground.write("sales.py", SALES.replace("DIVISOR", "0"))
    return client.start(path, {"region": "eu"}, wait=True)


def test_a_trial_reuses_results_and_leaves_production_alone(ground, client, failed):
    path = ground.write("sales.py", SALES.replace("DIVISOR", "4"))
    start = ["run", "start", str(path), "--trial", "--like", failed.id, "--from", "report"]
    refused = ground.cli(*start, "-p", "region=us")
    assert "extract uses region" in refused.stderr
    done = ground.cli(*start, "--wait")
    assert done.returncode == 0, done.stderr
    run = client.run("last")
    assert (run.trial, run.params, run.tick) == (True, {"region": "eu"}, failed.tick)
    assert client.result(run, "report") == 5
    assert not client.task(run, "extract").attempts
    assert client.workflow("sales").version == failed.version


def test_one_element_of_a_sweep_runs_again(ground, client):
    text = """
workflow: sweep
tasks:
  fit:
    map: [0, 1, 2]
    max_failed: 1
    shell: test {{ item }}$GRAMPUS_ATTEMPT != 11 && echo n=$GRAMPUS_ATTEMPT > $GRAMPUS_OUTPUT
  best: {shell: "true", after: [fit]}
"""
    run = client.start(ground.write("sweep.yaml", text), wait=True)
    assert run.state == "SUCCEEDED", run.reason
    with pytest.raises(Refused, match=r"--from fit\.1"):
        client.retry(run)
    for element, attempts in ("fit.1", [1, 2, 1]), ("fit.2", [1, 2, 2]):
        assert client.retry(run, element).tasks == ("fit", "best")
        assert client.wait(run).state == "SUCCEEDED"
        assert [int(each["n"]) for each in client.result(run, "fit")] == attempts
