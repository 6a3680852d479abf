"""What the web console may cost: bytes, requests, elements, memory, and a layout that jumps.

Times are measured in `benchmarks/console.py`.
"""

from __future__ import annotations

import gzip
import json

import pytest
from playwright.sync_api import Page, Request, Route, expect

from tests.browser.conftest import DESKTOP, PHONE, Site, Tabs
from tests.browser.made_up_api import add_large_run, busy_overviews, read
from tests.support.requirements import CONSOLE
from tests.support.waiting import until

MAX_GZIP_BYTES = 220_000
MAX_LAYOUT_SHIFT = 0.05
MAX_HEAP_GROWTH_BYTES = 5_000_000
OBSERVE_SHIFTS = """
    window.shift = 0
    new PerformanceObserver((list) => {
      for (const entry of list.getEntries()) if (!entry.hadRecentInput) window.shift += entry.value
    }).observe({ type: "layout-shift", buffered: true })
"""


def wait_for_the_missing_worker(site: Site) -> None:
    """One example run has no worker. That news would move the page in the middle of a test."""
    until(lambda: "no_worker" in str(read(site, "overview")["conditions"]))


def test_size_of_script_and_styles() -> None:
    static = CONSOLE.parent / "src/grampus/console/static"
    files = [static / "console.js", static / "console.css"]
    assert sum(len(gzip.compress(file.read_bytes())) for file in files) < MAX_GZIP_BYTES


@pytest.mark.rotates("size")
@pytest.mark.parametrize("size", [DESKTOP, PHONE], ids=["desktop", "phone"])
# Each page asks who is logged in. A failed run also reads the run, its tasks, a log, its version
# of the workflow, and the newest one.
@pytest.mark.parametrize(("workflow", "most"), [("", 4), ("orders", 6)], ids=["now", "run"])
def test_requests_and_layout_of_a_new_page(
    site: Site, tabs: Tabs, size: tuple[int, int], workflow: str, most: int
) -> None:
    wait_for_the_missing_worker(site)
    asked: set[str] = set()

    def on_request(request: Request) -> None:
        # Each run that waits adds a request for the reasons, after the page is there.
        if "/api/" in request.url and not request.url.endswith("/explain"):
            asked.add(request.url)

    page = tabs.new(size)
    page.add_init_script(OBSERVE_SHIFTS)
    page.on("request", on_request)
    page.goto(f"/#/runs/{site.runs[workflow]}" if workflow else "/")
    expect(page.get_by_role("button", name="Retry check_lisbon")).to_be_visible()
    if workflow:
        expect(page.get_by_role("region", name="Log", exact=True)).to_contain_text("Traceback")
    else:
        problem = page.get_by_role("article").filter(has_text="Group gpu needs a worker")
        expect(problem).to_contain_text("--group gpu")
    page.wait_for_timeout(1_500)
    assert len(asked) <= most, asked
    assert page.evaluate("window.shift") < MAX_LAYOUT_SHIFT


def test_run_of_10000_tasks(site: Site, tabs: Tabs) -> None:
    page = tabs.new()
    page.goto(f"/#/runs/{add_large_run(site, page, 10_000)}")
    expect(page.get_by_role("button", name="Retry shard_5000")).to_be_in_viewport()
    first = page.get_by_role("button", name="succeeded plan").last
    expect(first).to_be_in_viewport()
    first.hover()
    page.mouse.wheel(0, 1_000_000)
    expect(page.get_by_role("button", name="succeeded shard_9998")).to_be_in_viewport()
    assert page.locator("*").count() < 2_000


def heap(page: Page) -> int:
    """Returns the number of bytes that the page uses after a garbage collection."""
    devtools = page.context.new_cdp_session(page)
    devtools.send("HeapProfiler.collectGarbage")
    used = int(devtools.send("Runtime.getHeapUsage")["usedSize"])
    devtools.detach()
    return used


@pytest.mark.limits
def test_page_that_is_open_while_10000_runs_start(site: Site, tabs: Tabs) -> None:
    overviews = busy_overviews(site)
    answers = 0

    def answer(route: Route) -> None:
        nonlocal answers
        answers += 1
        route.fulfill(body=json.dumps(next(overviews)), content_type="application/json")

    def wait_for_answers(number: int) -> None:
        while answers < number:
            page.wait_for_timeout(50)

    page = tabs.new()
    # Twenty times as fast: it asks every 50 ms.
    page.add_init_script(
        "const timer = setInterval; window.setInterval = (call, ms) => timer(call, ms / 20)"
    )
    page.add_init_script(OBSERVE_SHIFTS)
    page.route("**/api/v1/overview", answer)
    page.goto("/")
    wait_for_answers(15)
    before = heap(page)
    wait_for_answers(15 + 10_000 // 230)
    assert heap(page) - before < MAX_HEAP_GROWTH_BYTES
    assert page.evaluate("window.shift") < MAX_LAYOUT_SHIFT
