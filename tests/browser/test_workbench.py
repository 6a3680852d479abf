"""Notes in JupyterLab: cells that are run too early wait, and a running cell goes on while
everything around its interpreter is killed."""

from __future__ import annotations

import json
import os
import re
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from playwright.sync_api import Browser, BrowserContext, Page, expect

from grampus.domain.service import WORKBENCH
from tests.browser.conftest import PICTURES, Site, Tabs
from tests.support.manual.pages import comes_out, commands_of
from tests.support.ports import free_port
from tests.support.processes.node import Ground, Node
from tests.support.waiting import until

pytestmark = pytest.mark.workbench

#: Seconds for anything that usually takes a few.
PATIENCE = 120
#: Counts until the file `stop` exists.
LOOP = """import os, time
for i in range(5_000):
    print(f"<{{i}}>", end="", flush=True)
    time.sleep(0.5)
    if os.path.exists("{stop}"):
        break
print(i + 1, "numbers, over")"""


def notebook(*sources: str) -> str:
    cells = [
        {
            "cell_type": "code", "id": f"cell-{number}", "source": source, "metadata": {},
            "outputs": [], "execution_count": None,
        }
        for number, source in enumerate(sources)
    ]  # fmt: skip
    kernel = {"kernelspec": {"name": "python3", "display_name": "Python 3"}}
    return json.dumps({"nbformat": 4, "nbformat_minor": 5, "metadata": kernel, "cells": cells})


class Notebook:
    """An open note, and the outputs that a person sees there."""

    def __init__(self, page: Page) -> None:
        self.page = page
        self._cells = page.locator(".jp-Notebook:visible .jp-CodeCell")
        # JupyterLab says so when no server has answered for some seconds. A person closes that.
        page.add_locator_handler(
            page.locator(".jp-Dialog-button").first, lambda button: button.click()
        )

    def wait_until_idle(self) -> None:
        self.page.wait_for_selector("#jp-main-statusbar >> text=| Idle", timeout=PATIENCE * 1000)

    def run(self, index: int) -> None:
        cell = self._cells.nth(index)
        # What is out of sight may not be in the page at all.
        cell.scroll_into_view_if_needed()
        cell.locator(".cm-content").click()
        self.page.keyboard.press("Shift+Enter")

    def type(self, index: int, text: str) -> None:
        """Adds text at the end of a cell."""
        self._cells.nth(index).locator(".cm-content").click()
        self.page.keyboard.press("Control+End")
        self.page.keyboard.type(text)

    def output(self, index: int) -> str:
        parts = self._cells.nth(index).locator(".jp-OutputArea-output")
        return "".join(parts.all_inner_texts())

    def wait_for(self, index: int, text: str) -> str:
        end = time.monotonic() + PATIENCE
        while text not in (output := self.output(index)):
            assert time.monotonic() < end, f"the output of cell {index} ends with {output[-200:]!r}"
            self.page.wait_for_timeout(250)
        return output

    def numbers(self, index: int) -> list[int]:
        return [int(number) for number in re.findall(r"<(\d+)>", self.output(index))]

    def wait_for_more(self, index: int, after: str) -> None:
        """Waits for five more outputs."""
        last = self.numbers(index)[-1]
        end = time.monotonic() + PATIENCE
        while self.numbers(index)[-1] < last + 5:
            assert time.monotonic() < end, f"after {after}, the page stands still at {last}"
            self.page.wait_for_timeout(250)


