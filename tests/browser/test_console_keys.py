"""The page for the keys of programs."""

from __future__ import annotations

from playwright.sync_api import expect

from tests.browser.conftest import Site, Tabs


def test_key_with_signs_of_an_address_opens(site: Site, tabs: Tabs) -> None:
    key = "50%2F50 a+b?c&d=e#f"
    with site.client() as client:
        client.kv.put(key, b"the value")
    page = tabs.open("/keys")
    page.get_by_text(key).click()
    expect(page.get_by_role("heading", name=key)).to_be_visible()
    expect(page.get_by_text("text, 9 bytes")).to_be_visible()
    page.reload()
    expect(page.get_by_text("text, 9 bytes")).to_be_visible()
