"""`docs/running/alerts.md`: an alert starts a workflow, and its definitions mean the same."""

from __future__ import annotations

import re
from pathlib import Path

from grampus.sdk.loading.load import load
from tests.support.processes.node import Ground

PAGE = (Path(__file__).parents[3] / "docs" / "running/alerts.md").read_text()


def blocks(language: str) -> list[str]:
    return re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)


def test_the_rules_of_a_workflow_are_the_same_in_yaml_and_python(tmp_path: Path) -> None:
    found = []
    for language, name in (("yaml", "etl.yaml"), ("python", "etl.py")):
        text = blocks(language)[0]
        path = tmp_path / name
        path.write_text(text)
        (loaded,) = load(path)
        found.append(loaded.workflow.notify)
    assert found[0] == found[1]
    assert [rule.to for rule in found[0]] == ["team", "ops"]


def test_a_workflow_is_started_for_a_message(tmp_path: Path) -> None:
    ground = Ground(tmp_path)
    node = ground.start().ready()
    try:
        page = "workflow: page_me\nparams: {alert: {type: dict}}\ntasks: {a: {shell: 'true'}}\n"
        with ground.client() as client:
            client.apply(ground.write("page.yaml", page))
            rule = client.alerts.add("failed", run="page_me")
            assert rule.to == "run:page_me"
            sent = client.alerts.test(rule.to)
            assert (sent.state, sent.error) == ("sent", "")
            (run,) = client.runs(workflow="page_me")
            assert client.run(run.id).params["alert"]["id"].endswith(f"-{sent.id}")
        node.stop()
    finally:
        node.kill()
