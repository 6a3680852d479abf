"""A failed task opens on the user's line."""

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import DESKTOP, PHONE

EXAMPLE_RUNS = False
FLOW = """
import json

import grampus


@grampus.task
def parse():
    print("reading\\n" * 100, flush=True)
    return json.loads("{orders")


@grampus.workflow
def broken():
    parse()
"""


@pytest.fixture(scope="module")
def run(site, tmp_path_factory):
    (file := tmp_path_factory.mktemp("failure") / "broken.py").write_text(FLOW)
    with site.client() as client:
        return client.start(file, wait=True).id


@pytest.mark.rotates("size")
@pytest.mark.parametrize("size", [DESKTOP, PHONE], ids=["desktop", "phone"])
def test_libraries_are_folded_but_a_click_or_a_search_shows_them(run, tabs, size):
    page = tabs.open(f"/runs/{run}", size)
    log = page.get_by_role("region", name="Log", exact=True)
    expect(log.get_by_text('json.loads("{orders")')).to_be_in_viewport()
    expect(log.get_by_text("JSONDecodeError")).to_be_in_viewport()
    expect(log).not_to_contain_text("decoder.py")
    fold = log.get_by_role("button", name="3 frames in json")
    fold.click()
    expect(log).to_contain_text("decoder.py")
    fold.click()
    expect(log).not_to_contain_text("decoder.py")
    page.get_by_label("Search the log").fill("in raw_decode")
    expect(log.locator("mark")).to_be_visible()
