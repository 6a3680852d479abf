"""Runs within runs, and tasks for each element of a list, in the web console."""

from __future__ import annotations

from itertools import pairwise
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import Site, Tabs
from tests.support.waiting import until

EXAMPLE_RUNS = False
CLEAN = """
workflow: clean
params: {table: orders}
tasks:
  check: {shell: "test {{ params.table }} != broken"}
"""
NIGHTLY = """
workflow: nightly
tasks:
  customers: {workflow: {name: clean, params: {table: customers}}}
  tables: {workflow: {name: clean, params: {table: "{{ item }}"}}, map: [items, broken]}
"""
FILES = """
workflow: rows
tasks:
  load:
    shell: "echo file {{ item }}; test {{ item }} != 17 || { echo no header >&2; exit 3; }"
    map: "{{ range(20) | list }}"
    max_failed: 2
  check: {shell: exit 4, after: load}
"""


@pytest.fixture(scope="module")
def runs(site: Site, tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """IDs of a run of each workflow, which has ended."""
    folder = tmp_path_factory.mktemp("flows")
    with site.client() as client:
        for name, text in {"clean": CLEAN, "nightly": NIGHTLY, "rows": FILES}.items():
            file: Path = folder / f"{name}.yaml"
            file.write_text(text)
            client.apply(file)
        return {name: client.start(name, wait=True).id for name in ("nightly", "rows")}


def test_leads_from_a_task_to_its_run_and_back(tabs: Tabs, runs: dict[str, str]) -> None:
    page = tabs.open(f"/runs/{runs['nightly']}/customers")
    page.get_by_role("region", name="Sub-run").get_by_role("link", name="clean").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("clean")
    page.get_by_role("link", name="for customers of nightly").click()
    expect(page.get_by_role("heading", name="customers")).to_be_visible()
    expect(page.get_by_role("heading", level=1)).to_contain_text("nightly")


def test_leads_from_an_element_to_its_run_and_back(tabs: Tabs, runs: dict[str, str]) -> None:
    page = tabs.open(f"/runs/{runs['nightly']}")
    element = page.get_by_role("region", name="Element tables.1")
    element.get_by_role("link", name="clean").click()
    page.get_by_role("link", name="for tables.1 of nightly").click()
    expect(element).to_contain_text("check failed")
    page.get_by_role("link", name="Show as runs").click()
    started = page.locator("a.run-list-row")
    expect(started).to_have_count(3)
    page.get_by_role("button", name=f"Remove the filter run {runs['nightly']}").click()
    expect(page.locator(f'a[href="#/runs/{runs["nightly"]}"]')).to_be_visible()


def test_shows_the_log_of_the_element_that_failed(tabs: Tabs, runs: dict[str, str]) -> None:
    page = tabs.open(f"/runs/{runs['rows']}/load")
    elements = page.get_by_role("region", name="Elements of load")
    expect(elements).to_contain_text("19 of 20 done, 1 failed")
    expect(page.get_by_role("region", name="Log", exact=True)).to_contain_text("no header")
    elements.get_by_role("tab", name="All").click()
    elements.get_by_role("button", name="load.3").click()
    expect(page.get_by_role("region", name="Log", exact=True)).to_contain_text("file 3")
    expect(page).to_have_url(f"{page.url.partition('#')[0]}#/runs/{runs['rows']}/load.3")


def test_names_a_look_not_a_failure(site: Site, tabs: Tabs, tmp_path: Path) -> None:
    file = tmp_path / "arrivals.yaml"
    file.write_text(
        f"{{workflow: arrivals, tasks: {{orders: {{wait: {{file: {tmp_path}/none}}}}}}}}"
    )
    with site.client() as client:
        client.apply(file)
        run = client.start("arrivals").id
        page = tabs.open(f"/runs/{run}")
        task = page.get_by_role("region", name="Task orders")
        expect(task).to_contain_text("not yet: no ")
        expect(task.get_by_text("No output.")).to_be_visible()
        expect(task.locator(".log-error")).to_have_count(0)
        client.cancel(run)


def test_says_that_a_task_has_failed_which_may(site: Site, tabs: Tabs, tmp_path: Path) -> None:
    file = tmp_path / "extras.yaml"
    file.write_text(
        "{workflow: extras, tasks: {a: {shell: exit 1, optional: true}, b: {shell: ls}}}"
    )
    with site.client() as client:
        client.apply(file)
        run = client.start("extras", wait=True).id
    summary = tabs.open(f"/runs/{run}").get_by_role("region", name="Summary")
    expect(summary).to_contain_text("The run succeeded")
    expect(summary).to_contain_text("1 optional task failed")


def test_goes_on_with_a_corrected_workflow(site: Site, tabs: Tabs, tmp_path: Path) -> None:
    file = tmp_path / "mended.yaml"
    text = (
        'workflow: mended\ntasks:\n  read: {shell: "true"}\n  load: {shell: exit 4, after: read}\n'
    )
    with site.client() as client:
        file.write_text(text)
        client.apply(file)
        run = client.start("mended", wait=True).id
        file.write_text(text.replace("exit 4", "echo loaded"))
        client.apply(file)
    page = tabs.open(f"/runs/{run}/load")
    page.get_by_role("button", name="Retry with version 2").click()
    page.get_by_role("button", name="Retry", exact=True).click()
    expect(page.get_by_role("region", name="Log", exact=True)).to_contain_text("loaded")
    assert run not in page.url


def test_says_why_it_cannot_retry_a_date_that_has_succeeded_since(site, tabs, tmp_path) -> None:
    file = tmp_path / "overtaken.yaml"
    file.write_text(
        "{workflow: overtaken, params: {code: 0}, tasks: {load: {shell: 'exit {{ params.code }}'}}}"
    )
    with site.client() as client:
        client.apply(file)
        old, new = (
            client.start("overtaken", {"code": code}, tick="2026-01-01", wait=True).id
            for code in (1, 0)
        )
        page = tabs.open(f"/runs/{old}")
        page.get_by_role("button", name="Retry load").click()
        expect(page.get_by_text(f"later run {new} has succeeded for the same date")).to_be_visible()
        assert client.run(old).state == "FAILED"


def test_repairs_the_tasks_and_dates_selected_in_the_grid(site, tabs, tmp_path) -> None:
    file = tmp_path / "monthly.yaml"
    text = """
workflow: monthly
on_failure: continue
schedule: {cron: "0 6 1 * *", tz: Asia/Tokyo, paused: true}
tasks:
  read: {shell: "true"}
  mail: {shell: echo sent, after: read}
  load: {shell: exit 4, after: read}
"""
    with site.client() as client:
        file.write_text(text)
        client.apply(file)
        runs = [client.start("monthly", tick=f"2025-0{n}-01T06:00", wait=True).id for n in (1, 3)]
        file.write_text(
            text.replace("exit 4", "echo ok").replace("mail: {shell: echo", "tell: {shell: printf")
        )
        client.apply(file)
        page = tabs.open("/")
        plan = page.get_by_role("dialog")
        item = page.get_by_role("article").filter(has_text="monthly")
        item.get_by_role("button", name="Retry with version 2").click()
        expect(plan).to_contain_text("Reused read")
        expect(plan.get_by_role("button", name="Retry")).to_be_disabled()

        page.goto("/#/workflows/monthly")
        page.get_by_role("button", name="Select tasks to retry").click()
        for run in runs:
            page.get_by_role("link", name=f"load: failed, run {run}").click()
        page.get_by_role("button", name="Retry…").click()
        plan.get_by_role("button", name="Also run tell").click()
        expect(plan).to_contain_text("Skip: 1 date")
        expect(plan).to_contain_text("Retry: 2 dates")
        plan.get_by_role("button", name="Retry").click()
        until(lambda: len(list(client.runs(workflow="monthly", state="SUCCEEDED"))) == 2)

        page.goto("/#/workflows/monthly")
        expect(page.get_by_role("link", name="load: succeeded")).to_have_count(2)
        expect(page.get_by_role("link", name="load: failed")).to_have_count(0)
        page.goto(f"/#/runs/{runs[0]}")
        expect(page.get_by_role("link", name="View the retry")).to_be_visible()
        page.get_by_role("button", name="Retry from here").click()
        plan.get_by_role("button", name="View the retry").click()
        expect(page.locator(".run-head .state")).to_have_text("succeeded")


def test_now_shows_a_date_once_and_retries_its_backfill(site, tabs, tmp_path) -> None:
    file, arrived = tmp_path / "gappy.yaml", tmp_path / "arrived"
    file.write_text(
        'workflow: gappy\nschedule: {cron: "0 6 * * *", paused: true}\n'
        f"tasks: {{load: {{shell: 'test {{{{ tick.date }}}} = 2025-01-02 -o -e {arrived}'}}}}"
    )
    with site.client() as client:
        client.apply(file)
        for _ in range(2):
            backfill = client.backfills.start("gappy", "2025-01-01", "2025-01-02").id
            client.backfills.wait(backfill)
    page = tabs.open("/")
    item = page.get_by_role("article").filter(has_text="gappy")
    expect(item.get_by_text("failed in")).to_have_text([f"1 date failed in backfill {backfill}"])
    expect(page.get_by_role("link", name="gappy")).to_have_count(1)
    arrived.touch()
    item.get_by_role("button", name="Retry").click()
    page.get_by_role("dialog").get_by_role("button", name="Retry").click()
    with site.client() as client:
        until(lambda: client.backfills.show(backfill).state == "SUCCEEDED")
    expect(item).to_be_hidden()


def test_retries_the_events_that_a_pause_has_kept(site, tabs, tmp_path) -> None:
    file = tmp_path / "ordered.yaml"
    file.write_text("{workflow: ordered, schedule: {event: orders}, tasks: {a: {shell: date}}}")
    with site.client() as client:
        client.apply(file)
        client.pause_schedule("ordered")
        client.send_event("orders", {})
        page = tabs.open("/workflows/ordered?show=schedule")
        expect(page.get_by_text("1 event kept to retry after you resume")).to_be_visible()
        page.get_by_role("button", name="Resume schedule").click()
        page.get_by_role("button", name="Retry the kept events").click()
        page.get_by_role("dialog").get_by_role("button", name="Retry").click()
        until(lambda: list(client.runs(workflow="ordered", state="SUCCEEDED")))
        client.send_event("orders", {})
        until(lambda: len(list(client.runs(workflow="ordered"))) == 2)
        newest, _ = client.runs(workflow="ordered")
        page.goto(f"/#/runs/{newest.id}")
        expect(page.get_by_role("link", name="by event")).to_contain_text("of orders")


def test_the_log_has_prints_and_log_messages_in_order(site, tabs, tmp_path) -> None:
    file = tmp_path / "chatty.py"
    file.write_text(
        "import logging\nfrom grampus import task, workflow\n"
        "@task\ndef talk():\n"
        "    for n in (1, 3):\n        print('step', n); logging.warning('step %d', n + 1)\n"
        "@workflow\ndef chatty():\n    talk()\n"
    )
    with site.client() as client:
        client.apply(file)
        run = client.start("chatty", wait=True).id
    log = tabs.open(f"/runs/{run}").get_by_role("region", name="Log", exact=True)
    expect(log.locator("code")).to_contain_text([f"step {n}" for n in (1, 2, 3, 4)])


def test_the_graph_shows_the_failed_elements_of_a_map(tabs, runs) -> None:
    page = tabs.open(f"/runs/{runs['nightly']}")
    expect(page.locator(".graph-node", has_text="tables")).to_contain_text("1 of 2 failed")


def test_a_long_graph_fits_and_zooms(site, tabs, tmp_path) -> None:
    file = tmp_path / "long.yaml"
    steps = "".join(f"  {b}: {{shell: 'true', after: {a}}}\n" for a, b in pairwise("abcdefghijkl"))
    file.write_text(f"workflow: long\ntasks:\n  a: {{shell: 'true'}}\n{steps}")
    with site.client() as client:
        client.apply(file)
    page = tabs.open("/workflows/long")
    nodes = page.locator(".graph-node")
    page.get_by_role("button", name="Fit").click()
    for node in (nodes.first, nodes.last):
        expect(node).to_be_in_viewport(ratio=0.99)
    page.get_by_role("button", name="Zoom in").click()
    expect(nodes.last).not_to_be_in_viewport()
