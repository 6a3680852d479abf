"""A page of JupyterLab learns that somebody else has saved its notebook."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from cli_node import TOKEN as API_TOKEN
from cli_node import Node
from notebook_servers import TOKEN, notebook_server

import grampus
from grampus.sdk.client import Client
from tests.browser.options import OPTIONS
from tests.requirements import chromium

pytestmark = [pytest.mark.workbench, pytest.mark.browser]

SCRIPT = Path(grampus.__file__).parent / "workbench" / "note_changes.js"
NOTE = "shared.ipynb"
#: The cell as the page renders it; its source is there too, but hidden.
SHOWN = ".jp-RenderedMarkdown"
CONTEXT = "[...(window.jupyterapp?.shell.widgets('main') ?? [])].find((w) => w.context)?.context"
#: Until its kernel has started, JupyterLab itself changes the metadata of a new notebook.
READY = f"() => {CONTEXT}?.sessionContext.session?.kernel?.status === 'idle'"
SAVE = f"async () => {{ await {CONTEXT}.save(); }}"
CHANGE = f"() => {{ {CONTEXT}.model.sharedModel.getCell(0).setSource('my text'); }}"
KERNEL = {"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}}


def notebook(text: str) -> str:
    cell = {"cell_type": "markdown", "id": "a", "metadata": {}, "source": text}
    return json.dumps({"cells": [cell], "metadata": KERNEL, "nbformat": 4, "nbformat_minor": 5})


def test_changes_of_others(tmp_path: Path) -> None:
    from playwright.sync_api import sync_playwright

    with Node(tmp_path) as node, Client(node.url, API_TOKEN) as client, sync_playwright() as play:
        client.notes.author = "bob"
        client.notes.put(NOTE, notebook("first text"))
        env = {"GRAMPUS_SERVER": node.url, "GRAMPUS_TOKEN": API_TOKEN}
        with notebook_server(tmp_path / "server", env, lab=True) as url:
            browser = play.chromium.launch(executable_path=chromium(), args=OPTIONS)
            page = browser.new_page()
            page.set_default_timeout(90_000)
            page.add_init_script(path=SCRIPT)
            page.goto(f"{url}/lab/tree/{NOTE}?token={TOKEN}")
            page.wait_for_function(READY)
            page.locator(SHOWN, has_text="first text").wait_for()
            page.evaluate(SAVE)

            client.notes.put(NOTE, notebook("second text"), replace=True)
            page.locator(SHOWN, has_text="second text").wait_for()

            page.evaluate(CHANGE)
            client.notes.put(NOTE, notebook("third text"), replace=True)
            page.get_by_text("bob has saved shared.ipynb").first.wait_for()
            assert page.locator(SHOWN, has_text="third text").count() == 0
            browser.close()
