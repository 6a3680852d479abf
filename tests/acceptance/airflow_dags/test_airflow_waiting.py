"""Sensors and deferred tasks take no slot, on the real libraries of Airflow 2 and 3."""

import shutil
from contextlib import ExitStack

import pytest

from tests.acceptance.airflow_dags.test_airflow_peer import HERE
from tests.acceptance.airflow_dags.test_airflow_project import finish, value
from tests.support.processes.node import Ground
from tests.support.requirements import AIRFLOW_2_PYTHON, AIRFLOW_PYTHON
from tests.support.waiting import until

pytestmark = [pytest.mark.airflow, pytest.mark.timeout(900)]
TOKEN = "correct-horse-7"


class Project:
    def __init__(self, folder, version):
        self.root, self.marks = folder / "project", folder / "marks"
        for each in (self.root / "dags", self.marks, folder / "node"):
            each.mkdir(parents=True)
        self.ground = Ground(folder / "node")
        shutil.copy(HERE / "waiting_cases.py", self.root / "dags")
        python = AIRFLOW_2_PYTHON if version == 2 else AIRFLOW_PYTHON
        settings = f"airflow: {version}\npython: {python}\nenv: {{MARKS: {self.marks}}}"
        (self.root / "airflow.yaml").write_text(settings)

    def deploy(self, client):
        client.variables.put("api_secret", TOKEN)
        assert self.ground.cli("pool", "set", "one", "1").returncode == 0
        client.deploy(self.root)

    def words(self, name):
        return (self.marks / name).read_text().split() if (self.marks / name).exists() else []


@pytest.mark.parametrize(
    ("version", "restarts"), [(2, 0), (3, 1), pytest.param(2, 1, marks=pytest.mark.peers)]
)
def test_waiting_takes_no_slot_and_a_deferred_task_survives_its_worker(tmp_path, version, restarts):
    project = Project(tmp_path, version)
    ground, words = project.ground, project.words
    with ExitStack() as node:
        node.enter_context(ground.up(slots=1))
        client = node.enter_context(ground.client(120))
        project.deploy(client)
        survives, cancelled, sensors = map(client.start, ("survives", "cancelled", "sensors"))
        until(lambda: len(words("survives") + words("cancelled")) == 4 and words("counting"), 120)
        finish(client, client.start("delivery"))
        finish(client, sensors)
        _, first_poke, since, _ = map(float, words("since"))
        assert (since < first_poke) == (version == 2)
        assert "without a slot: deferred until JobTrigger fires" in str(client.explain(survives))
        client.cancel(cancelled)
        finish(client, cancelled, "CANCELLED")
        has_no_hook = version == 3 and any(f"-3.{x}." in AIRFLOW_PYTHON for x in (1, 2))
        assert words("cancelled") == ["submitted", "watched", "killed"] or has_no_hook
        assert not client.run(cancelled).warnings
        if restarts:
            node.close()
            node.enter_context(ground.up(slots=1))
            client = node.enter_context(ground.client(120))
            until(lambda: len(words("survives")) > 2, 120)
        (project.marks / "survives.done").touch()
        finish(client, survives)
        assert value(client, survives, "survives") == [17, 1, 2, len(TOKEN)]
        assert words("survives") == ["submitted", "watched"] + ["watched"] * restarts
    stored = b"".join(
        each.read_bytes() for each in (tmp_path / "node").rglob("*") if each.is_file()
    )
    assert (b"logging in with" in stored, TOKEN.encode() in stored) == (True, False)


@pytest.mark.peers
@pytest.mark.parametrize("version", [2, 3])
def test_sensors_and_triggers_take_turns_on_a_crowded_worker(tmp_path, version):
    project = Project(tmp_path, version)
    ground, words = project.ground, project.words
    with ground.up("--memory", "2G", slots=1), ground.client(120) as client:
        project.deploy(client)
        crowd = client.start("crowd")
        until(lambda: len(set(words("pokes"))) == 34, 120)
        job, sensors = client.start("survives"), client.start("sensors")
        until(lambda: "takes turns" in str(client.explain(job)), 120)
        (project.marks / "survives.done").touch()
        finish(client, client.start("delivery"))
        for run in (job, sensors, crowd):
            finish(client, run)
        assert words("survives") == ["submitted", "watched", "watched"]
        assert len(client.task(sensors, "counting").attempts) == 1
        assert "took turns" in client.run(crowd).warnings[0].text
