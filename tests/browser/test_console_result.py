"""The console shows what Python tasks receive and return."""

import pytest
from playwright.sync_api import expect

EXAMPLE_RUNS = False
FLOW = """
import numpy as np
from grampus import task, workflow

@task
def load():
    return np.array([("<b>Lisbon</b>", 12.5)] * 1200, dtype=[("shop", "U20"), ("amount", "f8")])

@task
def measure(shop, table):
    print("measuring")
    amounts = {"lisbon": 12.5}
    return {"amount": amounts[shop]}

@workflow(on_failure="continue")
def previewed():
    measure.map(["lisbon", "porto"], load())
"""


@pytest.fixture(scope="module")
def run(site, tmp_path_factory):
    (file := tmp_path_factory.mktemp("flow") / "previewed.py").write_text(FLOW)
    with site.client() as client:
        return client.start(file, wait=True).id


def test_a_table_shows_its_columns_and_first_rows_as_text(tabs, run):
    page = tabs.open(f"/runs/{run}/load")
    expect(page.get_by_text("numpy.ndarray, 1,200")).to_be_visible()
    table = page.get_by_role("table", name="First rows")
    expect(table.get_by_role("columnheader")).to_have_text(["shop <U20", "amount float64"])
    expect(table.get_by_role("cell", name="<b>Lisbon</b>")).to_have_count(20)


def test_a_result_has_a_tab_beside_the_log(tabs, run):
    page = tabs.open(f"/runs/{run}/measure.0")
    expect(page.get_by_role("region", name="Log", exact=True)).to_contain_text("measuring")
    page.get_by_role("tab", name="Result").click()
    expect(page.get_by_role("region", name="Result")).to_contain_text('"amount": 12.5')


def test_a_failed_element_shows_its_input_and_its_error(tabs, run):
    page = tabs.open(f"/runs/{run}")
    expect(page.get_by_text("previewed.measure(shop=item, table=load)")).to_be_visible()
    row = page.get_by_role("region", name="Elements of measure").locator(".elements-row")
    expect(row.locator(".cut-text")).to_have_text(["porto", "KeyError: 'porto'"])
    page.get_by_role("link", name="Show as table").click()
    expect(page.get_by_role("row", name="measure.1")).to_contain_text("KeyError: 'porto'")