class Shell:
    """A terminal that opens below the note."""

    #: JupyterLab draws a terminal on a canvas, so its text is read from the buffer.
    _TEXT = """() => {
      const buffer = window.terminal.content._term?.buffer.active;
      const line = (_, index) => buffer.getLine(index).translateToString(true);
      return Array.from({ length: buffer?.length ?? 0 }, line).join('');
    }"""

    _PLACE = """(text) => {
      const { buffer: { active }, cols, rows, element } = window.terminal.content._term;
      const box = element.querySelector('.xterm-screen').getBoundingClientRect();
      for (let row = 0; row < rows; row += 1) {
        const at = active.getLine(active.viewportY + row).translateToString().indexOf(text);
        if (at < 0) continue;
        return [box.x + (at + 1.5) * box.width / cols, box.y + (row + 0.5) * box.height / rows];
      }
    }"""

    def __init__(self, page: Page) -> None:
        self.page = page
        page.evaluate("""async () => {
          const ref = jupyterapp.shell.currentWidget.id;
          window.terminal = await jupyterapp.commands.execute('terminal:create-new');
          jupyterapp.shell.add(window.terminal, 'main', { mode: 'split-right', ref });
        }""")

    def run(self, command: str) -> None:
        self.page.locator(".xterm").click()
        self.page.keyboard.insert_text(command)
        self.page.keyboard.press("Enter")

    def wait_for(self, text: str) -> str:
        end = time.monotonic() + PATIENCE
        while text not in (shown := self.page.evaluate(self._TEXT)):
            assert time.monotonic() < end, f"the terminal ends with {shown[-200:]!r}"
            self.page.wait_for_timeout(250)
        return shown

    def click_link(self, address: str) -> Page:
        """Returns the tab that opens."""
        self.wait_for(address)
        place = self.page.evaluate(self._PLACE, address)
        self.page.mouse.move(*place)
        self.page.wait_for_selector(".xterm-cursor-pointer")
        with self.page.context.expect_page() as opened:
            self.page.mouse.click(*place)
        return opened.value


@pytest.fixture
def ground(tmp_path: Path) -> Iterator[Ground]:
    made = Ground(tmp_path)
    yield made
    for pid in made.processes():
        with suppress(ProcessLookupError):  # It may have ended with an earlier one.
            os.kill(pid, signal.SIGKILL)


def start(ground: Ground, port: int) -> Node:
    return ground.start("--listen", f"127.0.0.1:{port}").ready()


def kill(ground: Ground, program: str) -> None:
    """Kills the processes with this text in their command line."""
    found = [pid for pid, line in ground.processes().items() if program in line]
    assert found, f"{program} does not run: {ground.processes()}"
    for pid in found:
        os.kill(pid, signal.SIGKILL)


def test_no_output_of_a_running_cell_is_lost(ground: Ground, browser: Browser) -> None:
    port = free_port()
    node = start(ground, port)
    stop = ground.tmp / "stop"
    note = ground.write(
        "a.ipynb", notebook("x = 41", LOOP.format(stop=stop), "print('x is', x + 1)")
    )
    assert ground.cli("note", "put", str(note)).returncode == 0
    opened = ground.cli("workbench", "a.ipynb", "--no-browser", timeout=PATIENCE)
    assert opened.returncode == 0, opened.stderr
    ((_, wanted),) = commands_of((Path(__file__).parents[2] / "docs/data/workbench.md").read_text())
    assert comes_out(wanted.replace("8472", "…"), opened.stderr + opened.stdout)
    page = browser.new_page(viewport={"width": 1200, "height": 900})
    try:
        page.goto(opened.stdout.strip(), timeout=PATIENCE * 1000)
        shown = Notebook(page)
        shown.wait_until_idle()
        shell = Shell(page)
        shell.run("echo $((6 * 7)) > made.txt; ls *.ipynb")
        shell.wait_for("a.ipynb")
        page.wait_for_selector(".jp-DirListing-item >> text=made.txt", timeout=PATIENCE * 1000)
        page.wait_for_selector("#grampus-status >> text=Files saved")
        shown.run(0)
        shown.run(1)
        shell.run('for i in $(seq 40); do echo -n "<$i>"; sleep 0.5; done')
        shell.wait_for("<1>")
        shown.wait_for(1, "<3>")
        kill(ground, "grampus.workbench.server")
        shown.wait_for_more(1, "the end of the notebook server")
        kill(ground, "grampus.gateway")
        shown.wait_for_more(1, "the end of the gateway")
        node.kill()
        node = start(ground, port)
        shown.wait_for_more(1, "the end of the node, which is server and worker")
        stop.touch()
        count = int(re.search(r"(\d+) numbers", shown.wait_for(1, "over"))[1])
        assert shown.numbers(1) == list(range(count))
        shown.run(2)
        shown.wait_for(2, "x is 42")
        assert re.findall(r"<(\d+)>", shell.wait_for("<40>")) == list(map(str, range(1, 41)))
        shell.run("ln -s made.txt link")
        page.locator("#grampus-status", has_text="1 file only on").click(timeout=PATIENCE * 1000)
        assert "link: it is a link" in page.locator("#grampus-status-details").inner_text()
        node.stop()
    except BaseException:
        PICTURES.mkdir(parents=True, exist_ok=True)
        page.screenshot(path=PICTURES / "workbench.png")
        raise
    finally:
        page.context.close()
        node.kill()


