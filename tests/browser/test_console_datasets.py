"""Datasets in the web console."""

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
        page.get_by_role("link", name="shop").click()
        files = page.get_by_role("region", name="Files")
        expect(files).to_contain_text("second.csv")
        page.get_by_role("link", name="shop@1").click()
        expect(files.get_by_role("cell")).to_have_text(["first.csv", "9 bytes"])
        page.goto("/#/datasets")
        client.datasets.delete("shop")
