"""The pages of workflows and of the list of runs: start a run, find the log of a task, filter."""

from __future__ import annotations

import re
from datetime import date, timedelta
from pathlib import Path

from playwright.sync_api import expect

from tests.browser.conftest import Site, Tabs
from tests.support.waiting import until

#: A workflow of which the second version differs in one command.
PRICES = "workflow: prices\ntasks:\n  read: {{shell: 'echo {words}'}}\n"
BALANCE = """
workflow: balance
schedule: "0 2 * * *"
tasks: {before: {wait: {after: balance, tick: previous}}}
"""
STOCK = """
from grampus import shell, workflow

@workflow(schedule="0 2 * * *", tags=["<i>shop</i>"])
def stock():
    shell("echo '<b>shelves</b>'", name="count_shelves", after=[shell("true", name="open")])
"""

PASTE = """(field, text) => {
    const clipboardData = new DataTransfer()
    clipboardData.setData("text", text)
    field.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true }))
}"""


def test_form_has_errors_at_their_fields(tabs: Tabs) -> None:
    page = tabs.open("/workflows/training")
    page.get_by_role("button", name="New run").click()
    steps = page.get_by_label("steps")
    expect(steps).to_have_value("100000")
    steps.fill("many")
    page.get_by_role("button", name="Start run").click()
    expect(page.get_by_text("not of type int")).to_be_visible()
    expect(steps).to_be_focused()
    expect(page).to_have_url(re.compile("/workflows/training"))


def test_double_click_starts_one_run(site: Site, tabs: Tabs, tmp_path: Path) -> None:
    file = tmp_path / "refunds.csv"
    file.touch()
    page = tabs.open("/workflows/refunds")
    page.get_by_role("button", name="New run").click()
    page.get_by_label("file").fill(str(file))
    page.get_by_role("button", name="Start run").dblclick()
    expect(page).to_have_url(re.compile("/runs/[a-z2-7]{12}"))
    with site.client() as client:
        started = [run for run in client.runs("refunds") if run.params == {"file": str(file)}]
        assert [run.id for run in started] == re.findall("/runs/([a-z2-7]{12})", page.url)
        client.wait(started[0], timeout=60)


def test_floats_and_pasted_lines_arrive_unchanged(site: Site, tabs: Tabs, tmp_path: Path) -> None:
    file = tmp_path / "forest.yaml"
    file.write_text(
        "workflow: forest\nparams: {query: '', model: {type: json, default: {share: 1.0}}}\n"
        "tasks: {fit: {sleep: 1ms}}\n"
    )
    query = "select 1 -- one\nfrom t"
    with site.client() as client:
        client.apply(file)
        page = tabs.open("/workflows/forest?start=")
        model = page.get_by_role("dialog").get_by_label("model")
        expect(model).to_have_value('{"share":1.0}')
        model.fill('{"share": 2.0, "trees": 2}')
        page.get_by_role("dialog").get_by_label("query").evaluate(PASTE, query)
        page.get_by_role("button", name="Start run").click()
        page.wait_for_url("**/runs/*/fit")
        page.get_by_role("button", name="New run", exact=True).click()
        until(lambda: len(list(client.runs("forest"))) == 2)
        for run in client.runs("forest"):
            assert run.params["query"] == query
            assert repr(run.params["model"]) == "{'share': 2.0, 'trees': 2}"


def test_grid_leads_to_the_log_of_a_task(site: Site, tabs: Tabs) -> None:
    """Also by keys: the whole grid is one tab stop."""
    page = tabs.open("/workflows/orders")
    run = site.runs["orders"]
    grid = page.get_by_role("region", name="Tasks in recent runs")
    failed = grid.get_by_role("link", name=f"check_lisbon: failed, retried, run {run}")
    expect(failed).to_be_visible()
    expect(grid.locator("[tabindex='0']")).to_have_count(1)
    grid.locator("[tabindex='0']").focus()
    for _ in range(3):
        page.keyboard.press("ArrowDown")
    expect(failed).to_be_focused()
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile(f"/runs/{run}/check_lisbon"))
    expect(page.get_by_role("region", name="Log", exact=True)).to_contain_text("Traceback")


def test_changes_between_two_versions(site: Site, tabs: Tabs, tmp_path: Path) -> None:
    file = tmp_path / "prices.yaml"
    with site.client() as client:
        for words in ("old prices", "new prices"):
            file.write_text(PRICES.format(words=words))
            client.apply(file)
    page = tabs.open("/workflows/prices?show=versions")
    changes = page.get_by_role("region", name="Changes in version 2")
    expect(changes.get_by_role("deletion").first).to_have_text("echo old prices")
    expect(changes.get_by_role("insertion").first).to_have_text("echo new prices")