def test_cells_wait_for_their_interpreter_which_the_page_of_a_service_cannot_use(
    ground: Ground, browser: Browser
) -> None:
    port = free_port()
    node = start(ground, port)
    tabs = Tabs(browser, Site(node.url, ground.data / "token"))
    page = browser.new_context(viewport={"width": 1200, "height": 900}).new_page()
    errors: list[str] = []
    page.on("console", lambda each: errors.append(each.text) if each.type == "error" else None)
    page.on("pageerror", lambda error: errors.append(str(error)))

    def open_page(*note: str) -> None:
        opened = ground.cli("workbench", *note, "--no-browser", timeout=PATIENCE)
        assert opened.returncode == 0, opened.stderr
        page.goto(opened.stdout.strip(), timeout=PATIENCE * 1000)

    try:
        open_page()
        page.locator(".jp-LauncherCard[data-category=Notebook]").first.click(
            timeout=PATIENCE * 1000
        )
        page.locator(".jp-Notebook .cm-content").first.click()
        for source in ("print(7*6)", "print(7*7)"):
            page.keyboard.type(source)
            page.keyboard.press("Shift+Enter")
        shown = Notebook(page)
        shown.wait_for(0, "42")
        shown.wait_for(1, "49")
        with ground.client() as client:
            worker = client.interpreters.list()[0].worker
        page.wait_for_selector(f"#jp-main-statusbar >> text=on {worker} | Idle")
        assert errors == []
        check_that_a_service_cannot_use_the_workbench(ground, page.context)

        # The next cell starts another interpreter.
        with ground.client() as client:
            client.interpreters.stop(client.interpreters.list()[0].id)
        page.wait_for_selector("#jp-main-statusbar >> text=Disconnected")
        page.locator(".jp-Notebook .cm-content").last.click()
        page.keyboard.type("print(7*5)")
        page.keyboard.press("Shift+Enter")
        shown.wait_for(2, "35")
        console = tabs.open("/notebooks")
        check_that_the_console_tells_busy_from_idle(ground, console, shown)

        # No worker is in this group.
        note = ground.write("b.ipynb", notebook("print(7*8)"))
        assert ground.cli("note", "put", str(note)).returncode == 0
        with ground.client() as client:
            client.interpreters.open_session("b.ipynb", group="gpu")
        open_page("b.ipynb")
        notice = page.locator("#grampus-notice")
        notice.wait_for(timeout=PATIENCE * 1000)
        assert "no worker in group gpu" in notice.inner_text()
        may_leave = "dispatchEvent(new Event('beforeunload', {cancelable: true}))"
        assert page.evaluate(may_leave)
        page.locator(".jp-Notebook:visible .cm-content").first.click()
        page.keyboard.press("Shift+Enter")
        until(lambda: not page.evaluate(may_leave), every=0.5)

        page.close()
        node.kill()
        node = let_the_workbench_fall_asleep(ground, port)
        node.kill()
        node = start(ground, port)
        console.get_by_role("button", name="Wake the Workbench").click()
        with console.context.expect_page() as lab:
            console.get_by_role("link", name="Open the Workbench").click()
        lab.value.wait_for_selector("#jupyter-config-data", state="attached")
        console.context.close()
        node.stop()
    except BaseException:
        PICTURES.mkdir(parents=True, exist_ok=True)
        for number, each in enumerate([page, *tabs.pages]):
            if not each.is_closed():
                each.screenshot(path=PICTURES / f"workbench-{number}.png")
        raise
    finally:
        for context in browser.contexts:
            context.close()
        node.kill()


