"""The console shows the first rows of a result."""

from playwright.sync_api import expect

FLOW = """
import numpy as np
from grampus import task, workflow

@task
def load():
    return np.array([("<b>Lisbon</b>", 12.5)] * 1200, dtype=[("shop", "U20"), ("amount", "f8")])

@workflow
def previewed():
    load()
"""


def test_a_table_shows_its_columns_and_first_rows_as_text(site, tabs, tmp_path):
    (file := tmp_path / "previewed.py").write_text(FLOW)
    with site.client() as client:
        run = client.start(file, wait=True).id
    page = tabs.open(f"/runs/{run}/load")
    expect(page.get_by_text("numpy.ndarray, 1,200")).to_be_visible()
    table = page.get_by_role("table", name="First rows")
    expect(table.get_by_role("columnheader")).to_have_text(["shop <U20", "amount float64"])
    expect(table.get_by_role("cell", name="<b>Lisbon</b>")).to_have_count(20)
