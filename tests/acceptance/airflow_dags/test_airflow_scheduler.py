"""Pausing, clearing and triggering give the same runs as with Airflow's real scheduler.

Each side plays `airflow_peer/scheduled_story.py` in a network namespace of its own.
"""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.acceptance.airflow_dags.test_airflow_peer import HERE, run
from tests.support.requirements import AIRFLOW_2_PYTHON, AIRFLOW_PYTHON

pytestmark = [pytest.mark.airflow, pytest.mark.peers, pytest.mark.timeout(2400)]
#: A task that waits for another run needs an executor that runs several at once.
SETTINGS = {
    "AIRFLOW__CORE__EXECUTOR": "LocalExecutor",
    "_AIRFLOW__SKIP_DATABASE_EXECUTOR_COMPATIBILITY_CHECK": "1",
    "AIRFLOW__CORE__PARALLELISM": "3",
    # SQLite has no row locks, so Airflow 2 could otherwise schedule a task twice.
    "AIRFLOW__SCHEDULER__SCHEDULE_AFTER_TASK_EXECUTION": "False",
    "AIRFLOW__SCHEDULER__PARSING_PROCESSES": "1",
    "AIRFLOW__DAG_PROCESSOR__PARSING_PROCESSES": "1",
}


def project(root, airflow, python, begin):
    (root / "dags").mkdir(parents=True)
    (root / "dags/cases.py").write_text((HERE / "scheduled_cases.py").read_text())
    env = {"CASES_BEGIN": begin.isoformat(), "CASES_CALLBACKS": str(root.parent / "callbacks")}
    (root / "airflow.yaml").write_text(
        f"airflow: {airflow}\npython: {python}\nenv: {json.dumps(env)}"
    )
    return env


def on_airflow(folder, airflow, python, begin):
    env = project(home := folder / "home", airflow, python, begin) | SETTINGS
    env["PATH"] = f"{Path(python).parent}:/usr/sbin:/usr/bin:/bin"
    run(home, python, "-m", "airflow", "db", "migrate", **env)
    run(home, python, HERE / "real_scheduler.py", folder / "result", **env)
    return json.loads((folder / "result").read_text())


def on_grampus(folder, airflow, python, begin):
    env = project(root := folder / "project", airflow, python, begin)
    module = "tests.acceptance.airflow_peer.grampus_scheduler"
    run(root, sys.executable, "-m", module, root, folder / "result", str(airflow), **env)
    return json.loads((folder / "result").read_text())


def comparable(result, airflow, common):
    """Leaves out what depends on the moment at which something happened."""
    runs = result["runs"]
    runs["often"] = dict(sorted(runs["often"].items())[:common])
    if airflow == 3:
        target = runs["target"]["same"]["tasks"]["look"]["value"]
        target["interval"] = [each == target["logical_date"] for each in target["interval"]]
    # Airflow 3.3 may call no callback for the last try of a killed task, which Grampus does.
    unsure = ["killed", "failure"] if airflow == 3 else None
    result["callbacks"] = [each for each in result["callbacks"] if each[:2] != unsure]
    for each in result["callbacks"]:
        if each[0] == "timed_out":
            each[3] = None  # On a slow machine, its task may not have started.
    return result


@pytest.mark.parametrize(
    ("airflow", "python"), [(2, AIRFLOW_2_PYTHON), (3, AIRFLOW_PYTHON)], ids=["2", "3"]
)
def test_states_xcoms_dates_and_callbacks_are_equal(tmp_path, airflow, python):
    begin = datetime.now(UTC).replace(second=0, microsecond=0)
    with ThreadPoolExecutor() as pool:
        sides = [
            pool.submit(side, tmp_path / side.__name__, airflow, python, begin)
            for side in (on_airflow, on_grampus)
        ]
        theirs, ours = (side.result() for side in sides)
    common = min(
        sum(each["state"] == "success" for each in side["runs"]["often"].values())
        for side in (theirs, ours)
    )
    assert common >= 3
    assert comparable(ours, airflow, common) == comparable(theirs, airflow, common)
    assert ["killed", "retry", "dies", 1, None] in ours["callbacks"]
    assert ours["runs"]["target"]["same"]["tasks"]["look"]["value"]["try_number"] == 2
