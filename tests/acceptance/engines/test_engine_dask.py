"""One Dask cluster on two real workers. `tests/engines` has all engines, on separate machines."""

import glob
import os
import re
import subprocess
import sys

import pytest

from grampus.tasks.engines.folder import find_sftp_server, why_no_sshfs
from tests.acceptance.training.test_gangs import two_workers
from tests.support.requirements import DASK
from tests.support.waiting import until

pytestmark = pytest.mark.dask

FLOW = """
import os
from pathlib import Path
from grampus import context, task, workflow


def copy(folder):
    print("an executor has", os.environ["TOKEN"])
    rank, text = context().rank, Path("in/rows").read_text()
    Path(folder, "out/day=1").mkdir(parents=True, exist_ok=True)
    Path(folder, f"out/day=1/part-{rank}").write_text(text)
    Path(f"report-{rank}").touch()


@task(
    engine="dask", nodes=2, resources={"cpu": 0.5, "memory": "1G", "enforce": False},
    reads={"source": "in"}, writes={"copies/day=1": "out"}, files=["report-*"],
    env={"PYTHONPATH": "%s", "TOKEN": "{{ secrets.token }}", "ENGINE_DASHBOARD": "off"},
)
def spread():
    from distributed import Client

    client = Client(n_workers=1)
    copies = [client.submit(copy, os.getcwd(), workers=x, pure=False) for x in client.nthreads()]
    return len(client.gather(copies))


@workflow
def copying():
    spread()
"""


def test_what_executors_write_commits_with_the_task_or_fails_with_the_remedy(tmp_path):
    (tmp_path / "source").mkdir()
    (tmp_path / "source/rows").write_text("tea")
    with two_workers(tmp_path) as ground, ground.client(60) as client:
        ground.wait_for_version()
        client.datasets.put("source", tmp_path / "source")
        client.secrets.put("token", "a-long-password")
        run = client.wait(client.start(ground.write("copying.py", FLOW % DASK)), timeout=240)

        def log(task=None):
            return "".join(piece.text for piece in client.logs(run, task))

        assert "Dask is ready on 2 nodes" in log(), (run.reason, log())
        until(lambda: "an executor has ****" in log("spread.1"))
        until(lambda: not any("tasks.engines" in each for each in ground.processes().values()))
        until(lambda: not glob.glob(f"{tmp_path}/**/engine/key.pem", recursive=True))
        if "the task's folder is read-only" in log():
            assert why_no_sshfs() or not find_sftp_server() or "FUSE can't be mounted" in log()
            assert "Read-only file system" in client.task(run, "spread").reason
            assert "write to a bucket" in str(run.warnings)
            return
        assert (run.state, list(run.warnings)) == ("SUCCEEDED", []), log()
        assert client.result(run, "spread") == 2
        client.datasets.get("copies", tmp_path / "copies")
        parts = {each.name: each.read_text() for each in (tmp_path / "copies").glob("day=1/*")}
        assert parts == {"part-0": "tea", "part-1": "tea"}
        assert "report-1" in ground.cli("run", "files", run.id).stdout


SWEEP = """
import os
from grampus import context, task, workflow


def trial(parent):
    import mlflow
    from grampus import Client

    rank = context().rank
    mlflow.set_experiment("sweep")
    with Client().kv.lock("trial"), mlflow.start_run(run_name=f"x{rank}", parent_run_id=parent):
        mlflow.log_metric("loss", rank + 0.5)
        mlflow.log_text("tea" * 500_000, "notes.txt")


@task(
    engine="dask", nodes=2, resources={"cpu": 0.5, "memory": "1G", "enforce": False}, mlflow=True,
    env={"PYTHONPATH": "%s", "ENGINE_DASHBOARD": "off"},
)
def sweep():
    import mlflow
    from distributed import Client

    client = Client()
    mlflow.set_experiment("sweep")
    with mlflow.start_run(run_name="all") as parent:
        id = parent.info.run_id
        client.gather([client.submit(trial, id, workers=x, pure=False) for x in client.nthreads()])


@workflow
def sweeping():
    sweep()
"""


@pytest.mark.serving
def test_executors_of_all_members_log_to_the_tasks_mlflow(tmp_path):
    with two_workers(tmp_path) as ground, ground.client(60) as client:
        ground.wait_for_version()
        run = client.wait(client.start(ground.write("sweeping.py", SWEEP % DASK)), timeout=240)
        log = "".join(piece.text for piece in client.logs(run))
        assert (run.state, list(run.warnings)) == ("SUCCEEDED", []), log
        rows = ground.cli("experiment", "runs", "sweep").stdout
        assert re.search(r"x0 .* 0\.5", rows), rows
        assert re.search(r"x1 .* 1\.5", rows), rows
        assert "x1/loss" in ground.cli("run", "metrics", run.id).stdout
        assert "artifacts/x1/notes.txt" in ground.cli("run", "files", run.id).stdout


CLIENTS = """
import os
from distributed import Client, LocalCluster
from grampus.tasks.engines import dask_import_path

dask_import_path.report_loss = print
top = os.environ["_GRAMPUS_ENGINE_FOLDER"] = os.getcwd()
cluster = LocalCluster(n_workers=0, dashboard_address="127.0.0.1:0", host="127.0.0.1")

def connect(subfolder):
    os.makedirs(f"{top}/{subfolder}", exist_ok=True)
    os.chdir(f"{top}/{subfolder}")
    dask_import_path.share_subfolder(client := Client(cluster))
    return client

first, same = connect("a"), connect("a")
print("then")
other = connect("b")
"""


def test_clients_that_are_open_in_different_folders_are_reported(tmp_path):
    env = os.environ | {"PYTHONPATH": str(DASK)}
    command = [sys.executable, "-c", CLIENTS]
    said = subprocess.check_output(command, cwd=tmp_path, env=env, text=True, timeout=120)
    assert said.startswith("then\nDask's workers now work in b, also for a client in a")
