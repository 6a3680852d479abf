"""Services and executed notebooks in the web console."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Route, expect

from grampus.server.preflight.rules import refuse
from tests.browser.conftest import Site, Tabs
from tests.browser.made_up_api import answer_with, read

SERVE = "python3 -m http.server $PORT --bind 127.0.0.1"
#: One red pixel.
PNG = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAIAAACQd1PeAAAADElEQVR4nGP4z8AAAAMBAQDJ/pLvAAAAAElFTkSuQmCC"
MARKUP = '<img src=x onerror="window.ran = true">'
SCRIPT = "<script>parent.ran = window.ran = true</script>"


class Services:
    """Applies services, which are deleted after the test: other tests look at the same node."""

    def __init__(self, site: Site, folder: Path) -> None:
        self._site, self._folder = site, folder
        self.names: list[str] = []

    def apply(self, name: str, command: str) -> None:
        file = self._folder / f"{name}.yaml"
        file.write_text(f"service: {name}\nshell: {json.dumps(command)}\nstrip_path: true\n")
        self.names.append(name)
        with self._site.client() as client:
            client.apply(file)


@pytest.fixture
def services(site: Site, tmp_path: Path) -> Iterator[Services]:
    made = Services(site, tmp_path)
    yield made
    with site.client() as client:
        for name in made.names:
            client.service(name).delete()


def test_a_service_is_found_opened_scaled_and_stopped(
    site: Site, tabs: Tabs, services: Services
) -> None:
    services.apply("files", SERVE)
    page = tabs.open("/runs")
    page.get_by_role("button", name="Search").click()
    page.get_by_role("dialog").get_by_role("combobox").fill("fil")
    page.get_by_role("option", name="files service").click()
    expect(page.get_by_text("1 of 1 ready")).to_be_visible()
    with page.context.expect_page() as opened:
        page.get_by_role("link", name="Open files").click()
    # The login of the console is enough.
    expect(opened.value.get_by_text("Directory listing")).to_be_visible()

    page.goto("/#/cluster")
    page.get_by_role("region", name="Workers").get_by_role("link", name="healthy").click()
    expect(page.get_by_role("link", name="files replica, ready")).to_be_visible()
    page.goto("/#/services/files")

    page.get_by_role("button", name="Scale files").click()
    page.get_by_role("spinbutton", name="Replicas").fill("2")
    page.get_by_role("button", name="Scale", exact=True).click()
    expect(page.get_by_text("2 of 2 ready")).to_be_visible()
    expect(page.get_by_role("region", name="History")).to_contain_text("2 replicas")

    page.get_by_role("button", name="Stop files").click()
    page.get_by_role("dialog").get_by_role("button", name="Stop").click()
    expect(page.get_by_role("button", name="Start files")).to_be_visible()
    expect(page.get_by_role("button", name="Open files")).to_be_disabled()


def test_requests_and_their_errors_are_counted(site: Site, tabs: Tabs, services: Services) -> None:
    services.apply("counted", SERVE)
    page = tabs.open("/services/counted", size=(1280, 800))
    requests = page.get_by_role("region", name="Requests by revision")
    expect(requests).to_contain_text("No requests")
    with site.client() as client:
        service = client.service("counted")
        service.wait(60)
        for method, status in (("GET", 200), ("POST", 501)):
            answer = httpx.request(method, service.url, headers=service.headers(), timeout=30)
            assert answer.status_code == status
    expect(requests).to_contain_text("2 requests")
    expect(requests).to_contain_text("1 error, 50 %")
    traffic = page.get_by_role("region", name="Traffic")
    expect(traffic.get_by_role("img")).to_have_count(3)
    expect(traffic).to_contain_text("The history starts over when the server restarts")
    expect(page.get_by_text("% CPU")).to_have_count(0)
    latency = requests.get_by_text("p50")
    assert latency.evaluate("text => text.getClientRects().length === 1 && text.clientHeight < 30")
    page.goto("/#/services")
    row = page.get_by_role("listitem").filter(has_text="counted")
    expect(row).to_contain_text("2 requests, 1 error, 50 %")
    expect(row).to_contain_text("p95")
    page.goto("/#/")
    expect(page.get_by_role("region", name="Services")).to_contain_text("counted")


def test_now_and_the_runs_show_a_job_with_its_command(site: Site, tabs: Tabs) -> None:
    command = "exec sh -c 'echo diverged >&2; exit 3' --lr 10"
    job = {
        "name": "job_try",
        "tasks": [{"name": "job", "action": {"type": "shell", "command": command}}],
    }
    headers = {"Authorization": f"Bearer {site.token}", "Grampus-Author": "ann"}
    url = f"{site.url}/api/v1/runs:trial"
    httpx.post(url, json={"definition": job}, headers=headers, timeout=30).raise_for_status()
    page = tabs.open("/")
    jobs = page.get_by_role("region", name="Recent jobs")
    expect(jobs).to_contain_text("--lr 10")
    expect(jobs).to_contain_text("exit code 3: diverged")
    page.goto("/#/runs")
    expect(page.get_by_role("link", name="job_try by ann")).to_contain_text("--lr 10")


def test_now_has_buttons_for_held_work_and_for_conditions(site: Site, tabs: Tabs) -> None:
    page = tabs.new()
    action = {"kind": "drain-worker", "subject": "gone", "task": ""}
    condition = {
        "kind": "worker_unreachable", "subject": "gone", "severity": "warning", "action": action,
        "cause": "it is silent", "remedy": "start it", "since": "2026-03-01T06:00:00Z",
    }  # fmt: skip
    held = {"workflows": [], "conditions": [condition], "held": 2}
    answer_with(page, "overview", read(site, "overview") | held)
    line = {"id": "k3v7", "kind": "run", "workflow": "load", "tick": None}
    answer_with(page, "cluster/held", {"items": [line]})
    page.goto("/")
    expect(page.get_by_role("heading", level=1)).to_contain_text("Work is held after a restore")
    page.get_by_role("button", name="Release run k3v7").click()
    # The real server has read the request, but holds nothing.
    expect(page.get_by_role("alert")).to_contain_text("k3v7 isn't held")
    silent = page.get_by_role("article").filter(has_text="it is silent")
    silent.get_by_role("button", name="Drain gone").click()
    expect(silent.get_by_role("alert")).to_contain_text("no worker gone")


def test_now_says_why_a_service_does_not_answer(site: Site, tabs: Tabs, services: Services) -> None:
    services.apply("model", f"echo '{MARKUP} is not a model' >&2; exit 3")
    page = tabs.open("/")
    trouble = page.get_by_role("article").filter(has_text="model")
    expect(trouble).to_contain_text("service, not responding: 0 of 1 ready")
    expect(trouble).to_contain_text(f"exit code 3: {MARKUP} is not a model")
    trouble.get_by_role("link", name="View log").click()
    expect(page.get_by_role("region", name="Log", exact=True)).to_contain_text("is not a model")
    # The API refuses to pause a replica.
    expect(page.get_by_role("button", name="Cancel run")).to_be_visible()
    expect(page.get_by_role("button", name="Pause")).to_have_count(0)
    # The name of the run leads to the service, which is not a workflow.
    page.get_by_role("heading", level=1).get_by_role("link").click()
    expect(page.get_by_role("region", name="Replicas")).to_contain_text("exit code 3")
    assert page.evaluate("window.ran") is None


def test_an_executed_notebook_has_text_and_pictures_but_no_markup(site: Site, tabs: Tabs) -> None:
    table = {"text/html": f"<table>{SCRIPT}</table>", "text/plain": "shop rows\noslo    3"}
    svg = f'<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9">{SCRIPT}</svg>'
    outputs = [
        {"output_type": "execute_result", "data": table},
        {"output_type": "display_data", "data": {"image/png": PNG, "text/plain": "a chart"}},
        {"output_type": "display_data", "data": {"image/svg+xml": svg, "text/plain": "a drawing"}},
        {"output_type": "error", "traceback": [f"\x1b[31mValueError\x1b[0m: {MARKUP}"]},
    ]
    cells = [
        {"cell_type": "markdown", "source": f"# Sales\n{MARKUP} [docs](javascript:ran=1)"},
        {"cell_type": "code", "execution_count": 1, "source": "load()", "outputs": outputs},
    ]
    notebook = json.dumps({"nbformat": 4, "cells": cells})
    result = {
        "task": "notebook", "state": "FAILED", "encoding": "notebook", "value": None,
        "inline": True, "size": len(notebook),
    }  # fmt: skip

    def answer(route: Route) -> None:
        is_raw = "octet-stream" in route.request.headers["accept"]
        route.fulfill(body=notebook if is_raw else json.dumps(result))

    page = tabs.new()
    orders = site.runs["orders"]
    task = read(site, f"runs/{orders}/tasks/check_lisbon")
    task |= {"name": "notebook", "kind": "notebook", "after": [], "output": True}
    run = read(site, f"runs/{orders}") | {"id": "note", "tasks": 1}
    run["failure"] |= {"task": "notebook"}
    answer_with(page, "runs/note", run)
    answer_with(page, "runs/note/tasks", {"items": [task]})
    page.route("**/api/v1/runs/note/tasks/notebook/result", answer)
    page.route("**/api/v1/runs/note/logs*", lambda route: route.fulfill(body=""))
    page.goto("/#/runs/note")

    shown = page.get_by_role("region", name="Executed notebook")
    for text in ("Sales", MARKUP, "[docs](javascript:ran=1)", "load()", "oslo    3", "ValueError"):
        expect(shown).to_contain_text(text)
    for name in ("a chart", "a drawing"):
        picture = shown.get_by_role("img", name=name)
        expect(picture).to_be_visible()
        assert picture.evaluate("image => image.naturalWidth") > 0
    cells = shown.locator(".notebook-cells")
    assert cells.count() == 1
    assert cells.locator("table, script, svg, a, img[src=x]").count() == 0
    assert page.evaluate("window.ran") is None
    with page.expect_download() as download:
        shown.get_by_role("button", name="Download notebook").click()
    assert download.value.suggested_filename == "note-notebook.ipynb"
    assert download.value.path().read_text() == notebook


def test_long_ids_and_output_names_of_records_stay_in_their_place(
    tabs: Tabs, services: Services
) -> None:
    services.apply("recorded", "sleep 600")
    start, end = "2026-01-01T00:00:00.000Z", "2026-01-01T00:01:00.000Z"
    record = {"id": "x" * 300, "time": start, "version": "", "status": 200, "output": "42"}
    records = {"sample": 1, "stored": 1, "size": 1, "dropped": 0, "items": [record]}
    points = [{"start": start, "end": end, "value": 1}]
    outputs = [{"output": letter * 200, "version": "m@1", "points": points} for letter in "ab"]
    page = tabs.open("/runs")
    page.route("**/records?*", lambda route: route.fulfill(json=records))
    page.route("**/records/outputs", lambda route: route.fulfill(json={"items": outputs}))
    page.goto("/#/services/recorded")

    first, second = (page.get_by_text(each["output"]) for each in outputs)
    expect(second).to_be_visible()
    right_edge = "element => element.getBoundingClientRect().right"
    assert first.evaluate(right_edge) <= second.bounding_box()["x"]
    last_cell = page.get_by_role("cell", name="42", exact=True)
    assert last_cell.evaluate(right_edge) <= page.viewport_size["width"]


def rejection(reason: str) -> dict[str, object]:
    return {"rejected": reason, "actions": ["retry", "finish"]}


def test_a_held_version_shows_its_findings_and_examples(
    site: Site, tabs: Tabs, services: Services
) -> None:
    services.apply("churn", SERVE)
    findings = ["it disagrees with churn@1 on 97 of 100 recorded requests"]
    example = {
        "id": "order-17", "input": MARKUP, "live_model": "churn@1", "live_output": "stays",
        "revision": 1, "model": "churn@2", "output": "leaves",
    }  # fmt: skip
    page = tabs.new()
    for path, fields in {
        "services/churn": {"preflight": findings, **rejection("it differs")},
        "services/churn/records": {"differences": [example, example | {"revision": 9}]},
    }.items():
        answer_with(page, path, read(site, path) | fields)
    page.goto("/#/services/churn")
    panel = page.get_by_role("region", name="Preflight")
    expect(panel).to_contain_text("on 97 of 100 recorded requests")
    expect(panel.get_by_role("cell")).to_have_text(["order-17", MARKUP, "stays", "leaves"])
    expect(page.get_by_role("button", name="Serve anyway")).to_be_visible()

    broken = rejection(refuse("churn", "it returned NaN").reason) | {"actions": ["retry"]}
    answer_with(page, "services/churn", read(site, "services/churn") | broken)
    page.reload()
    expect(page.locator(".alert")).to_contain_text("it returned NaN")
    expect(page.get_by_role("button", name="Retry update")).to_be_visible()
    expect(page.get_by_role("button", name="Serve anyway")).to_have_count(0)
