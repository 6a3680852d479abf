"""The page of a dynamic run lists its calls instead of a graph."""

from playwright.sync_api import expect

SOURCE = """from grampus import task, workflow

@task
def count(word):
    print("counting", word)
    return len(word)

@task
def unused():
    pass

@workflow(dynamic=True)
def counting():
    if sum(count.map(["whale", "sea"])) > 100:
        unused()
"""


def test_calls_have_their_lines_and_logs(tabs, site, tmp_path):
    (path := tmp_path / "counting.py").write_text(SOURCE)
    with site.client() as client:
        client.apply(path)
        run = client.start("counting", wait=True)
    page = tabs.open(f"/runs/{run.id}")
    calls = page.get_by_role("region", name="Calls").get_by_role("button")
    expect(calls).to_contain_text(["count.0'whale'counting.py:14", "count.1'sea'counting.py:14"])
    calls.last.click()
    expect(page.get_by_text("counting sea")).to_be_visible()
    expect(page.get_by_text("unused")).to_have_count(0)
