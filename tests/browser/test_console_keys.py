"""The page for the keys of programs."""

from __future__ import annotations

from playwright.sync_api import expect

from tests.browser.conftest import Site, Tabs

EXAMPLE_RUNS = False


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


def test_a_key_is_added_once_and_edited(site: Site, tabs: Tabs) -> None:
    page = tabs.open("/keys")
    dialog, sent = page.get_by_role("dialog"), []
    page.on("request", lambda request: request.method == "POST" and sent.append(request.url))
    with site.client() as client:
        client.kv.put("/ini", b"a=1\r\nb=2\r\n")
        page.get_by_role("button", name="Add a key").click()
        dialog.get_by_label("Key").fill("/ini")
        dialog.get_by_role("button", name="Save").click()
        expect(dialog.get_by_role("alert")).to_contain_text("exists already")
        dialog.get_by_label("Key").fill("/new")
        dialog.get_by_role("button", name="Save").evaluate("b => { b.click(); b.click() }")
        expect(page.get_by_role("heading", name="/new")).to_be_visible()
        assert len(sent) == 2

        page.goto("/#/keys?key=/ini")
        page.get_by_role("region", name="/ini").get_by_role("button", name="Edit").click()
        page.get_by_label("New value").fill("a=1\nb=3\n")
        page.get_by_role("button", name="Save value").click()
        expect(page.get_by_label("New value")).to_be_hidden()
        assert client.kv.get("/ini").value == b"a=1\r\nb=3\r\n"


def test_holders_are_listed(site: Site, tabs: Tabs) -> None:
    with site.client() as client, client.kv.session("host-<b>7", ttl=600) as session:
        session.lock("nightly")
        client.kv.put("/members/web/1", "10.0.0.7:80", session=session)
        client.kv.put("/members/db/1", '{"address":"10.0.0.8:80","zone":"b"}', session=session)
        page = tabs.open("/keys")
        expect(page.get_by_role("cell", name='10.0.0.8:80 zone: "b"', exact=True)).to_be_visible()
        shown = {"Locks": "nightly", "Registrations": "10.0.0.7:80", "Sessions": "/members/web/1"}
        for title, text in shown.items():
            row = page.get_by_role("region", name=title).get_by_role("row").filter(has_text=text)
            expect(row).to_contain_text("host-<b>7")
        page.get_by_role("link", name="web", exact=True).click()
        expect(page.get_by_role("heading", name="/members/web/1")).to_be_visible()
