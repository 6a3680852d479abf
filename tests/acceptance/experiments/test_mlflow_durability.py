"""Experiments survive the leader's death and a restore, and expire by their own retention."""

import os
import shutil
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from tests.acceptance.experiments.test_mlflow_address import PLAIN, cli, engines, train
from tests.support.processes.cluster import site
from tests.support.processes.node import Ground, until

# Each of these tests starts MLflow several times.
pytestmark = [
    pytest.mark.usefixtures("mlflow_forks"),
    pytest.mark.serving,
    pytest.mark.timeout(900),
    pytest.mark.filterwarnings("ignore"),
]


def connect(client, monkeypatch):
    from mlflow import MlflowClient

    with client:
        variables = client.experiments.variables()
    for name, text in variables.items():
        monkeypatch.setenv(name, text)
    return MlflowClient(variables["MLFLOW_TRACKING_URI"], variables["MLFLOW_TRACKING_URI"])


LONG = """
import os, time, mlflow

mlflow.set_experiment("long")
with mlflow.start_run():
    for step in range(5_000):
        mlflow.log_metric("loss", step, step=step)
        if os.path.exists(os.environ["STOP"]):
            break
        time.sleep(0.5)
"""


@pytest.mark.raft
def test_the_answers_stay_those_of_mlflow_across_a_kill_of_the_leader(tmp_path, monkeypatch):
    monkeypatch.setenv("MLFLOW_DISABLE_TELEMETRY", "true")
    from tests.acceptance.mlflow_calls import Calls, compare

    with ThreadPoolExecutor() as pool, site(tmp_path) as three:
        three.grow()
        three.worker("w")
        at = {name: connect(three.client(servers=name), monkeypatch) for name in "abc"}
        job = pool.submit(train, three, "long", LONG, env={"STOP": str(tmp_path / "stop")})
        leader = three.leader()
        ours = Calls(at[leader].tracking_uri, 0, tmp_path)
        theirs = Calls(f"sqlite:///{tmp_path}/own.db", 0, tmp_path)
        compare(ours, theirs, 40)
        until(lambda: at[leader].get_experiment_by_name("long"), 200)

        # Both followers write while the leader dies.
        leader = three.leader()
        left = [at[name] for name in three.others(leader)]
        busy = left[0].create_experiment("busy")
        writes = [pool.submit(left[n % 2].create_run, busy) for n in range(60)]
        writes[11].result()
        three.kill(leader)
        created = {write.result().info.run_id for write in writes}
        for client in left:
            assert {run.info.run_id for run in client.search_runs(busy)} == created
            ours.connect(client.tracking_uri)
            compare(ours, theirs, 20)

        (tmp_path / "stop").touch()
        job.result()
        (run,) = left[0].search_runs(left[0].get_experiment_by_name("long").experiment_id)
        steps = [point.step for point in left[1].get_metric_history(run.info.run_id, "loss")]
        assert steps == list(range(int(run.data.metrics["loss"]) + 1))


def count(ground, rows):
    path = next(ground.data.rglob("ledger.db"))
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as db:
        return db.execute(f"SELECT count(*) FROM {rows}").fetchone()[0]


def test_snapshots_have_experiments_and_only_sources_of_models_never_expire(
    tmp_path, monkeypatch, request
):
    # Only forked nodes read the variable.
    params = 3_000 if request.config.getoption("--no-forks") else 400
    monkeypatch.setenv("TESTS_FOLD_BYTES", str(1 << 20))
    monkeypatch.setenv("MLFLOW_DISABLE_TELEMETRY", "true")
    from mlflow.entities import Param

    from tests.acceptance.mlflow_calls import MLMODEL

    old, new = Ground(tmp_path / "old"), Ground(tmp_path / "new")
    with old.up(), old.client() as client:
        plain = client.start(old.write("plain.yaml", PLAIN), wait=True).id
        until(lambda: count(old, "experiment_curve WHERE hash != ''"))
        assert not engines(old)
        laptop = connect(old.client(), monkeypatch)
        parent, other = (laptop.create_run("0").info.run_id for _ in range(2))
        source = laptop.create_run("0", tags={"mlflow.parentRunId": parent}).info.run_id
        for run in (source, other):
            laptop.log_text(run, MLMODEL, "m/MLmodel")
            laptop.log_metric(run, "loss", 0.5)
        laptop.create_registered_model("kept")
        laptop.create_model_version("kept", f"runs:/{source}/m", source)
        # These make the journal long enough to be folded.
        laptop.log_batch(
            other, params=[Param(f"p{n}", os.urandom(3_000).hex()) for n in range(params)]
        )
        client.save_snapshot(tmp_path / "all.tar")

    cli(new, "cluster", "restore", tmp_path / "all.tar", "--yes")
    with new.up(), new.client() as client:
        assert client.curves(plain, "fit")["m60"][0].value == 1
        assert len(connect(new.client(), monkeypatch).get_run(other).data.params) == params

    new.env["GRAMPUS_EXPERIMENT_RETENTION"] = "1s"
    for _ in ("expire and fold", "start from the folded journal"):
        with new.up():
            laptop = connect(new.client(), monkeypatch)
            assert laptop.get_metric_history(source, "loss")[0].value == 0.5
            until(lambda: count(new, "experiment_change") < 4, 100)
            assert {run.info.run_id for run in laptop.search_runs("0")} == {parent, source}
            assert (count(new, "experiment_file"), count(new, "experiment_curve")) == (1, 0)
        shutil.rmtree(new.data / "mlflow")
