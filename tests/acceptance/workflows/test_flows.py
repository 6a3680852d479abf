"""Conditions, branches, cleanups and lists on a real node, as the manual and the examples say."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from grampus.domain.run import RunState
from grampus.sdk.client import Client
from tests.support.processes.node import Ground, until

ROOT = Path(__file__).parents[3]
EXAMPLES = ROOT / "examples" / "flows"
MANUAL = "".join(page.read_text() for page in ROOT.glob("docs/*/*.md"))


@pytest.fixture(scope="module")
def ground(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ground]:
    ground = Ground(tmp_path_factory.mktemp("flows"))
    with ground.up(slots=4) as node:
        ground.url = node.url
        yield ground


@pytest.fixture
def client(ground: Ground) -> Iterator[Client]:
    with ground.client(timeout=30) as client:
        yield client


def states(client: Client, run: str) -> dict[str, str]:
    return {task.name: str(task.state) for task in client.tasks(run)}


def printed(client: Client, run: str, task: str) -> str:
    return "".join(piece.text for piece in client.logs(run, task))


def from_manual(ground: Ground, client: Client, file: str) -> str:
    """Runs a block of the manual, and returns the id of the run."""
    [text] = re.findall(rf"```(?:python|yaml)\n(# {re.escape(file)}\n.*?)```", MANUAL, re.DOTALL)
    client.apply(ground.write(file, text))
    return client.start(file.partition(".")[0], wait=True).id


def test_branches_of_the_manual(ground: Ground, client: Client) -> None:
    run = from_manual(ground, client, "release.py")
    assert client.run(run).state == RunState.SUCCEEDED
    found = states(client, run)
    assert found.pop("annotate") == "FAILED"
    assert found.pop("restore") == "SKIPPED"
    assert set(found.values()) == {"SUCCEEDED"}
    assert client.result(run, "publish") == "model of 1200 rows"
    assert printed(client, run, "tell") == "the training is SUCCEEDED\n"
    shown = " ".join(ground.cli("workflow", "show", "release").stdout.split())
    assert "annotate, either(train, reuse)" in shown
    assert "measure, when tasks.measure.output.rows > 1000" in shown


def test_a_cleanup_of_the_manual(ground: Ground, client: Client) -> None:
    run = from_manual(ground, client, "cluster.yaml")
    assert set(states(client, run).values()) == {"SUCCEEDED"}
    assert printed(client, run, "mail") == "job SUCCEEDED, report SUCCEEDED\n"


def test_lists_of_the_manual(ground: Ground, client: Client) -> None:
    run = from_manual(ground, client, "samples.yaml")
    assert printed(client, run, "report") == "gut and 1 more\n"
    assert client.result(from_manual(ground, client, "samples_too.py"), "report") == 8


def test_a_cluster_is_removed_and_made_again(
    ground: Ground, client: Client, tmp_path: Path
) -> None:
    client.apply(EXAMPLES / "cluster_job.yaml")
    clusters, marker = tmp_path / "clusters", tmp_path / "ready"
    params = {"folder": str(clusters), "job": f"test -e {marker} && wc -l machines"}
    run = client.start("cluster_job", params, wait=True).id
    assert states(client, run) == {
        "cluster": "SUCCEEDED", "job": "FAILED", "tell": "SUCCEEDED", "remove": "SUCCEEDED",
    }  # fmt: skip
    assert printed(client, run, "tell") == "the job has ended as FAILED\n"
    assert list(clusters.iterdir()) == []
    marker.touch()
    client.retry(run)
    assert client.wait(run).state == RunState.SUCCEEDED
    assert "3 machines" in printed(client, run, "job")
    assert list(clusters.iterdir()) == []


def test_a_cancel_removes_the_cluster(client: Client, tmp_path: Path) -> None:
    client.apply(EXAMPLES / "cluster_job.yaml")
    params = {"folder": str(tmp_path / "clusters"), "job": "touch begun; sleep 600"}
    run = client.start("cluster_job", params).id
    until(lambda: list(tmp_path.glob("clusters/*/begun")))
    client.cancel(run)
    assert client.wait(run).state == RunState.CANCELLED
    assert states(client, run)["remove"] == "SUCCEEDED"
    assert list((tmp_path / "clusters").iterdir()) == []


def test_a_release_is_built_once(client: Client, tmp_path: Path) -> None:
    client.apply(EXAMPLES / "release.yaml")
    (tmp_path / "version").write_text("1.2\n")
    first = client.start("release", {"folder": str(tmp_path)}, wait=True).id
    assert printed(client, first, "mail") == "build: SUCCEEDED, publish: SUCCEEDED\n"
    second = client.start("release", {"folder": str(tmp_path)}, wait=True).id
    assert states(client, second) == {
        "check": "SUCCEEDED", "build": "SKIPPED", "publish": "SKIPPED", "mail": "SKIPPED",
    }  # fmt: skip
    assert client.run(second).state == RunState.SUCCEEDED


def test_samples_are_found_by_the_run(client: Client, tmp_path: Path) -> None:
    client.apply(EXAMPLES / "samples.yaml")
    (tmp_path / "gut.txt").write_text("a\nb\n")
    (tmp_path / "liver's.txt").write_text("b\n")
    run = client.start("samples", {"reads": str(tmp_path)}, wait=True).id
    assert printed(client, run, "report") == "2 samples\n2 lines\n1 lines\n"
    assert (tmp_path / "index").read_text() == "a\nb\n"


def test_an_element_has_a_log_of_its_own(ground: Ground, client: Client) -> None:
    text = 'workflow: said\ntasks:\n  say: {shell: "echo {{ item }}", map: [a, b]}\n'
    client.apply(ground.write("said.yaml", text))
    run = client.start("said", wait=True).id
    assert printed(client, run, "say.1") == "b\n"
    assert f"grampus run logs {run} say.0" in ground.cli("run", "logs", run).stderr
    for task in ((), ("say",)):
        searched = ground.cli("run", "logs", run, *task, "--grep", "b").stderr
        assert "say ran for 2 elements, whose logs were not searched" in searched
    assert "say.0 to say.1" in ground.cli("run", "logs", run, "say.7").stderr


def test_a_workflow_runs_for_each_table(client: Client) -> None:
    client.apply(EXAMPLES / "tables.py")
    run = client.start("tables", wait=True).id
    started = list(client.runs(parent=run))
    assert len(started) == 3
    assert {printed(client, one.id, "check") for one in started} == {
        f"checked {table}\n" for table in ("flights", "planes", "weather")
    }


CHECK = 'echo ok=false >> "$GRAMPUS_OUTPUT"'
DROP = "echo {% if tasks.check.output.ok %}DROPPED{% else %}kept{% endif %}"
AS_JSON = {
    "name": "same",
    "schedule": {"cron": "0 2 1 1 *"},
    "tasks": [
        {"name": "check", "action": {"type": "shell", "command": CHECK}},
        {"name": "drop", "action": {"type": "shell", "command": DROP}},
    ],
}
AS_YAML = f"""
workflow: same
schedule: {{cron: "0 2 1 1 *"}}
tasks:
  check: {{shell: {CHECK!r}}}
  drop: {{shell: {DROP!r}}}
