"""The console filters and sorts the runs of an experiment, and draws their curves."""

import pytest
from playwright.sync_api import expect

from tests.acceptance.node import Ground
from tests.acceptance.test_mlflow_address import PLAIN
from tests.browser.conftest import Site

pytestmark = [pytest.mark.serving, pytest.mark.peers]


def test_filter_sort_and_curves(tabs, tmp_path):
    ground = Ground(tmp_path)
    with ground.up() as node, ground.client() as client:
        file = ground.write("plain.yaml", PLAIN.replace("seq 60", "seq 3"))
        for depth in (9, 100, 10, 2):
            client.start(file, params={"depth": depth}, wait=True)
        assert "plain" in client.experiments.names()
        page = tabs.new(site=Site(node.url, ground.data / "token"))
        page.goto("/#/experiments")
        page.get_by_role("link", name="plain").click()
        page.get_by_label("Filter").fill("metrics.m3 > 2")
        page.keyboard.press("Enter")
        page.get_by_role("button", name="params.depth").click()
        expect(page.locator("tbody td:last-child")).to_have_text(["9", "10", "100"])
        page.get_by_role("checkbox").first.click()
        expect(page.locator(".metrics-charts > *")).to_have_count(3)
        page.close()
