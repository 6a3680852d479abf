"""The script of the status bar, in a page that stands in for JupyterLab."""

from __future__ import annotations

from pathlib import Path

from playwright.sync_api import expect

import grampus

SCRIPT = Path(grampus.__file__).parent / "workbench" / "status" / "status_bar.js"
PAGE = """
<script id="jupyter-config-data" type="application/json">{"baseUrl": "/"}</script>
<div id="jp-main-statusbar"><div class="jp-StatusBar-Left"></div></div>
<script>
  const connectionFailure = { emit: () => document.body.append(document.createElement('dialog')) };
  window.jupyterapp = { shell: { widgets: () => [] }, serviceManager: { connectionFailure } };
</script>"""


def test_a_lost_connection_is_shown_without_a_dialog_until_it_is_back(browser):
    page, status = browser.new_page(), [503]
    page.route("**/*", lambda route: route.fulfill(content_type="text/html", body=PAGE))
    page.route("**/api/*", lambda route: route.fulfill(status=status[0], json=[]))
    page.goto("http://127.0.0.1/lab")
    page.add_script_tag(path=SCRIPT)

    page.evaluate("void connectionFailure.emit(new Error())")
    assert page.locator("dialog").count() == 0
    page.get_by_role("button", name="No connection").click()
    expect(page.locator("#grampus-status-details")).to_contain_text("reconnects by itself")

    status[0] = 200
    expect(page.locator("#grampus-status")).to_be_hidden()
    page.close()
