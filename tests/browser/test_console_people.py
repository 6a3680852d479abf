"""A team in the console: an invitation, a password, single sign-on, and what a viewer is shown."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import Site, Tabs
from tests.support.fakes.identity_provider import CLIENT, SECRET, providing
from tests.support.processes.node import Ground

PASSWORD = "correct horse battery"


@pytest.fixture
def site(tmp_path) -> Iterator[Site]:
    """A node of its own, because users cannot be removed."""
    ground = Ground(tmp_path)
    flow = ground.write("orders.yaml", "workflow: orders\ntasks: {load: {shell: 'true'}}\n")
    with ground.up() as node:
        assert ground.cli("workflow", "apply", str(flow)).returncode == 0
        grant = ("user", "grant", "group:/data/etl", "--role", "admin", "--yes")
        assert ground.cli(*grant).returncode == 0
        yield Site(node.url, ground.data / "token")


def test_an_admin_from_the_provider_invites_a_viewer(site: Site, tabs: Tabs) -> None:
    admin = tabs.new(login=False)
    with providing() as idp, site.client() as client:
        client.variables.put("region", "eu")
        client.quotas.set("orders", slots=2)
        client.connections.put_provider(idp.issuer, CLIENT, SECRET)
        admin.goto("/#/users")
        admin.get_by_role("button", name="Log in with single sign-on").click()
        admin.get_by_role("button", name="Add a user").click()
    admin.get_by_label("Name", exact=True).fill("bo")
    admin.get_by_role("button", name="Add user").click()
    link = admin.get_by_text("#invitation=").inner_text()

    page = tabs.new(login=False)
    page.goto(link)
    page.get_by_label("New password").fill(PASSWORD)
    page.get_by_label("Confirm password").fill(PASSWORD)
    page.get_by_role("button", name="Set the password").click()
    page.get_by_role("link", name="bo", exact=True).click()
    page.get_by_role("button", name="Log out").click()
    page.goto("/#/workflows/orders")
    page.get_by_label("User name").fill("bo")
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Log in", exact=True).click()
    expect(page.get_by_role("button", name="New run")).to_be_disabled()
    expect(page.get_by_role("button", name="Pause")).to_have_count(0)
    page.goto("/#/secrets")
    variables = page.get_by_role("region", name="Airflow variables")
    expect(variables).to_contain_text("region")
    expect(variables.get_by_role("button", disabled=False)).to_have_count(0)
    page.goto("/#/workers")
    quotas = page.get_by_role("region", name="Quotas")
    expect(quotas).to_contain_text("0 of 2 slots used")
    expect(quotas.get_by_role("button")).to_have_count(0)
    page.goto("/#/audit")
    expect(page.get_by_role("alert")).to_contain_text(re.compile("Not allowed: .*admin"))
    page.goto(f"/#/cli?challenge={'0' * 64}")
    page.get_by_role("button", name="Show the code").click()
    expect(page.get_by_text(re.compile(r"^grampus_\w+$"))).to_be_visible()

    admin.get_by_role("button", name="Done").click()
    admin.get_by_role("button", name="Grant /data/etl").click()
    admin.get_by_role("button", name="Grant role").click()
    expect(admin.get_by_role("dialog").get_by_role("alert")).to_contain_text("is already admin")
    admin.goto("/#/audit?user=bo")
    expect(admin.get_by_role("link", name="acceptInvitation")).to_be_visible()

    admin.goto("/#/workflows/orders")
    admin.get_by_role("button", name="New run").click()
    admin.get_by_role("button", name="Start run").click()
    expect(admin.locator(".run-facts")).to_contain_text(re.compile(r"by \w"))
