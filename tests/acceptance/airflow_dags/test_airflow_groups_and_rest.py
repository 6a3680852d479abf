"""Mapped task groups run on Airflow's library, and Airflow's own clients start runs."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.processes.node import Ground
from tests.support.requirements import AIRFLOW_PYTHON as PYTHON

pytestmark = pytest.mark.airflow
DAGS = """
import os
from airflow.sdk import DAG, Asset, Param, task, task_group

with DAG("sales.eu-1", params={"n": Param(1, type="integer")}):
    task(lambda: None, task_id="one", outlets=[Asset("s3://shop/orders")])()

with DAG("groups"):
    @task.branch
    def pick(n): return "each.odd" if n % 2 else "each.even"

    @task(max_active_tis_per_dag=1)
    def odd(n, params=None):
        assert n != 3 or os.path.exists(params["fixed"])
        return -n

    @task(trigger_rule="none_failed_min_one_success")
    def join(odd, even, ti=None): return [odd or even, ti.try_number]

    @task_group
    def each(n):
        branches = odd(n), task(lambda n: 10 * n, task_id="even")(n)
        pick(n) >> list(branches)
        return join(*branches)

    joined = each.expand(n=task(lambda: [1, 2, 3], task_id="numbers")())
    task(lambda values: list(values), task_id="gather")(joined)
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    ground, root = Ground(tmp_path_factory.mktemp("node")), tmp_path_factory.mktemp("project")
    (root / "dags.py").write_text(DAGS)
    settings = f"airflow: 3\naccept: [mapped_branches]\npython: {PYTHON}\nprefix: shop_\n"
    (root / "airflow.yaml").write_text(settings)
    with ground.up(slots=4) as up, ground.client(60) as client:
        client.deploy(root)
        yield up.url, (ground.data / "token").read_text().strip(), client


def test_each_element_takes_its_own_branch_and_only_the_failed_one_is_retried(node, tmp_path):
    *_, client = node
    run = client.start("shop_groups", {"conf": {"fixed": str(tmp_path / "fixed")}})
    assert client.wait(run, 120).state == "FAILED"
    states = [each.state for each in client.elements(run, "each__odd")]
    assert states == ["SUCCEEDED", "SKIPPED", "FAILED"]
    (tmp_path / "fixed").touch()
    client.retry(run)
    assert client.wait(run, 120).state == "SUCCEEDED"
    assert client.result(run, "gather")["return_value"] == [[-1, 1], [20, 1], [-3, 1]]


@pytest.mark.peers
@pytest.mark.parametrize("version", ["2.10.0", "3.3.2"])
def test_airflows_client_starts_runs_and_reads_their_states(node, tmp_path, version):
    url, token, _ = node
    uv, python = Path(sys.executable).with_name("uv"), tmp_path / "bin/python"
    script = Path(__file__).parents[1] / "airflow_peer/rest_client.py"
    for command in (
        [uv, "venv", "--python", sys.executable, "--allow-existing", tmp_path],
        [uv, "pip", "install", "--python", python, f"apache-airflow-client=={version}"],
        [python, script, url, token, "sales.eu-1"],
    ):
        done = subprocess.run(command, capture_output=True, text=True, timeout=600)
        assert done.returncode == 0, done.stderr[-4000:]
