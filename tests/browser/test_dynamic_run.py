"""The page of a dynamic run has one timeline of its calls instead of a graph."""

from playwright.sync_api import expect

EXAMPLE_RUNS = False
SOURCE = """from grampus import task, workflow

@task
def load(source):
    raise OSError(f"{source} is gone")

@task
def count(word):
    print("counting", word)
    return len(word)

@task
def unused():
    pass

@workflow(dynamic=True)
def counting():
    try:
        words = load("words.txt")
    except OSError:
        words = ["whale", "sea"]
    if sum(count.map(words)) > 100:
        unused()
"""


def test_calls_have_their_own_states_times_and_logs(tabs, site, tmp_path):
    (path := tmp_path / "counting.py").write_text(SOURCE)
    with site.client() as client:
        client.apply(path)
        run = client.start("counting", wait=True)
    page = tabs.open(f"/runs/{run.id}")
    rows = page.get_by_role("region", name="Calls").get_by_role("button")
    expect(rows).to_contain_text(
        ["counting", "load.0'words.txt'failed, handled", "count.0'whale'", "count.1'sea'"]
    )
    expect(rows.first).to_have_attribute("aria-pressed", "true")
    expect(page.locator(".task-bars i")).to_have_count(4)
    failed = rows.nth(1).locator(".fill-bad").bounding_box()
    later = rows.nth(2).locator(".fill-ok").bounding_box()
    assert failed["x"] + failed["width"] <= later["x"] + 3  # No bar is thinner than 3 px.
    expect(page.get_by_text("unused")).to_have_count(0)

    page.keyboard.press("j")
    call = page.get_by_role("region", name="Call load.0")
    for text in ("failed, handled", "load('words.txt')counting.py:19", "words.txt is gone"):
        expect(call).to_contain_text(text)
    expect(page.locator(".inspector")).not_to_contain_text("succeeded")
    rows.last.click()
    expect(page.get_by_text("counting sea")).to_be_visible()
    page.get_by_role("button", name="All 2 calls").click()
    expect(page.get_by_role("link", name="Show as table")).to_be_visible()
