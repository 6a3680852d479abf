"""Airflow tasks on a real node, with a small stand-in for the module that imports Airflow."""

import json
from contextlib import suppress

import msgspec
import pytest

from grampus.domain.airflow.tasks import airflow_task
from grampus.domain.workflow import Airflow, Length, Workflow
from tests.support.processes.node import Ground

PASSWORD = "correct-horse-7"
STAND_IN = """
import os, subprocess, sys, time
sys.modules["grampus.tasks.airflow.execution"] = sys.modules[__name__]
server = None

def warm_up():
    global server
    server = os.urandom(8).hex()
    os.environ.get("READ_ON_IMPORT")

def run(attempt):
    from grampus.tasks.airflow.engine.attempt import Outcome
    cluster = attempt.cluster
    match attempt.step.task:
        case "numbers":
            xcom = {"n": [3, 4], "pad": "x" * 100_000}
            return Outcome("success", xcom=xcom, lengths={"n": 2}, skips=("other",))
        case "square" if not attempt.looks:
            return Outcome("later", due=1, saved="2")
        case "square":
            number = cluster.xcoms("numbers")[-1]["n"][attempt.map_index]
            return Outcome("failed", "no", {"n": number ** int(attempt.saved)})
        case "total":
            total = sum(each["n"] for each in cluster.xcoms("square").values())
            cluster.set_variable("total", f"{cluster.variable('unit')} {total}")
            return Outcome("success")
        case "prints":
            password = cluster.connection("my-db")["password"]
            subprocess.run(["echo", "child", password])
            for letter in password:
                os.write(2, letter.encode())
                time.sleep(0.002)
            print("token", cluster.variable("api_token"), end=" correct")
            raise ValueError(password)
        case "secret":
            lengths = [len(text) for text in os.environ.values() if text.startswith("correct")]
            return Outcome("success", xcom={"is_fork": bool(server), "lengths": lengths})
        case "returns":
            return Outcome("success", xcom=cluster.connection("my-db"))
    return Outcome("success", xcom={"server": server})
"""


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("airflow_engine"))
    (ground.folder / "site").mkdir()
    ground.write("site/sitecustomize.py", STAND_IN)
    with ground.up(slots=2):
        ground.wait_for_version()
        yield ground


def run_dag(ground, client, name, *steps, **variables):
    """Each DAG gets its own bundle. A step is (name, upstream tasks, fields of `Airflow`)."""
    ground.write(f"{name}.txt", name)
    text = f"workflow: {name}\ninclude: [{name}.txt]\ntasks: {{a: {{shell: 'true'}}}}"
    client.apply(ground.write(f"{name}.yaml", text))
    path, send = "/api/v1/workflows", client._transport.request
    bundle = json.loads(send("GET", f"{path}/{name}").content)["definition"]["bundle"]
    env = {"PYTHONPATH": str(ground.folder / "site"), **variables}
    tasks = tuple(
        airflow_task(id, Airflow("dag.py", name, id, **step), after, env=env, poll=3_600_000)
        for id, after, step in steps
    )
    workflow = Workflow(name, tasks, on_failure="continue", bundle=bundle, max_active_tasks=16)
    send("POST", path, body={"definition": msgspec.to_builtins(workflow)})
    run = client.wait(client.submit(name), timeout=120)
    return run.id, {task.name: task for task in client.tasks(run.id)}


def test_all_dags_wait_for_one_fork_server(ground):
    servers = set()
    with ground.client() as client:
        for name in ("first", "second"):
            run, tasks = run_dag(ground, client, name, *((id, (), {}) for id in "abc"))
            servers |= {client.result(run, id)["server"] for id in tasks}
    assert len(servers) == 1
    assert None not in servers


@pytest.mark.parametrize(
    ("name", "is_fork"), [("API_TOKEN", True), ("READ_ON_IMPORT", False), ("AIRFLOW__A__B", False)]
)
def test_a_secret_in_env_needs_a_cold_start_only_if_imports_may_read_it(ground, name, is_fork):
    with ground.client() as client:
        client.secrets.put("token", PASSWORD)
        variables = {name: "{{ secrets.token }}"}
        run, _ = run_dag(ground, client, name.lower(), ("secret", (), {}), **variables)
        assert client.result(run, "secret") == {"is_fork": is_fork, "lengths": [len(PASSWORD)]}


def test_xcoms_branches_looks_and_variables(ground):
    with ground.client() as client:
        client.variables.put("unit", "€")
        _, tasks = run_dag(
            ground, client, "sums", ("numbers", (), {}), ("other", ["numbers"], {}),
            ("square", ["numbers"], {"expand": Length("xcom", task="numbers", key="n")}),
            ("total", ["square"], {"rule": "all_done"}),
        )  # fmt: skip
    assert [x.state for x in tasks.values()] == ["SUCCEEDED", "SKIPPED", "FAILED", "SUCCEEDED"]
    assert ground.cli("variable", "get", "total").stdout == "€ 25\n"
    assert ground.cli("variable", "delete", "total", "--yes").returncode == 0
    listed = ground.cli("variable", "list").stdout
    assert ("unit" in listed, "total" in listed) == (True, False)


def test_imported_secrets_reach_no_log_no_result_and_no_disk(ground):
    exports = {
        "connections": {
            "my-db": {"conn_type": "postgres", "password": PASSWORD},
            "b": "ftp://a:b@c",
        },
        "variables": {"api_token": {"value": "battery-staple-9", "description": "x"}},
        "pools": {"my-pool": {"slots": 3}, "default_pool": {"slots": 128}},
    }
    files = [ground.write(f"{name}.json", json.dumps(each)) for name, each in exports.items()]
    imported = ground.cli("import", "airflow", *files)
    assert "warning" not in imported.stderr
    again = ground.cli("import", "airflow", *files).stderr
    assert "nothing was stored" in again
    assert "with --for" in again
    assert "only tasks can read it" in ground.cli("variable", "get", "api_token").stderr
    with ground.client() as client:
        assert [(pool.name, pool.places) for pool in client.pools.list()] == [("my_pool", 3)]
        run, tasks = run_dag(ground, client, "leaks", ("prints", (), {}), ("returns", (), {}))
    stars = "*" * len(PASSWORD)
    assert tasks["prints"].reason == f"ValueError: {stars}"
    assert "a secret from the connection my-db" in tasks["returns"].reason
    logs = ground.cli("run", "logs", run, "prints").stdout
    assert f"child {stars}" in logs
    assert f"token {'*' * 16} correct" in logs
    for path in ground.data.rglob("*"):
        with suppress(OSError):  # Folders, sockets, and files that were just deleted.
            assert not path.is_file() or PASSWORD.encode() not in path.read_bytes(), path
