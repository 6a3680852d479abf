"""How a browser gets a login, and what happens without one half of it."""

from __future__ import annotations

from playwright.sync_api import Page, expect

from tests.browser.conftest import Site, Tabs


def expect_login(page: Page) -> None:
    expect(page.get_by_role("navigation", name="Pages")).to_be_visible()


def expect_form(page: Page, reason: str = "") -> None:
    """Expects the form for a login, and beside it why the server has refused a code."""
    expect(page.get_by_role("heading", name="Log in to Grampus")).to_be_visible()
    if reason:
        expect(page.get_by_role("alert")).to_contain_text(reason)


def test_code_logs_in_once_and_leaves_the_address(site: Site, tabs: Tabs) -> None:
    link = f"/#code={site.code()}&to=%2Fruns"
    page = tabs.new(login=False)
    page.goto(link)
    expect(page.get_by_role("heading", name="Runs")).to_be_visible()
    assert page.url == f"{site.url}/#/runs"

    # The link in the terminal keeps working in this browser, and only there.
    again = page.context.new_page()
    again.goto(link)
    expect_login(again)
    other = tabs.new(login=False)
    other.goto(link)
    expect_form(other, "already been used")


def test_expired_code_says_what_to_do(site: Site, tabs: Tabs) -> None:
    page = tabs.new(login=False)
    page.goto(f"/#code={site.code(life_ms=0)}&to=%2Fruns")
    expect_form(page, "run `grampus console` again")


def test_link_logs_in_a_tab_that_shows_the_form(site: Site, tabs: Tabs) -> None:
    page = tabs.new(login=False)
    page.goto("/#/runs")
    expect_form(page)
    page.evaluate("link => { window.location.href = link }", f"#code={site.code()}&to=%2Fruns")
    expect(page.get_by_role("heading", name="Runs")).to_be_visible()
    assert page.url == f"{site.url}/#/runs"


def test_api_token_logs_in(site: Site, tabs: Tabs) -> None:
    page = tabs.new(login=False)
    page.goto("/#/runs")
    field = page.get_by_label("Or paste the API token")
    field.fill("wrong")
    page.get_by_role("button", name="Log in").click()
    expect_form(page, "not the API token")
    field.fill(f"{site.token}\n")
    page.get_by_role("button", name="Log in").click()
    expect(page.get_by_text("check_lisbon").first).to_be_visible()
    stored = page.evaluate("JSON.stringify([{...localStorage}, {...sessionStorage}])")
    assert "grampus-login" in stored
    assert site.token not in stored


def test_each_half_of_a_login_is_worth_nothing_alone(tabs: Tabs) -> None:
    only_cookie = tabs.open("/runs")
    expect_login(only_cookie)
    only_cookie.evaluate("localStorage.clear()")
    only_cookie.reload()
    expect_form(only_cookie)

    only_header = tabs.open("/runs")
    expect_login(only_header)
    only_header.context.clear_cookies()
    only_header.reload()
    expect_form(only_header)
    assert only_header.evaluate("localStorage.length") > 0


def test_list_of_keys_begins_at_its_top_and_enter_logs_nobody_out(tabs: Tabs) -> None:
    page = tabs.open("/runs", size=(1280, 800))
    expect_login(page)
    page.keyboard.press("?")
    keys = page.get_by_role("dialog", name="Keyboard shortcuts")
    expect(keys.get_by_role("heading", name="Keyboard shortcuts")).to_be_in_viewport(ratio=1)
    page.keyboard.press("Enter")
    page.keyboard.press("Space")
    expect(keys).to_be_visible()
    page.keyboard.press("End")
    expect(keys.get_by_role("button", name="Log out")).to_be_in_viewport(ratio=1)
    page.keyboard.press("Escape")
    expect(keys).to_be_hidden()
    expect_login(page)


def test_person_can_log_out(tabs: Tabs) -> None:
    page = tabs.open("/runs")
    expect_login(page)
    page.keyboard.press("?")
    page.get_by_role("button", name="Log out of this browser").click()
    expect_form(page)
    page.reload()
    expect_form(page)
