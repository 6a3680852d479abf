"""Models in the web console."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import Site, Tabs
from tests.browser.made_up_api import answer_with, read

EXAMPLE_RUNS = False


@pytest.fixture
def two_versions(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> Iterator[None]:
    """A model whose alias `prod` names the first of two versions. Each test has its own `name`,
    because the numbers of deleted versions aren't used again."""
    monkeypatch.chdir(tmp_path)
    with site.client() as client:
        for number in (1, 2):
            Path("delay.py").write_text(f"def predict(distance):\n    return distance * {number}\n")
            metrics = {"auc": 0.8 + number / 100}
            client.models.add(name, "delay:predict", metrics=metrics, example={"distance": [5]})
        client.models.alias(name, "prod", 1)
        yield
        client.models.delete(name)


@pytest.mark.parametrize("name", ["delay"])
@pytest.mark.usefixtures("two_versions")
def test_an_alias_gets_another_version(tabs: Tabs) -> None:
    page = tabs.open("/models")
    page.get_by_role("link", name="delay").click()
    expect(page.get_by_text("distance INT64 [n]")).to_be_visible()
    first = page.get_by_role("row", name="1 prod")
    expect(first).to_contain_text("0.81")
    page.get_by_role("button", name="Change prod").click()
    dialog = page.get_by_role("dialog", name="Point prod to which version?")
    dialog.get_by_role("combobox", name="Version").select_option("delay@2")
    dialog.get_by_role("button", name="Change alias").click()
    expect(page.get_by_role("row", name="2 prod")).to_contain_text("0.82")
    expect(dialog).not_to_be_visible()
    page.get_by_role("button", name="Roll back delay@prod").click()
    expect(page.get_by_role("dialog")).to_contain_text("delay@2 → delay@1")
    page.get_by_role("button", name="Roll back to delay@1").click()
    expect(page.get_by_role("row", name="delay@1 prod")).to_be_visible()


@pytest.mark.parametrize("name", ["churn"])
@pytest.mark.usefixtures("two_versions")
def test_a_version_is_promoted_with_two_clicks(site: Site, tabs: Tabs) -> None:
    page = tabs.open("/models/churn")
    page.get_by_role("button", name="Promote churn@2").click()
    dialog = page.get_by_role("dialog", name="Promote churn@2")
    expect(dialog).to_contain_text("This moves prod from churn@1 to churn@2")
    dialog.get_by_role("button", name="Promote").click()
    expect(page.get_by_role("row", name="churn@2 prod")).to_be_visible()

    page.get_by_role("button", name="Promote churn@1").click()
    page.get_by_role("dialog").get_by_label("Alias").fill("staging")
    page.keyboard.press("Enter")
    expect(page.get_by_role("row", name="churn@1 staging")).to_be_visible()
    with site.client() as client:
        assert client.models.resolve("churn@staging").version == 1


@pytest.mark.parametrize("name", ["fraud"])
@pytest.mark.usefixtures("two_versions")
def test_a_version_links_to_its_experiment_run(site: Site, tabs: Tabs) -> None:
    model = read(site, "models/fraud")
    model["versions"][0]["format"] = "mlflow"
    found = {"model_versions": [{"version": "2", "run_id": "ab" * 16}, {"version": "1"}]}
    page = tabs.new()
    answer_with(page, "models/fraud", model)
    answer_with(page, "mlflow/api/2.0/mlflow/model-versions/search", found)
    page.goto("/#/models/fraud")
    for region in ("Table of versions", "Lineage"):
        link = page.get_by_role("region", name=region).get_by_role("link", name="experiment run")
        expect(link).to_have_attribute("href", f"#/experiments/runs/{'ab' * 16}")
