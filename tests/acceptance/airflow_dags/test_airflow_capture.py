"""A captured installation of Airflow continues in Grampus, and its tasks see the same there."""

import json
import shlex
import shutil
import subprocess
import sys

import pytest

from tests.acceptance.airflow_dags.test_airflow_peer import ONLY_LOOPBACK
from tests.acceptance.airflow_peer.installation import (
    FERNET_KEY,
    FILES,
    SECRETS,
    SEEN,
    install,
    query,
)
from tests.support.processes.node import Ground
from tests.support.requirements import AIRFLOW_2_PYTHON, AIRFLOW_PYTHON
from tests.support.samples.checkouts import write_files
from tests.support.waiting import until

pytestmark = [pytest.mark.airflow, pytest.mark.timeout(1200)]
PYTHONS = {2: AIRFLOW_2_PYTHON, 3: AIRFLOW_PYTHON}


def succeed(ground, *arguments):
    done = ground.cli(*map(str, arguments))
    assert done.returncode == 0, done.stderr


def check_move(folder, ground, files):
    """Airflow has run January 1 and 2, in Tokyo."""
    capture, root = folder / "capture.json", folder / "repo"
    assert capture.stat().st_mode & 0o777 == 0o600
    assert [each for each in (FERNET_KEY, "airflow.db") if each in capture.read_text()] == []
    shutil.rmtree(folder / "home")
    write_files(root, FILES | {".env": "AIRFLOW__CORE__DEFAULT_TIMEZONE=UTC"} | files)
    with ground.up(), ground.client(60) as client:
        succeed(ground, "import", "airflow", capture, "--to", root, "--force")
        again = ground.cli("import", "airflow", str(capture), "--to", str(root))
        assert "nothing was stored: 10 of them already exist" in again.stderr
        text = (root / "airflow.yaml").read_text()
        assert [each for each in SECRETS if each in text] == []
        (root / "airflow.yaml").write_text(text.replace('LAST_DAY: "2"', "LAST_DAY: 3"))
        (report,) = client.deploy(root).dags
        (finding,) = report.findings
        assert "runs that you start after the end_date" in str(finding)
        assert client.schedule("my_sales").paused
        succeed(ground, "schedule", "resume", "my-sales", "--capture", capture)
        (tick,) = until(lambda: list(client.ticks("my_sales")))
        assert client.wait(tick.run, 300).state == "SUCCEEDED", client.task(tick.run, "look").reason
        seen = client.result(tick.run, "look")["return_value"]
        assert seen == SEEN | {"ts": "2024-01-02T21:00:00+00:00"}


@pytest.mark.peers
@pytest.mark.parametrize("airflow", PYTHONS)
def test_grampus_continues_after_a_real_scheduler(tmp_path, airflow):
    alone = ["unshare", "--pid", "--kill-child", "--mount-proc", sys.executable, "-m"]
    script = [
        "tests.acceptance.airflow_peer.installation",
        tmp_path,
        PYTHONS[airflow],
        str(airflow),
    ]
    subprocess.run([*ONLY_LOOPBACK, *alone, *script], check=True)
    days = [SEEN | {"ts": f"{day}T21:00:00+00:00"} for day in ("2023-12-31", "2024-01-01")]
    assert json.loads((tmp_path / "seen.json").read_text()) == days
    assert json.loads((tmp_path / "capture.json").read_text())["saw_scheduler"]
    check_move(tmp_path, Ground(tmp_path / "node"), {})


def test_a_capture_becomes_a_project(tmp_path):
    env = install(home := tmp_path / "home", AIRFLOW_2_PYTHON)
    query(
        home,
        "INSERT INTO dag (dag_id, is_paused, is_active, max_active_tasks,"
        " has_task_concurrency_limits, max_consecutive_failed_dag_runs)"
        " VALUES ('my-sales', 1, 1, 1, 0, 0)",
    )
    query(
        home,
        "INSERT INTO dag_run (dag_id, run_id, run_type, state, execution_date) VALUES"
        " ('my-sales', 'a', 'scheduled', 'success', '2024-01-01 21:00:00.000000'),"
        " ('my-sales', 'b', 'manual', 'success', '2024-05-01 00:00:00.000000')",
    )
    command = shlex.join(["env", "-i", *map("=".join, env.items()), AIRFLOW_2_PYTHON])
    ground = Ground(tmp_path / "node")
    succeed(ground, "import", "airflow", tmp_path / "capture.json", "--capture", command)
    file = f"airflow: 2\npython: {AIRFLOW_2_PYTHON}\ngroups: {{heavy: default}}"
    check_move(tmp_path, ground, {"airflow.yaml": file})