def test_filters_and_keys_of_the_list_of_runs(site: Site, tabs: Tabs) -> None:
    page = tabs.open("/runs?workflow=orders")
    rows = page.get_by_role("link").filter(has_text="orders")
    expect(rows).to_have_count(3)
    page.get_by_role("button", name="failed").click()
    expect(rows).to_have_count(1)
    expect(rows).to_contain_text("check_lisbon ValueError")
    page.get_by_label("Value of bad_shop").fill("oslo")
    page.keyboard.press("Enter")
    expect(page.get_by_text("No runs match these filters.")).to_be_visible()
    page.get_by_role("button", name="Remove the filter bad_shop = oslo").click()
    expect(rows).to_have_count(1)
    page.keyboard.press("j")
    expect(rows).to_have_attribute("aria-current", "true")
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile(f"/runs/{site.runs['orders']}"))


def test_from_the_search_to_a_task_its_code_and_a_backfill(
    site: Site, tabs: Tabs, tmp_path: Path
) -> None:
    """The workflow has not run yet, and its tag, command and code are markup."""
    file = tmp_path / "stock.py"
    file.write_text(STOCK)
    with site.client() as client:
        client.apply(file)
    page = tabs.open("/workflows?q=stock")
    expect(page.get_by_text("at 02:00 every day (UTC)")).to_be_visible()
    page.keyboard.press("/")
    page.keyboard.type("count_shelves")
    page.get_by_role("option", name="count_shelves task in stock").click()
    task = page.get_by_role("complementary", name="Task count_shelves")
    expect(task).to_contain_text("echo '<b>shelves</b>'")
    expect(page.get_by_role("link", name="<i>shop</i>")).to_be_visible()
    page.get_by_role("link", name="Code", exact=True).click()
    expect(page.get_by_role("region", name="Code of stock.py")).to_contain_text("<b>shelves</b>")
    page.get_by_role("link", name="Calendar").click()
    days = page.get_by_role("button", name=re.compile(": not run$"))
    days.nth(0).click()
    days.nth(1).click()
    page.get_by_role("button", name="Backfill…").click()
    expect(page.get_by_text("The backfill will start 2 runs.")).to_be_visible()
    page.get_by_role("button", name="Start backfill").click()
    succeeded = page.get_by_role("link").filter(has_text="succeeded").filter(has_text="stock")
    expect(succeeded).to_have_count(2)
    expect(succeeded.first).to_contain_text("-02 02:00")
    succeeded.first.click()
    page.get_by_role("link", name="Expand").click()
    expect(page).to_have_url(re.compile("/count_shelves/log"))
    expect(page.get_by_role("region", name="Log", exact=True)).to_contain_text("<b>shelves</b>")
    page.get_by_role("button", name="Search", exact=True).click()
    page.get_by_role("dialog").get_by_role("combobox").fill("<b>shelves</b>")
    page.get_by_role("option", name="search the logs").click()
    expect(page.get_by_role("region", name="Matching lines")).to_contain_text("<b>shelves</b>")
    with site.client() as client:
        client.delete_workflow("stock")


def test_outdated_dates_are_repaired_from_the_calendar(
    site: Site, tabs: Tabs, tmp_path: Path
) -> None:
    """Each day of the balance uses the day before, and the first of three has run again."""
    file = tmp_path / "balance.yaml"
    file.write_text(BALANCE)
    days = [str(date.today() - timedelta(back)) for back in (5, 4, 3)]
    with site.client() as client:
        client.apply(file)
        client.backfills.wait(client.backfills.start("balance", days[0], days[2]).id, timeout=60)
        client.wait(client.start("balance", tick=days[0]), timeout=60)
        page = tabs.open("/workflows/balance?show=calendar")
        expect(page.get_by_role("button", name=re.compile(": outdated"))).to_have_count(2)
        page.get_by_role("button", name=f"{date.today() - timedelta(2)}: not run").click()
        page.get_by_role("button", name="Done elsewhere…").click()
        page.get_by_role("button", name="Mark 1 date as done").click()
        expect(page.get_by_role("button", name=re.compile(": succeeded"))).to_have_count(2)
        page.get_by_role("button", name="Clear selection").click()
        now = tabs.open("/")
        now.get_by_role("button", name="Bring up to date…").click()
        expect(now.get_by_role("button", name="Run 2 dates")).to_be_enabled()
        page.get_by_role("button", name="Bring up to date…").click()
        expect(page.get_by_role("dialog")).to_contain_text(f"used balance of {days[0]} 02:00")
        page.get_by_role("button", name="Run 2 dates").click()
        succeeded = page.get_by_role("link").filter(has_text="succeeded").filter(has_text="balance")
        expect(succeeded).to_have_count(2)
        expect(page.get_by_role("region", name="Repair")).to_contain_text(f"balance {days[2]}")
        assert not client.backfills.preview("balance", only="outdated").dates
        client.delete_workflow("balance")
