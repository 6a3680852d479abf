"""Models in the web console."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import Site, Tabs


@pytest.fixture
def two_versions(site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A model whose alias `prod` names the first of two versions."""
    monkeypatch.chdir(tmp_path)
    with site.client() as client:
        for number in (1, 2):
            Path("delay.py").write_text(f"def predict(distance):\n    return distance * {number}\n")
            metrics = {"auc": 0.8 + number / 100}
            client.models.add("delay", "delay:predict", metrics=metrics, example={"distance": [5]})
        client.models.alias("delay", "prod", 1)
        yield
        client.models.delete("delay")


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