def check_that_the_console_tells_busy_from_idle(
    ground: Ground, console: Page, shown: Notebook
) -> None:
    kernels, stop = console.get_by_role("region", name="Kernels"), ground.tmp / "stop"
    expect(kernels.get_by_text("idle", exact=True)).to_be_visible()
    shown.page.locator(".jp-Notebook .cm-content").last.click()
    shown.page.keyboard.insert_text(LOOP.format(stop=stop))
    shown.page.keyboard.press("Shift+Enter")
    expect(kernels.get_by_text("busy", exact=True)).to_be_visible()
    kernels.get_by_role("button", name="Stop").click()
    expect(console.get_by_role("dialog")).to_contain_text("It is running a cell")
    console.keyboard.press("Escape")
    stop.touch()
    expect(kernels.get_by_text("idle", exact=True)).to_be_visible()


#: The command line, with a Workbench that falls asleep after a second instead of ten minutes.
DROWSY = """
import runpy
from grampus.domain import workbench
workbench.NOTEBOOK_SERVER_SCALING = workbench.Scaling(min=0, max=1, down_after=1_000)
runpy.run_module("grampus.cli.main", run_name="__main__", alter_sys=True)
"""


def let_the_workbench_fall_asleep(ground: Ground, port: int) -> Node:
    command = [sys.executable, "-c", DROWSY, "up", "--listen", f"127.0.0.1:{port}", "--slots", "4"]
    node = Node(ground, command).ready()
    with ground.client() as client:
        workbench = client.service(WORKBENCH)
        until(lambda: not ((info := workbench.info()).replicas or info.members), PATIENCE)
    return node


PAGES = """
service: pages
shell: python3 -m http.server $PORT --bind 127.0.0.1
strip_path: true
"""
#: What a script on the page of a service learns of the Workbench.
TRIES = """async (kernel) => {
  const status = async (path, more) => (await fetch(`/workbench/${path}`, more)).status;
  const loaded = (element) => new Promise((resolve) => {
    element.onload = resolve;
    document.body.append(element);
  });
  const frame = Object.assign(document.createElement('iframe'), { src: '/workbench/lab' });
  await loaded(frame);
  const socket = new WebSocket(`ws://${location.host}/workbench/api/kernels/${kernel}/channels`);
  return {
    socket: await new Promise((resolve) => socket.onopen = socket.onerror = (e) => resolve(e.type)),
    read: await status('api/contents', { referrer: '/workbench/lab' }),
    start: await status('api/kernels', { method: 'POST', body: '{}' }),
    page: await status('lab', { cache: 'force-cache' }),
    frame: Boolean(frame.contentDocument?.getElementById('jupyter-config-data')),
  };
}"""


def check_that_a_service_cannot_use_the_workbench(ground: Ground, context: BrowserContext) -> None:
    """`context` has a page of the Workbench that has run a cell."""
    applied = ground.cli("service", "apply", str(ground.write("pages.yaml", PAGES)), "--wait")
    assert applied.returncode == 0, applied.stderr
    with ground.client() as client:
        (interpreter,) = client.interpreters.list()
    opened = ground.cli("service", "open", "pages", "--no-browser", timeout=PATIENCE)
    assert opened.returncode == 0, opened.stderr
    other = context.new_page()
    other.goto(opened.stdout.strip(), timeout=PATIENCE * 1000)
    assert other.evaluate(TRIES, interpreter.id) == {
        "socket": "error", "read": 403, "start": 403, "page": 403, "frame": False,
    }  # fmt: skip
    with context.expect_page() as popup:
        other.evaluate("() => { window.opened = window.open('/workbench/lab') }")
    popup.value.wait_for_selector("#jupyter-config-data", state="attached")
    other.wait_for_function("window.opened.closed")
    popup.value.close()
    other.close()
