"""Datasets in the web console."""

import os

from playwright.sync_api import expect

EXAMPLE_RUNS = False


def test_versions_and_their_files(site, tabs, tmp_path):
    page = tabs.open("/datasets")
    expect(page.get_by_text("No datasets yet")).to_be_visible()
    with site.client() as client:
        for name in ("first.csv", "second.csv"):
            (tmp_path / name).write_text(name)
            client.datasets.put("shop", tmp_path)
        page.reload()
        page.get_by_role("link", name="shop", exact=True).click()
        files = page.get_by_role("region", name="Files")
        expect(files).to_contain_text("second.csv")
        page.get_by_role("link", name="shop@1").click()
        expect(files.get_by_role("cell")).to_have_text(["first.csv", "9 bytes", "Preview Download"])
        page.goto("/#/datasets")
        client.datasets.delete("shop")


FLOW = """workflow: stocking
tasks:
  load: {shell: 'echo "<b>nut</b>;7" >> data/stock.csv; rm data/old', writes: {stock: data}}
  count: {shell: 'wc -l data/stock.csv', reads: {stock: data}}
"""


def test_a_graph_leads_to_the_changes_the_preview_and_the_download(site, tabs, tmp_path):
    large = os.urandom(9 << 20)
    (folder := tmp_path / "upload").mkdir()
    for name, data in {"stock.csv": b"item;count\n", "old": b"", "large.bin": large}.items():
        (folder / name).write_bytes(data)
    (flow := tmp_path / "code/flow.yaml").parent.mkdir()
    flow.write_text(FLOW)
    with site.client() as client:
        client.datasets.put("stock", folder)
        client.apply(flow)
        run = client.wait(client.start("stocking").id)
        page = tabs.open("/workflows/stocking")
        graph = page.get_by_role("group", name="Task graph")
        expect(graph.get_by_role("link")).to_have_text("stockdataset")
        lefts = [graph.get_by_text(name).bounding_box()["x"] for name in ("load", "stock", "count")]
        assert lefts[0] < lefts[1] < lefts[2]
        page.goto(f"/#/runs/{run.id}")
        graph.get_by_role("link", name="stock @2").click()
        users = page.locator(".dataset-workflows")
        expect(users).to_have_text(["Writersstocking/load", "Readersstocking/count"])
        expect(page.get_by_text("0 added, 1 changed, 1 removed")).to_be_visible()
        page.get_by_role("button", name="Preview stock.csv").click()
        cells = page.get_by_role("table", name="First rows").get_by_role("cell")
        expect(cells).to_have_text(["<b>nut</b>", "7"])
        with page.expect_download() as download:
            page.get_by_role("button", name="Download large.bin").click()
        assert download.value.path().read_bytes() == large
        page.goto("/#/datasets")
        client.datasets.delete("stock")


AUDITED = """workflow: audited
atomic: true
tasks:
  load: {shell: 'echo rejected $GRAMPUS_ATTEMPT > data/rows', writes: {audit: data}}
  check: {shell: 'false', reads: {audit: data}}
"""


def test_the_graph_of_a_failed_atomic_run_leads_to_its_draft(site, tabs, tmp_path):
    (tmp_path / "rows").write_text("good")
    with site.client() as client:
        client.datasets.put("audit", tmp_path)
        (tmp_path / "flow.yaml").write_text(AUDITED)
        client.apply(tmp_path / "flow.yaml")
        run = client.wait(client.start("audited").id)
        page = tabs.open(f"/runs/{run.id}")
        page.get_by_role("link", name="audit draft").click()
        expect(page.get_by_text("0 added, 1 changed, 0 removed")).to_be_visible()
        page.get_by_role("button", name="Preview rows").click()
        expect(page.get_by_text("rejected 1")).to_be_visible()
        page.goto("/#/datasets")
        client.retry(run.id, "load")
        client.wait(run.id)
        page.goto(f"/#/runs/{run.id}")
        page.get_by_role("link", name="audit draft").click()
        page.get_by_role("button", name="Preview rows").click()
        expect(page.get_by_text("rejected 2")).to_be_visible()
        page.goto("/#/datasets")
        client.datasets.delete("audit")
        client.delete_workflow("audited")
