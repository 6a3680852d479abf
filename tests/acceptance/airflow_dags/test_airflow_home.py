"""Tasks share Airflow's home as under the LocalExecutor. Both sides must give `EXPECTED`."""

import json
import os
from pathlib import Path

import pytest

from tests.acceptance.airflow_dags.test_airflow_peer import HERE, run
from tests.acceptance.airflow_dags.test_airflow_scheduler import SETTINGS
from tests.acceptance.airflow_peer import home_story
from tests.acceptance.airflow_peer.grampus_scheduler import Grampus
from tests.support.processes.node import Ground
from tests.support.requirements import AIRFLOW_2_PYTHON, AIRFLOW_PYTHON
from tests.support.waiting import until

pytestmark = [pytest.mark.airflow, pytest.mark.timeout(1200)]
PYTHONS = {2: AIRFLOW_2_PYTHON, 3: AIRFLOW_PYTHON}
FILES = {
    "dags/cases.py": (HERE / "home_cases.py").read_text(),
    "dbt/model.sql": "select 1",
    "include/shop.db": "",
}
SAME = {"home": "/opt/airflow", "packages": ["utils"]}
EXPECTED = [
    *({"load": {**SAME, "files": [n] * 4, "rows": n, "model": f"select {n}"}} for n in (1, 2)),
    {"watch": "select 2"},
]


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


@pytest.mark.peers
@pytest.mark.parametrize("airflow", [2, 3])
def test_the_home_of_airflows_own_scheduler(tmp_path, airflow):
    write(home := tmp_path / "opt/airflow", FILES)
    script = (
        'mount --bind "$1/opt" /opt && export AIRFLOW_HOME=/opt/airflow && cd /opt/airflow'
        ' && python -m airflow db migrate && exec python "$2/home_story.py" "$1/result"'
    )
    env = SETTINGS | {"PATH": f"{Path(PYTHONS[airflow]).parent}:/usr/sbin:/usr/bin:/bin"}
    run(home, "unshare", "--mount", "sh", "-c", script, "sh", tmp_path, HERE, **env)
    assert json.loads((tmp_path / "result").read_text()) == EXPECTED


@pytest.mark.rotates("airflow")
@pytest.mark.parametrize("airflow", [2, 3])
def test_the_home_lasts_as_long_as_its_project(tmp_path, airflow):
    settings = f"airflow: {airflow}\npython: {PYTHONS[airflow]}\n"
    write(root := tmp_path / "shop", FILES)
    ground, on_machine = Ground(tmp_path / "node"), os.listdir("/opt")
    with ground.up(slots=2), ground.client(60) as client:
        if client.workers()[0].containment != "pid-namespace":
            pytest.skip("tasks have no mounts of their own here")

        def deploy(name, text):
            write(root, {name: text})
            client.deploy(root)

        def finish(run):
            ended = client.wait(run, 300)
            assert ended.state == "SUCCEEDED", [task.reason for task in client.tasks(run)]
            texts = " ".join(each.text for each in client.run(run).warnings)
            return client.result(run, "load")["return_value"], texts

        def homes():
            return [each.name for each in ground.folder.glob("data/worker/checkpoints/airflow/*")]

        deploy("airflow.yaml", settings)
        assert homes() == []
        assert home_story.play(Grampus(client, airflow), deploy) == EXPECTED
        second = next(iter(client.runs(workflow="files")))
        assert finish(second)[1] == ""

        # A run keeps its code, even if the file has moved. The database keeps its rows.
        client.pause_workflow("files")
        earlier = client.start("files")
        (root / "dags/cases.py").unlink()
        write(root, {"include/shop.db": "new", "dbt/model.sql": "select 3"})
        deploy("dags/moved.py", FILES["dags/cases.py"].replace("*.csv", "*.none"))
        client.resume_workflow("files")
        loaded, warnings = finish(earlier)
        assert (loaded["files"], loaded["rows"]) == ([3] * 4, 3)
        assert "didn't replace include/shop.db" in warnings
        assert "another deployment's dbt/model.sql. " in warnings

        write(other := tmp_path / "other", FILES | {"airflow.yaml": f"{settings}prefix: other_"})
        client.deploy(other)
        assert finish(client.start("other_files"))[0] == EXPECTED[0]["load"]
        for name in ("files", "watching"):
            client.delete_workflow(name)
        until(lambda: homes() == ["other.1"])
    assert os.listdir("/opt") == on_machine
