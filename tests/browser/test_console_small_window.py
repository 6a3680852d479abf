"""No text is cut off or misplaced in a window of 1280 by 800 px."""

from __future__ import annotations

import re

from playwright.sync_api import expect

from tests.browser.conftest import Site, Tabs
from tests.browser.made_up_api import answer_with, read

SMALL = (1280, 800)
#: Whether a text, and the element around it, have all the width that they need.
FITS = "text => [text, text.parentElement].every(each => each.scrollWidth <= each.clientWidth)"


def test_log_shows_how_many_lines_it_has(site: Site, tabs: Tabs) -> None:
    page = tabs.open(f"/runs/{site.runs['training']}", SMALL)
    lines = page.locator(".log-bar").get_by_role("status")
    expect(lines).to_have_text(re.compile(r"^\d+ lines$"))
    assert lines.evaluate(FITS)


def test_time_of_the_oldest_run_is_below_it(site: Site, tabs: Tabs) -> None:
    overview = read(site, "overview")
    page = tabs.new(SMALL)
    answer_with(page, "overview", overview | {"runs": overview["runs"][:3]})
    page.goto("/#/")
    chart = page.get_by_role("img", name="Recent runs: 3 runs").bounding_box()
    time = page.locator(".now-history").get_by_text(" ago").last.bounding_box()
    assert time
    assert chart
    assert time["x"] > chart["x"] + chart["width"] - 150


def test_a_phone_shows_every_section_and_the_date_of_a_run(tabs: Tabs) -> None:
    page = tabs.open("/runs", (375, 700))
    expect(page.locator(".run-list-date").first).to_be_visible()
    links = page.get_by_role("navigation", name="Pages").get_by_role("link")
    expect(links.nth(8)).to_be_attached()
    for link in links.all():
        expect(link).to_be_in_viewport(ratio=0.99)
