"""The way from a service back to its code and data, and from a run to its live models."""

import contextlib
import subprocess

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import Site
from tests.support.processes.node import Ground, until

pytestmark = pytest.mark.serving

FLOWS = """
from pathlib import Path
from grampus import Client, after, cron, task, wait, workflow

@task
def extract():
    return [3, 5]

@workflow
def orders():
    extract()

@workflow
def prices():
    extract()

@workflow(schedule=cron("0 0 1 1 *", tz="UTC"))
def rates():
    extract()

@task
def features():
    client = Client()
    (latest,) = client.runs(workflow="prices")
    return client.result(latest.id, "extract")

@task(reads={"people": "people"})
def train(rows):
    file = Path("fitted.py")
    file.write_text(f"def predict(x):\\n    return x * {sum(rows)}\\n")
    Client().models.add("churn", "fitted:predict", example={"x": [1]}, alias="prod")

@workflow(schedule=after("orders"))
def training():
    train(features.options(after=wait(after="rates"))())
"""


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    return Ground(tmp_path_factory.mktemp("lineage"))


@pytest.fixture(scope="module")
def site(ground):
    project = ground.folder / "project"
    (project / "workflows").mkdir(parents=True)
    (project / "grampus.yaml").write_text("project: shop\nformat: 3\nworkflows: [workflows]\n")
    (project / "workflows/flows.py").write_text(FLOWS)
    git = ["git", "-C", project, "-c", "user.name=t", "-c", "user.email=t@example.org"]
    for command in (["init", "-qb", "main"], ["add", "."], ["commit", "-qm", "Train"]):
        subprocess.run([*git, *command], check=True)
    ground.commit = subprocess.check_output([*git, "rev-parse", "HEAD"], text=True)
    with ground.up() as node, ground.client(timeout=60) as client:
        with contextlib.chdir(project):
            assert ground.cli("deploy", timeout=120).returncode == 0
        client.datasets.put("people", project / "workflows")
        ground.runs = {}
        for name, tick in dict(
            prices="2026-01-01", rates="2026-01-01", orders="2026-02-02"
        ).items():
            started = ground.cli("run", "start", name, "--tick", f"{tick}T00:00Z", "--wait")
            ground.runs[name] = started.stdout.split()[0]
        (run,) = until(lambda: [each for each in client.runs(workflow="training") if each.final])
        assert run.state == "SUCCEEDED", run.reason
        client.apply(ground.write("api.yaml", "service: api\nmodel: churn@prod\n"))
        client.service("api").wait(300)
        yield Site(node.url, ground.data / "token")


def test_from_a_service_to_its_data_and_back(ground, tabs):
    page = tabs.open("/services/api")
    page.get_by_role("region", name="Served models").get_by_role("link", name="churn@1").click()
    picture = page.get_by_role("region", name="Lineage")
    for text in ("Promoted to prod by run", f"Commit {ground.commit[:8]} on main", "Waited for"):
        expect(picture).to_contain_text(text)
    picture.get_by_role("link", name=f"prices {ground.runs['prices']}").click()
    expect(page.get_by_text("churn@1, served by api")).to_be_visible()
    page.goto("/#/datasets?focus=service/api")
    graph = page.get_by_role("group", name="Dataset graph")
    expect(graph.get_by_role("button")).to_have_text(["people", "churnmodel", "apiservice"])


JOB = """
import pathlib, grampus
pathlib.Path("model").mkdir()
pathlib.Path("model/weights.gguf").write_text("GGUF")
grampus.log_metrics({"loss": 1.5})
"""


def test_the_files_of_a_task_are_registered_with_their_run(ground, tabs):
    (folder := ground.folder / "job").mkdir()
    (folder / "train.py").write_text(JOB)
    started = ground.cli("submit", "--folder", folder, "--detach", "--", "python", "train.py")
    run = started.stdout.strip()
    with ground.client() as client:
        until(lambda: client.run(run).final)
        page = tabs.open(f"/runs/{run}/job?tab=files")
        page.get_by_role("region", name="Files").get_by_role("button", name="Register").click()
        dialog = page.get_by_role("dialog")
        dialog.get_by_label("Model name").fill("best")
        expect(dialog.get_by_label("File or folder")).to_have_value("model/weights.gguf")
        dialog.get_by_role("button", name="Register").click()
        dialog.get_by_role("link", name="best@1").click()
        expect(page.get_by_role("region", name="Lineage")).to_contain_text(run)
        assert client.models.show("best").metrics == {"loss": 1.5}


def test_the_commands_follow_the_same_links_after_a_run_is_deleted(ground, site):
    orders = ground.runs["orders"]
    assert ground.cli("run", "delete", orders, "--yes").returncode == 0
    shown = ground.cli("model", "show", "churn@prod").stdout
    assert f"after run {orders} of orders v1" in shown
    assert f"after run {ground.runs['rates']} of rates v1" in shown
    assert f"read from run {ground.runs['prices']}" in shown
    row = ground.cli("run", "models", orders).stdout.splitlines()[-1]
    assert row.split() == ["churn@1", "upstream", "prod", "api"]
    assert "churn@1" in ground.cli("service", "models", "api", "--at", "0s").stdout
    assert "churn@1" not in ground.cli("service", "models", "api", "--at", "1d").stdout
