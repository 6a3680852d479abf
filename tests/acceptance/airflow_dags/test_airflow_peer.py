"""States, XComs and dates equal those of real Airflow.

`airflow_peer/examples.txt` lists the examples that need no network, person or virtualenv. They run
in a network namespace all the same. Set AIRFLOW_RESULTS to a file to keep Airflow's slow results.

For our own DAGs, `airflow_peer/results/` has what Airflow has answered. If you change those DAGs or
the version of Airflow, the tests ask it again. To record its new answers, pass `--rewrite`.
"""

import hashlib
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.requirements import AIRFLOW_PYTHON as PYTHON

pytestmark = [pytest.mark.airflow, pytest.mark.timeout(2400)]
HERE = Path(__file__).parents[1] / "airflow_peer"
ONLY_LOOPBACK = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
#: Only the first runs without the examples.
OWN_FILES = ("cases_3.py", "mapped_groups.py")
#: The values of these tasks contain the path of the DAG folder, or the current time.
VARYING = (
    "describe_dag_folder",
    "show_dag_folder_stats",
    "get_file_stats",
    "print_date",
    "test_trigger_dagrun",
)


def run(home, *command, **env):
    env = {**os.environ, **env, "AIRFLOW_HOME": str(home), "AIRFLOW__CORE__LOAD_EXAMPLES": "False"}
    done = subprocess.run([*ONLY_LOOPBACK, *command], env=env, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-4000:]


def write_project(root, env, names):
    (library,) = Path(PYTHON).parents[1].glob("lib/*/site-packages/airflow")
    for folder in (library / "example_dags", library / "providers/standard/example_dags"):
        shutil.copytree(folder / "sql", root / "dags/sql", dirs_exist_ok=True)
        for path in folder.glob("*.py"):
            if path.stem in names:
                shutil.copy(path, root / "dags")
    for name in OWN_FILES if names else OWN_FILES[:1]:
        shutil.copy(HERE / name, root / "dags")
    (root / "airflow.yaml").write_text(
        f"airflow: 3\npython: {PYTHON}\nenv: {json.dumps(env)}\n"
        "accept: [late_start, deferred_keeps_slot, no_effect, no_asset_events, may_fail]"
    )


def comparable(result):
    found = {"run": result["state"]}
    for name, task in result["tasks"].items():
        xcom = sorted(task["xcom"]) if name.startswith(VARYING) else dict(task["xcom"])
        if "skipmixin_key" in xcom:  # Airflow lists these tasks in the order of a set.
            xcom["skipmixin_key"] = {key: sorted(ids) for key, ids in xcom["skipmixin_key"].items()}
        # Only other tasks can read the XComs of a failed one, which `own.xcom-values` covers.
        found[name] = task["state"], None if task["state"] == "failed" else xcom
    return found


def recorded(ask_airflow, python, files, env, config):
    """Returns the result of `ask_airflow`, from the record if that has the same inputs."""
    packages = Path(python).parents[1].glob("lib/*/site-packages/apache_airflow*.dist-info")
    inputs = {name: hashlib.sha256((HERE / name).read_bytes()).hexdigest() for name in files}
    inputs |= {"limit": env["AIRFLOW_VAR_LIMIT"], "packages": sorted(x.stem for x in packages)}
    path = (HERE / "results" / files[0]).with_suffix(".json")
    if config.option.rewrite:
        record = {"inputs": inputs, "runs": ask_airflow()}
        path.write_text(json.dumps(record, indent=1, sort_keys=True) + "\n")
    record = json.loads(path.read_text()) if path.exists() else {}
    return record["runs"] if record.get("inputs") == inputs else ask_airflow()


def test_every_request_and_argument_is_known_and_dates_are_equal(tmp_path):
    run(tmp_path, PYTHON, HERE / "check_tables.py")


@pytest.mark.parametrize("examples", [False, pytest.param(True, marks=pytest.mark.peers)])
def test_states_and_xcoms_are_equal_or_the_failure_names_what_is_missing(
    tmp_path, pytestconfig, examples
):
    names = (HERE / "examples.txt").read_text().split() if examples else []
    shop = {"conn_type": "sqlite", "host": str(tmp_path / "shop.db")}
    env = {"AIRFLOW_VAR_LIMIT": "7", "AIRFLOW_CONN_SHOP": json.dumps(shop)}
    write_project(root := tmp_path / "project", env, names)
    run(
        root, sys.executable, "-m", "tests.acceptance.airflow_peer.on_grampus", root, tmp_path / "r"
    )
    ours = json.loads((tmp_path / "r").read_text())["runs"]

    def ask_airflow():
        reference = Path(os.environ.get("AIRFLOW_RESULTS", tmp_path / "reference"))
        if not reference.exists() or ours.keys() - json.loads(reference.read_text()):
            run(root, PYTHON, "-m", "airflow", "db", "migrate")
            run(root, PYTHON, HERE / "reference.py", reference, *ours, **env)
        return json.loads(reference.read_text())

    sources = OWN_FILES[0], "reference.py"
    theirs = (
        ask_airflow() if examples else recorded(ask_airflow, PYTHON, sources, env, pytestconfig)
    )

    supported = [dag for dag in ours if "Grampus doesn't support" not in str(ours[dag])]
    for dag in supported:
        assert comparable(ours[dag]) == comparable(theirs[dag]), dag
    assert all(ours[dag]["state"] == "failed" for dag in ours if dag not in supported)
    assert ours["own_sql"]["state"] == ours["own_deferring"]["state"] == "success"
    own = [dag for dag in supported if dag.startswith("own")]
    files = [path for name in OWN_FILES if (path := root / "dags" / name).exists()]
    assert len(own) == sum(path.read_text().count("\nwith DAG(") for path in files)
    assert len(supported) - len(own) >= (50 if examples else 0)