"""
AS_PYTHON = f"""
from grampus import cron, shell, workflow

@workflow(schedule=cron("0 2 1 1 *"))
def same():
    shell({DROP!r}, name="drop", after=shell({CHECK!r}, name="check"))
"""


def post(ground: Ground, definition: dict) -> dict:
    token = (ground.data / "token").read_text().strip()
    answer = httpx.post(
        f"{ground.url}/api/v1/workflows",
        json={"definition": definition},
        headers={"Authorization": f"Bearer {token}"},
        trust_env=False,
    )
    return answer.raise_for_status().json()


def test_a_definition_means_the_same_whichever_way_it_arrives(ground, client) -> None:
    def published() -> dict:
        run = client.start("same", wait=True)
        assert "neither true nor false" in client.task(run, "drop").reason
        return client.workflow("same").definition | {"bundle": None}

    post(ground, AS_JSON)
    posted = published()
    for file, text in ("same.yaml", AS_YAML), ("same.py", AS_PYTHON):
        client.apply(ground.write(file, text))
        assert published() == posted


def test_an_imported_job_is_stored_like_one_that_is_posted(ground, client) -> None:
    crontab = ground.write("crontab", "0 2 1 1 * /srv/dump.sh\n")
    folder = ground.folder / "imported"
    done = ground.cli("import", "crontab", str(crontab), "--tz", "UTC", "--to", str(folder))
    assert done.returncode == 0, done.stderr
    client.apply(folder / "dump.yaml")
    assert not post(ground, client.workflow("dump").definition)["created"]


def test_a_held_version_says_so_wherever_it_is_met(ground, client) -> None:
    post(ground, AS_JSON | {"name": "old", "held": "its window has moved"})
    assert "held      its window has moved" in ground.cli("workflow", "show", "old").stdout
    assert "HELD" in ground.cli("workflow", "list").stdout
    until(lambda: "held_workflow" in {each.kind for each in client.cluster().conditions})
    post(ground, AS_JSON | {"name": "old"})
    until(lambda: "held_workflow" not in {each.kind for each in client.cluster().conditions})
    done = ground.cli("workflow", "rollback", "old")
    assert "old is held since the upgrade" in done.stdout + done.stderr
