"""Users' text stays text, and the content security policy stops scripts that are not the page's."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import Site, Tabs
from tests.browser.example_runs import MARKUP

#: Ways to run a script that is not a file of this server.
SCRIPTS = {
    "element": "document.body.append(Object.assign(document.createElement('script'),"
    " {textContent: 'window.ran = true'}))",
    "attribute": "document.body.setAttribute('onclick', 'window.ran = true');"
    " document.body.click()",
    "markup": "document.body.innerHTML = '<img src=x onerror=\"window.ran = true\">'",
}


@pytest.mark.rotates("script")
@pytest.mark.parametrize("script", SCRIPTS.values(), ids=SCRIPTS)
def test_only_the_script_of_the_console_runs(tabs: Tabs, script: str) -> None:
    page = tabs.open("/runs")
    expect(page.get_by_role("heading", name="Runs")).to_be_visible()
    page.evaluate(
        "document.addEventListener('securitypolicyviolation', () => window.refused = true)"
    )
    page.evaluate(f"try {{ {script} }} catch {{}}")
    page.wait_for_function("window.refused")
    assert page.evaluate("window.ran") is None
    tabs.errors.clear()


def test_markup_of_users_is_text(site: Site, tabs: Tabs) -> None:
    page = tabs.open("/runs")
    expect(page.get_by_text(f"error {MARKUP}")).to_be_visible()
    page.goto(f"/#/runs/{site.runs['markup']}")
    expect(page.get_by_text(f"error {MARKUP}", exact=False).first).to_be_visible()
    log = page.get_by_role("region", name="Log", exact=True)
    expect(log).to_contain_text(f"log {MARKUP}")
    # Of the escape sequences only the colour has an effect; the others are not shown.
    expect(log).to_contain_text("red link after")
    expect(page.get_by_role("link", name="link")).to_have_count(0)
    page.goto(f"/#/runs/{site.runs['markup']}/result")
    expect(page.get_by_role("region", name="Task result")).to_contain_text(MARKUP)
    assert page.evaluate("window.ran") is None
    assert page.locator("img[src=x]").count() == 0
