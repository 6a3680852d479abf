"""Secrets and connections in the web console."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, Route, expect

from grampus.domain.secrets.backup_key import read_backup_key
from tests.browser.conftest import Site, Tabs

EXAMPLE_RUNS = False
VALUE, PASSWORD = "correct horse battery", "p@ss/word:17"


@pytest.fixture(autouse=True)
def no_items(site: Site) -> Iterator[None]:
    yield
    with site.client() as client:
        for secret in client.secrets.list():
            client.secrets.delete(secret.name, workflows=secret.workflows)
        for connection in client.connections.list():
            client.connections.delete(connection.name, workflows=connection.workflows)


def fields_of(page: Page) -> str:
    """Returns the page, and what is in its fields."""
    values = page.locator("input").evaluate_all("all => all.map(({ value }) => value).join()")
    return f"{page.content()} {values}"


def test_secret_is_sent_once_and_never_shown(site: Site, tabs: Tabs) -> None:
    page = tabs.open("/secrets")
    page.get_by_role("button", name="Add a secret").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name", exact=True).fill("crm_token")
    dialog.get_by_label("For workflows").fill("dev_*")
    dialog.get_by_label("Value").fill("   ")
    dialog.get_by_role("button", name="Save").click()
    expect(dialog.get_by_role("alert")).to_contain_text("is empty")
    value = dialog.get_by_label("Value")
    expect(value).to_have_attribute("type", "password")
    value.fill(VALUE)
    dialog.get_by_role("button", name="Save").click()
    secret = page.get_by_role("listitem").filter(has_text="crm_token")
    expect(secret).to_contain_text("dev_*")
    expect(dialog).to_be_hidden()
    assert VALUE not in fields_of(page)
    with site.client() as client:
        (first,) = client.secrets.list()
        secret.get_by_role("button", name="Replace").click()
        expect(value).to_have_value("")
        value.fill(VALUE + "2")
        dialog.get_by_role("button", name="Save").click()
        expect(dialog).to_be_hidden()
        (second,) = client.secrets.list()
    assert second.revision > first.revision
    secret.get_by_role("button", name="Delete").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(secret).to_have_count(0)


def test_text_with_several_lines_is_not_cut(tabs: Tabs) -> None:
    page = tabs.open("/secrets")
    page.get_by_role("button", name="Add a secret").click()
    value = page.get_by_label("Value")
    value.evaluate(
        """field => {
          const clipboardData = new DataTransfer()
          clipboardData.setData("text", "first line\\nsecond line")
          const options = { clipboardData, bubbles: true, cancelable: true }
          field.dispatchEvent(new ClipboardEvent("paste", options))
        }"""
    )
    expect(page.get_by_role("alert")).to_contain_text("grampus secret put")
    expect(value).to_have_value("")


def test_password_of_a_connection(site: Site, tabs: Tabs) -> None:
    page = tabs.open("/secrets")
    page.get_by_role("button", name="Add a connection").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name", exact=True).fill("warehouse")
    dialog.get_by_label("URL").fill("postgresql://etl@db.example.org/dw")
    dialog.get_by_label("Password of etl").fill(PASSWORD)
    dialog.get_by_role("button", name="Save").click()
    expect(page.get_by_text("postgresql://etl:***@db.example.org/dw")).to_be_visible()
    assert PASSWORD not in fields_of(page)
    with site.client() as client:
        assert [each.kind for each in client.connections.list()] == ["sql"]
    for port, shown in ((5433, "etl:***@"), (5434, "etl@")):
        page.get_by_role("button", name="Replace warehouse").click()
        dialog.get_by_label("URL").fill(f"postgresql://etl@db.example.org:{port}/dw")
        dialog.get_by_label("Remove the stored password").set_checked(shown == "etl@")
        dialog.get_by_role("button", name="Save").click()
        expect(page.get_by_text(f"postgresql://{shown}db.example.org:{port}/dw")).to_be_visible()

    # Someone else changes it while the dialog is open.
    page.get_by_role("button", name="Replace warehouse").click()
    with site.client() as client:
        client.connections.put("warehouse", "postgresql://etl@new.example.org/dw")
    expect(page.get_by_text("postgresql://etl@new.example.org/dw")).to_be_visible()
    dialog.get_by_role("button", name="Save").click()
    expect(dialog.get_by_role("alert")).to_contain_text("has changed since you opened it")


def test_backup_key_is_saved_and_opens_locked_secrets(site: Site, tabs: Tabs) -> None:
    with site.client() as client:
        client.secrets.put("crm_token", VALUE)
    page = tabs.open("/secrets")
    with page.expect_download() as download:
        page.get_by_role("button", name="Save the key as a file").click()
    file = download.value.path()
    assert read_backup_key(file.read_text())
    page.get_by_role("button", name="The file is in a safe place").click()
    expect(page.get_by_role("heading", name="The backup key hasn't been saved")).to_be_hidden()

    def lock(route: Route) -> None:
        """Answers as a cluster that was restored without its key."""
        found = route.fetch().json()
        found["items"] = [each | {"locked": True} for each in found["items"]]
        route.fulfill(body=json.dumps(found), content_type="application/json")

    page.route("**/api/v1/secrets", lock)
    expect(page.get_by_role("heading", name="One secret is locked")).to_be_visible()
    page.get_by_label("Unlock with the key file").set_input_files(
        {"name": "wrong.key", "mimeType": "text/plain", "buffer": b"something else"}
    )
    expect(page.get_by_role("alert")).to_contain_text("This isn't a backup key")
    page.unroute("**/api/v1/secrets")
    page.get_by_label("Unlock with the key file").set_input_files(file)
    expect(page.get_by_role("heading", name="One secret is locked")).to_be_hidden()


def search_for(page: Page, text: str, option: str) -> None:
    page.get_by_role("button", name="Search").click()
    page.get_by_role("dialog").get_by_role("combobox").fill(text)
    page.get_by_role("option", name=option).click()


def test_a_variable_is_added_found_marked_as_secret_and_deleted(site: Site, tabs: Tabs) -> None:
    page = tabs.open("/secrets")
    dialog = page.get_by_role("dialog")
    row = page.get_by_role("listitem").filter(has_text="etl/region")

    def add(value: str) -> None:
        page.get_by_role("button", name="Add a variable").click()
        dialog.get_by_role("textbox", name="Name", exact=True).fill("etl/region")
        # Some browsers send text to a server to check its spelling.
        expect(dialog.get_by_label("Value")).to_have_js_property("spellcheck", False)
        dialog.get_by_label("Value").fill(value)
        dialog.get_by_role("button", name="Save").click()

    add("eu\nwest")
    expect(row).to_be_visible()
    add("another")
    expect(dialog.get_by_role("alert")).to_contain_text("exists already")
    dialog.get_by_role("button", name="Cancel").click()
    with site.client() as client:
        assert client.variables.get("etl/region") == "eu\nwest"

    page.goto("/#/runs")
    search_for(page, "regi", "etl/region")
    expect(row).to_have_attribute("aria-current", "true")
    row.get_by_role("button", name="Show").click()
    expect(row).to_contain_text("eu west")
    row.get_by_role("button", name="Edit").click()
    expect(dialog.get_by_label("Value")).to_have_value("eu\nwest")
    dialog.get_by_label("Value").fill(VALUE)
    dialog.get_by_role("checkbox").check()
    dialog.get_by_role("button", name="Save").click()
    expect(row).to_contain_text("Contains a secret")
    expect(dialog).to_be_hidden()
    assert VALUE not in fields_of(page)
    row.get_by_role("button", name="Delete").click()
    dialog.get_by_role("button", name="Delete").click()
    expect(row).to_have_count(0)


def test_an_edit_keeps_scope_and_line_breaks_and_overwrites_nobody(site: Site, tabs: Tabs) -> None:
    with site.client() as client:
        client.variables.put("shops", "[\r\n1\r\n]", workflows="etl_*")
        page = tabs.open("/secrets")
        dialog, edit = page.get_by_role("dialog"), page.get_by_role("button", name="Edit shops")
        edit.click()
        dialog.get_by_label("Value").fill("[\n2,\n]")
        dialog.get_by_role("button", name="Save").click()
        expect(dialog.get_by_role("alert")).to_contain_text("no longer valid JSON")
        dialog.get_by_label("Value").fill("[\n2\n]")
        dialog.get_by_role("button", name="Save", exact=True).click()
        expect(dialog).to_be_hidden()
        assert client.variables.get("shops", workflows="etl_*") == "[\r\n2\r\n]"

        edit.click()
        dialog.get_by_label("Value").fill("[3]")
        client.variables.put("shops", "[4]", workflows="etl_*")
        dialog.get_by_role("button", name="Save").click()
        expect(dialog.get_by_role("alert")).to_contain_text("has changed since you opened it")
        assert client.variables.get("shops", workflows="etl_*") == "[4]"


def test_a_quota_is_added_changed_and_deleted(tabs: Tabs) -> None:
    page = tabs.open("/runs")
    search_for(page, "quot", "Quotas")
    dialog = page.get_by_role("dialog")
    page.get_by_role("button", name="Add a quota").click()
    dialog.get_by_label("Team").fill("ml_*")
    dialog.get_by_label("Slots").fill("4")
    dialog.get_by_role("button", name="Save").click()
    row = page.get_by_role("region", name="Quotas").get_by_role("listitem")
    expect(row).to_contain_text("0 of 4 slots used")
    row.get_by_role("button", name="Edit").click()
    dialog.get_by_label("Slots").fill("")
    dialog.get_by_role("button", name="Save").click()
    expect(dialog.get_by_role("alert")).to_contain_text("To remove a limit")
    dialog.get_by_label("Slots").fill("0")
    dialog.get_by_role("button", name="Save").click()
    expect(row).to_contain_text("0 of 0 slots used")
    row.get_by_role("button", name="Delete").click()
    dialog.get_by_role("button", name="Delete").click()
    expect(row).to_have_count(0)
