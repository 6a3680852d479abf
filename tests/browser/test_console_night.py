"""What a person who is woken at night does: see what failed, run it again, watch the log."""

from __future__ import annotations

import json
from pathlib import Path
from urllib.parse import quote

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import DESKTOP, PHONE, Site, Tabs, last_step, wait_for_step
from tests.support.waiting import until


@pytest.mark.rotates("size")
@pytest.mark.parametrize("size", [DESKTOP, PHONE], ids=["desktop", "phone"])
def test_first_screen_has_failure_cause_and_button(
    site: Site, tabs: Tabs, tmp_path: Path, size: tuple[int, int]
) -> None:
    """On Now and on the page of the run, directly after the login and without scrolling."""
    with site.client() as client:
        # The newest failure is the first one, also after other tests.
        run = client.start("refunds", {"file": str(tmp_path / "none")}, wait=True)
        until(client.health)  # An example run has no worker, which is shown above the failure.
    for route in ("/", f"/runs/{run.id}"):
        page = tabs.new(size, login=False)
        page.goto(f"/#code={site.code()}&to={quote(route, safe='')}")
        failure = page.get_by_text("find failed").first
        cause = page.get_by_text("no refunds yet").first
        button = page.get_by_role("button", name="Retry find")
        for part in (failure, cause, button):
            expect(part).to_be_in_viewport(ratio=1)
        # Nothing covers the button.
        button.click(trial=True)


def test_run_again_mends_the_run(site: Site, tabs: Tabs, tmp_path: Path) -> None:
    file = tmp_path / "refunds.csv"
    with site.client() as client:
        run = client.start("refunds", {"file": str(file)}, wait=True)
    page = tabs.open("/")
    refunds = page.get_by_role("article").filter(has_text="refunds")
    expect(refunds).to_contain_text("no refunds yet")
    file.touch()
    refunds.get_by_role("button", name="Retry find").click()
    with site.client() as client:
        # The run stays FAILED until the click's request arrives.
        until(lambda: client.run(run.id).state == "SUCCEEDED")
    expect(refunds.get_by_role("button", name="Retry find")).to_be_hidden()
    expect(refunds).to_contain_text("succeeded")


def test_log_follows_until_the_person_scrolls(site: Site, tabs: Tabs) -> None:
    page = tabs.open(f"/runs/{site.runs['training']}")
    log = page.get_by_role("region", name="Log", exact=True)
    expect(log).to_contain_text("step")

    def is_at_end() -> bool:
        below = log.evaluate("log => log.scrollHeight - log.scrollTop - log.clientHeight")
        return bool(below < 5)

    wait_for_step(page, last_step(page) + 10)
    assert is_at_end()
    log.hover()
    page.mouse.wheel(0, -100)
    follow = page.get_by_role("button", name="Follow")
    expect(follow).to_have_attribute("aria-pressed", "false")
    page.wait_for_timeout(500)
    top = log.evaluate("log => log.scrollTop")
    page.wait_for_timeout(2_500)
    assert log.evaluate("log => log.scrollTop") == top
    assert not is_at_end()
    follow.click()
    wait_for_step(page, last_step(page) + 10)
    assert is_at_end()


def test_a_trial_is_labeled_and_a_retry_keeps_its_run(
    site: Site, tabs: Tabs, tmp_path: Path
) -> None:
    commands = {"load": "true", "check": f"test -e {tmp_path}/ok"}
    tasks = {name: {"shell": command} for name, command in commands.items()}
    file = tmp_path / "air.yaml"
    file.write_text(json.dumps({"workflow": "air", "tasks": tasks}))
    with site.client() as client:
        client.apply(file)
        real = client.start("air", wait=True)
        (tmp_path / "ok").touch()
        client.retry(real.id)
        until(lambda: client.run(real.id).state == "SUCCEEDED")
        trial = client.start(file, trial=True, wait=True)
    page = tabs.open("/workflows/air")
    rows = page.get_by_role("region", name="Last runs").get_by_role("link")
    expect(rows).to_have_count(2)
    expect(rows.first).to_contain_text("trial")
    expect(rows.last).not_to_contain_text("trial")
    expect(page.locator(".grid-trials b")).to_have_text(["", "T"])
    rows.first.click()
    expect(page.get_by_role("heading", level=1)).to_have_text(f"air {trial.id} trial")
    page.goto(f"/#/runs/{real.id}")
    expect(page.get_by_role("heading", level=1)).to_have_text(f"air {real.id}")
    expect(page.get_by_text("finished earlier, not repeated")).to_be_visible()
