"""Assets start DAGs as they do with the schedulers of Airflow 2 and 3.

`airflow_peer/results/` has what those have answered. To record it again, pass `--rewrite`.
"""

import json
import shutil
from pathlib import Path

import pytest

from tests.acceptance.airflow_dags.test_airflow_peer import HERE, run
from tests.acceptance.airflow_dags.test_airflow_project import finish
from tests.acceptance.airflow_dags.test_airflow_scheduler import SETTINGS
from tests.acceptance.airflow_peer import asset_story
from tests.acceptance.airflow_peer.grampus_scheduler import Grampus
from tests.support.processes.node import Ground
from tests.support.requirements import AIRFLOW_2_PYTHON, AIRFLOW_PYTHON
from tests.support.waiting import until

pytestmark = [pytest.mark.airflow, pytest.mark.timeout(1200)]
PYTHONS = {2: AIRFLOW_2_PYTHON, 3: AIRFLOW_PYTHON}


def write_dags(root, airflow, *names):
    if list(Path(PYTHONS[airflow]).parents[1].glob("lib/*/site-packages/apache_airflow-2.9.*")):
        pytest.skip("Airflow 2.9 has no aliases, extras or inlet events")
    (root / "dags").mkdir(parents=True)
    for name in names:
        shutil.copy(HERE / name, root / "dags")
    return HERE / f"results/assets_{airflow}.json"


@pytest.mark.peers
@pytest.mark.parametrize("airflow", PYTHONS)
def test_the_recorded_runs_are_those_of_the_real_scheduler(tmp_path, request, airflow):
    recorded, python = write_dags(tmp_path, airflow, "asset_cases.py"), PYTHONS[airflow]
    env = SETTINGS | {"PATH": f"{Path(python).parent}:/usr/sbin:/usr/bin:/bin"}
    run(tmp_path, python, "-m", "airflow", "db", "migrate", **env)
    run(tmp_path, python, HERE / "asset_story.py", tmp_path / "result", **env)
    theirs = json.loads((tmp_path / "result").read_text())
    if request.config.getoption("--rewrite"):
        recorded.write_text(json.dumps(theirs, indent=1, sort_keys=True) + "\n")
    assert theirs == json.loads(recorded.read_text())


@pytest.mark.rotates("airflow")
@pytest.mark.parametrize("airflow", PYTHONS)
def test_consumers_see_what_they_see_in_airflow(tmp_path, airflow):
    root, ground = tmp_path / "project", Ground(tmp_path / "node")
    recorded = write_dags(root, airflow, "asset_cases.py", "asset_extras.py")
    (root / "airflow.yaml").write_text(
        f"airflow: {airflow}\npython: {PYTHONS[airflow]}\nschedules: {{replaced: '@daily'}}"
    )
    with ground.up(), ground.client(60) as client:
        client.variables.put("tables", "a")
        reports = {each.dag: each for each in client.deploy(root, skip_refused=True).dags}
        assert [x for x in reports.values() if not x.deployable] == [reports["on_alias"]]
        assert "asset alias" in reports["on_alias"].findings[0].text
        assert [reports[x].status for x in ("producer", "consumer", "shaped")] == [
            "same",
            "same",
            "differs",
        ]
        assert client.schedule("late").schedule.keys() >= {"cron", "assets"}
        replaced = client.schedule("replaced")
        assert (replaced.schedule["cron"], replaced.tz) == ("0 0 * * *", "Asia/Tokyo")
        finish(client, unchanged := client.start("replaced"))
        assert not client.run(unchanged).warnings

        client.variables.put("tables", "a b")
        shaped = client.start("shaped")
        ours = asset_story.play(Grampus(client, airflow), airflow == 2, lambda x: until(x, 120))
        tasks = finish(client, shaped, "FAILED")
        assert tasks["a"].state == "SUCCEEDED"
        assert "`grampus deploy` again" in tasks["airflow_callbacks"].reason
        assert not any(client.run(each).warnings for each in client.runs())
        assert "waits for never" in next(iter(client.ticks("starved"))).reason
        assert ours == json.loads(recorded.read_text())
