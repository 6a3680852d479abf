"""The page of one run: a deleted run, lost answers, a run that waits, long logs, and keys."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from playwright.sync_api import APIResponse, Request, Route, expect

from tests.browser.conftest import Site, Tabs

#: Numbers of the lines that a long log has. They are more than the page reads at first.
LINES = 100_000
COUNTING = f"{{workflow: counting, tasks: {{count: {{shell: 'seq {LINES}'}}}}}}"
#: Ends when a file exists.
ARRIVAL = """
workflow: arrival
params: {file: none}
tasks:
  wait: {shell: "until test -e '{{ params.file }}'; do sleep 0.1; done"}
  load: {shell: echo loaded, after: wait}
"""
#: Reads that pages repeat less often than this, in ms, are not repeated.
NO_CALM_READS = """
    const start = window.setInterval
    window.setInterval = (act, ms, ...rest) => start(act, ms < 4000 ? ms : 2 ** 30, ...rest)
"""


@pytest.fixture
def failed(site: Site, tmp_path: Path) -> str:
    """ID of a run of `refunds` that has failed."""
    with site.client() as client:
        return client.start("refunds", {"file": str(tmp_path / "none")}, wait=True).id


def test_deleted_run_stays_in_the_page(site: Site, tabs: Tabs, failed: str) -> None:
    page = tabs.open(f"/runs/{failed}")
    log = page.get_by_role("region", name="Log", exact=True)
    expect(log).to_contain_text("no refunds yet")
    with site.client() as client:
        client.delete(failed)
    expect(page.get_by_role("alert")).to_contain_text("This run has been deleted")
    expect(log).to_contain_text("no refunds yet")
    expect(page.get_by_role("button", name="Retry find")).to_be_hidden()


def test_logs_are_searched_from_the_page_of_a_workflow(
    site: Site, tabs: Tabs, tmp_path: Path
) -> None:
    file = tmp_path / "tags.yaml"
    file.write_text("{workflow: tags, tasks: {say: {shell: \"seq -f '<b>a&b %g' 150\"}}}")
    with site.client() as client:
        run = client.start(file, wait=True).id
    page = tabs.open("/workflows/tags")
    field = page.get_by_role("searchbox", name="Search logs")
    field.fill("<b>a&b")
    field.press("Enter")
    found = page.get_by_role("region", name="Matching lines")
    expect(found.get_by_role("status")).to_contain_text("The rest hasn't been searched yet")
    expect(found.locator("code").last).to_have_text("<b>a&b 100")
    found.get_by_role("button", name="Keep searching").click()
    expect(found.locator("mark")).to_have_count(150)
    expect(found.get_by_role("status")).to_contain_text("of logs from 1 run.")
    found.get_by_role("link", name=f"tags · {run} · say · attempt 1").click()
    expect(page.locator(".log-hit code")).to_have_text("<b>a&b 1")
    page.go_back()
    field.fill("")
    expect(page.get_by_role("main")).to_contain_text(run[:4])
    expect(found).to_be_hidden()


@pytest.mark.rotates("size")
@pytest.mark.parametrize("size", [(1280, 800), (390, 800)])
def test_a_hit_opens_the_log_at_its_line(
    site: Site, tabs: Tabs, tmp_path: Path, size: tuple[int, int]
) -> None:
    orders = "seq -f 'shipped order ORD-%g to the customer'"
    script = (
        f"{orders} 100000 115000; {orders} 200000 200500;"
        r" printf 'again ORD-\033[36m115000\033[0m\n';"
        f" {orders} 115001 130000; echo ValueError: late >&2; exit 1"
    )
    file = tmp_path / "ship.yaml"
    name = f"ship{size[0]}"
    file.write_text(json.dumps({"workflow": name, "tasks": {"ship": {"shell": script}}}))
    with site.client() as client:
        client.start(file, wait=True)
    page = tabs.new(size)
    page.goto(f"/#/runs?workflow={name}&grep=ORD-115000")
    hit = page.locator(".log-hit")
    for text in ("shipped order ORD-115000 to the customer", "again ORD-115000"):
        page.get_by_role("link", name=text).click()
        expect(hit).to_have_text(text)
        expect(hit).to_be_in_viewport()
        assert "".join(hit.locator("mark").all_inner_texts()) == "ORD-115000"
        page.go_back()
    page.go_forward()
    newer = page.get_by_role("button", name="Show newer lines")
    newer.click()
    expect(newer).to_be_hidden()
    page.get_by_label("Search the log").fill("ORD-130000")
    expect(hit).to_contain_text("ORD-130000")


def test_page_looks_before_it_offers_a_change_again(tabs: Tabs, failed: str) -> None:
    detail = "the change may have happened"
    problem = {"type": "urn:grampus:problem:unknown-outcome", "status": 504, "detail": detail}
    asked: list[str] = []

    def lose_answer(route: Route) -> None:
        asked.clear()
        route.fulfill(status=504, body=json.dumps(problem), content_type="application/problem+json")

    def on_request(request: Request) -> None:
        asked.append(request.url.partition("/api/v1")[2])

    page = tabs.open(f"/runs/{failed}")
    page.route("**/retry", lose_answer)
    page.on("request", on_request)
    again = page.get_by_role("button", name="Retry find")
    again.click()
    expect(page.get_by_role("alert")).to_contain_text(detail)
    expect(again).to_be_enabled()
    assert f"/runs/{failed}" in asked


def test_run_in_which_nothing_moves_says_why(site: Site, tabs: Tabs) -> None:
    page = tabs.open(f"/runs/{site.runs['labels']}")
    summary = page.get_by_role("region", name="Summary")
    expect(summary).to_contain_text("label is waiting")
    expect(summary).to_contain_text("no worker in group gpu")
    expect(page.get_by_role("region", name="Task label")).to_contain_text("no worker in group gpu")


def test_map_says_why_its_elements_wait(site, tabs, tmp_path):
    workflow = tmp_path / "pooled.yaml"
    workflow.write_text("{workflow: pooled, tasks: {load: {shell: date, pool: shut, map: [a]}}}")
    with site.client() as client:
        client.pools.set("shut", 0)
        client.apply(workflow)
        run = client.start("pooled").id
        task = tabs.open(f"/runs/{run}/load").get_by_role("region", name="Task load")
        expect(task).to_contain_text("pool shut has no places")
        client.cancel(run)


def test_run_starts_again_for_the_same_tick(site, tabs, tmp_path):
    workflow = tmp_path / "dated.yaml"
    workflow.write_text("{workflow: dated, tasks: {load: {shell: 'echo {{ tick.date }}'}}}")
    with site.client() as client:
        client.apply(workflow)
        first = client.start("dated", tick="2020-02-03", wait=True).id
    page = tabs.open(f"/runs/{first}")
    page.get_by_role("button", name="New run").click()
    expect(page.get_by_role("heading", level=1)).not_to_contain_text(first)
    expect(page.locator(".run-head").get_by_text("run date 2020-02-03 00:00")).to_be_visible()


def test_tasks_and_story_end_with_their_run(site: Site, tabs: Tabs, tmp_path: Path) -> None:
    workflow, arrived = tmp_path / "arrival.yaml", tmp_path / "arrived"
    workflow.write_text(ARRIVAL)
    with site.client() as client:
        client.apply(workflow)
        run = client.start("arrival", {"file": str(arrived)}).id
    first: dict[str, APIResponse] = {}
    has_ended = False

    def answer_run(route: Route) -> None:
        nonlocal has_ended
        answer = route.fetch()
        has_ended = has_ended or (answer.status == 200 and answer.json()["state"] == "SUCCEEDED")
        route.fulfill(response=answer)

    def answer_parts(route: Route) -> None:
        """What the page knows of the parts is as old as possible when the run ends."""
        url = route.request.url
        if has_ended:
            route.continue_()
        else:
            first[url] = first.get(url) or route.fetch()
            route.fulfill(response=first[url])

    page = tabs.new()
    page.add_init_script(NO_CALM_READS)
    page.route(f"**/runs/{run}", answer_run)
    page.route(f"**/runs/{run}/**", answer_parts)
    page.goto(f"/#/runs/{run}")
    page.get_by_role("tab", name="History").click()
    expect(page.get_by_label("waiting").first).to_be_visible()
    arrived.touch()
    expect(page.locator(".run-head .state")).to_have_text("succeeded")
    expect(page.get_by_label("waiting")).to_have_count(0)
    expect(page.locator(".story")).to_contain_text("SUCCEEDED after")


def test_long_log_begins_with_its_end(site: Site, tabs: Tabs, tmp_path: Path) -> None:
    file = tmp_path / "counting.yaml"
    file.write_text(COUNTING)
    with site.client() as client:
        client.apply(file)
        run = client.start("counting", wait=True).id
    page = tabs.open(f"/runs/{run}")
    log = page.get_by_role("region", name="Log", exact=True)
    expect(log.get_by_text(str(LINES), exact=True)).to_be_in_viewport()
    log.evaluate("log => log.scrollTop = 0")
    log.get_by_role("button", name="Show older lines").click()
    expect(log.get_by_role("button", name="Show older lines")).to_be_hidden()
    page.get_by_role("textbox", name="Search the log").fill("4242")
    expect(log.locator("mark").first).to_be_in_viewport()
    with page.expect_download() as download:
        page.get_by_role("button", name="Download").click()
    assert download.value.path().read_text().split() == [str(n + 1) for n in range(LINES)]


def test_log_shows_only_lines_with_a_text_and_their_times(site: Site, tabs: Tabs) -> None:
    page = tabs.open(f"/runs/{site.runs['orders']}/check_lisbon")
    errors = page.get_by_role("region", name="Log", exact=True)
    expect(errors).to_contain_text("Traceback")
    page.get_by_role("textbox", name="Search the log").fill("ValueError:")
    page.get_by_role("button", name="Filter").click()
    expect(errors).not_to_contain_text("Traceback")
    expect(errors).to_contain_text("ValueError:")
    page.get_by_role("button", name="Timestamps").click()
    expect(errors.locator("time").first).to_have_text(re.compile(r"^\d\d:\d\d:\d\d$"))
    page.get_by_role("textbox", name="Search the log").fill("")
    expect(errors).to_contain_text("Traceback")


def test_keys(site: Site, tabs: Tabs) -> None:
    page = tabs.open(f"/runs/{site.runs['orders']}")
    selected = page.get_by_role("region", name="Task ")
    expect(selected).to_contain_text("check_lisbon")
    page.keyboard.press("j")
    expect(selected).to_contain_text("extract_oslo")
    page.keyboard.press("k")
    expect(selected.get_by_role("heading")).to_have_text("check_lisbon")
    page.keyboard.press("r")
    question = page.get_by_role("dialog", name="Retry check_lisbon?")
    expect(question).to_be_visible()
    page.keyboard.press("Escape")
    expect(question).to_be_hidden()
    page.keyboard.press("[")
    expect(page.locator(".run-head .state")).to_have_text("succeeded")
    page.keyboard.press("]")
    expect(selected.get_by_role("heading")).to_have_text("check_lisbon")
