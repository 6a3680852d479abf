"""What changes behind an open page: other tabs, a new version, very long answers."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from playwright.sync_api import Route, expect

from tests.browser.conftest import Site, Tabs, last_step, wait_for_step
from tests.browser.made_up_api import read

TABS = 8


def test_eight_tabs_show_the_newest_line_of_a_log(site: Site, tabs: Tabs) -> None:
    """Browsers open six connections to a server, for all tabs together."""
    first = tabs.open(f"/runs/{site.runs['training']}")
    pages = [first, *(first.context.new_page() for _ in range(TABS - 1))]
    for page in pages[1:]:
        page.goto(first.url)
    for page in pages:
        expect(page.get_by_role("region", name="Log", exact=True)).to_contain_text("step")
    now = last_step(first)
    for page in pages:
        wait_for_step(page, now + 3)


def test_page_offers_the_version_of_an_upgraded_server(tabs: Tabs) -> None:
    page = tabs.open("/runs")
    expect(page.get_by_text("check_lisbon")).to_be_visible()
    page.route("**/api/**", lambda route: route.abort())
    expect(page.get_by_text("Not connected")).to_be_visible()
    page.route("**/console.js", lambda route: route.fulfill(headers={"ETag": '"new"'}))
    page.unroute("**/api/**")
    button = page.get_by_role("button", name="Reload")
    expect(button).to_be_visible()
    page.unroute("**/console.js")
    button.click()
    expect(page.get_by_text("check_lisbon")).to_be_visible()
    expect(button).to_be_hidden()


@pytest.mark.limits
def test_log_of_10_mb_shows_its_end(site: Site, tabs: Tabs, tmp_path: Path) -> None:
    file = tmp_path / "long.yaml"
    command = "seq -f 'line %07.0f of a log that is very long indeed' 200000"
    file.write_text(f'workflow: long\ntasks: {{write: {{shell: "{command}"}}}}\n')
    with site.client() as client:
        run = client.start(file, wait=True)
    page = tabs.new()
    sizes = []
    page.on("response", lambda answer: sizes.append(int(answer.headers.get("content-length", 0))))
    page.goto(f"/#/runs/{run.id}")
    expect(page.get_by_text("line 0200000 of a log")).to_be_in_viewport()
    assert max(sizes) < 1_000_000


@pytest.mark.limits
def test_answer_of_10_mb_leaves_the_page_usable(site: Site, tabs: Tabs) -> None:
    """Params may have 64 KiB each, and a list has 200 runs."""
    runs = read(site, "runs?limit=1")
    run = runs["items"][0] | {"params": {"text": "x" * 60_000}}
    items = [run | {"id": f"run{number}", "workflow": f"w{number}"} for number in range(200)]
    body = json.dumps(runs | {"items": items, "next": None})
    assert len(body) > 10_000_000

    def answer(route: Route) -> None:
        route.fulfill(body=body, content_type="application/json")

    page = tabs.new()
    page.route(re.compile(r"/api/v1/runs\?"), answer)
    page.goto("/#/runs")
    expect(page.get_by_text("w0", exact=True)).to_be_visible()
    page.get_by_text("w0", exact=True).hover()
    page.mouse.wheel(0, 1_000_000)
    expect(page.get_by_text("w199", exact=True)).to_be_visible()
