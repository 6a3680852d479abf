"""The program of an interpreter, and a page that is cut off."""

from __future__ import annotations

import asyncio
import json
import random
import urllib.error
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
import websocket

from grampus.workbench import interpreter as interpreter_module
from grampus.workbench.interpreter import InterpreterServer
from tests.support.processes.workbench_ground import PATIENCE, Interpreter, Page, interpreter

pytestmark = pytest.mark.workbench

LINES = 1_000
FLOOD = f"for i in range({LINES}): print(i, flush=True)"
EXPECTED = [str(i) for i in range(LINES)]


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with interpreter(tmp_path_factory.mktemp("interpreter")) as started:
        yield started


@pytest.fixture
def page(running):
    opened = page_of(running)
    yield opened
    opened.close()


def page_of(running: Interpreter) -> Page:
    url = f"ws://127.0.0.1:{running.port}/workbench/api/kernels/{running.id}"
    return Page(url, running.headers)


def test_a_cell_does_not_see_the_secret_of_its_interpreter(page):
    assert page.run("x = 6 * 7; x") == "42"
    code = "import os; [n for n in os.environ if n in ('PORT', 'GRAMPUS_SERVICE_SECRET')]"
    assert page.run(code) == "[]"


def test_only_the_gateway_is_answered(running):
    running.headers, known = {"Grampus-Secret": "guessed"}, running.headers
    try:
        with pytest.raises(urllib.error.HTTPError, match="403"):
            running.request("GET")
    finally:
        running.headers = known


def test_no_output_is_lost_when_connections_break(page):
    request, texts = page.execute(FLOOD), []
    chance = random.Random(8)
    for text in page.outputs(request):
        texts.append(text)
        if chance.random() < 0.03:
            page.break_connection()
            page.connect()
    assert "".join(texts).split() == EXPECTED


def test_a_page_that_comes_back_replaces_its_old_connection(page):
    """The server has not noticed that the old one is broken, as after a power cut."""
    request = page.execute(FLOOD)
    texts = [next(outputs := page.outputs(request))]
    old = page.socket
    page.connect()
    texts += outputs
    assert "".join(texts).split() == EXPECTED
    old.close()
    assert page.run("'here'") == "'here'"


def test_two_pages_are_cut_off_and_get_their_outputs(running, page):
    other = page_of(running)
    # From now on it gets all outputs, also those of others.
    other.run("None")
    request = page.execute(FLOOD)
    # A request that has not arrived yet is lost with its connection.
    page.receive_until("execute_input")
    for each in (page, other):
        each.break_connection()
    for each in (page, other):
        each.connect()
    assert "".join(page.outputs(request)).split() == EXPECTED
    other.receive_until("stream")
    other.close()


def test_a_client_that_knows_only_the_old_protocol(running):
    url = f"ws://127.0.0.1:{running.port}/workbench/api/kernels/{running.id}/channels"
    client = websocket.create_connection(url, header=running.headers, timeout=PATIENCE)
    request = {
        "channel": "shell", "header": {"msg_id": "a", "msg_type": "execute_request"},
        "parent_header": {}, "metadata": {}, "content": {"code": "6 * 7"},
    }  # fmt: skip
    client.send(json.dumps(request))
    while (message := json.loads(client.recv()))["msg_type"] != "execute_result":
        pass
    assert message["content"]["data"]["text/plain"] == "42"
    client.close()


def test_it_says_what_it_uses(running, page):
    page.run("x = bytearray(200_000_000)")
    assert running.request("GET")["use"]["memory"] > 200_000_000
    page.execute("import time; time.sleep(0.5)")
    page.receive_until("execute_input")
    assert running.request("GET")["use"]["idle"] == 0
    page.run("del x")


def test_a_restart_keeps_the_id_and_loses_the_variables(running, page):
    page.run("x = 5")
    assert running.request("POST", "/restart")["id"] == running.id
    page.break_connection()
    page.connect()
    assert page.run("'x' in globals()") == "False"


def test_a_page_hears_of_a_crash_while_it_was_away(page):
    page.execute("import os, time; time.sleep(0.5); os._exit(1)")
    page.receive_until("execute_input")
    page.break_connection()
    page.connect()
    page.receive_until("status", execution_state="restarting")
    assert page.run("6 * 7") == "42"


def test_it_ends_with_its_kernel(tmp_path):
    with interpreter(tmp_path) as started:
        started.request("DELETE")
        assert started.process.wait(PATIENCE) == 0


def test_it_ends_when_nobody_uses_it_and_says_so_before(tmp_path):
    try:
        ends_when_idle(tmp_path, "3")
    except ConnectionError:  # A busy machine took longer than that to start the kernel.
        (tmp_path / "again").mkdir()
        ends_when_idle(tmp_path / "again", "30")


def ends_when_idle(folder, seconds):
    with interpreter(folder, "--idle", seconds) as started:
        page = page_of(started)
        notice = page.receive_until("grampus_notice")
        assert "Run any cell to keep it" in notice["content"]["text"]
        assert started.process.wait(PATIENCE) == 0
        page.break_connection()
    assert "no cell has run" in started.log.read_text()


def test_it_says_what_is_missing(tmp_path):
    with pytest.raises(AssertionError, match="no-such-kernel"):
        interpreter(tmp_path, "--kernel", "no-such-kernel").__enter__()


def test_a_corrected_clock_does_not_end_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """The clock of its machine was a day behind, and nobody has used it for a moment."""
    ended: list[str] = []
    kernel = SimpleNamespace(
        last_activity=interpreter_module._utc_now(), execution_state="idle",
        add_restart_callback=lambda *_: None, session=Mock(),
    )  # fmt: skip

    class Kernels(dict[str, Any]):
        follow_note = replace_process = None
        kernel_spec_manager = SimpleNamespace(find_kernel_specs=lambda: {"python3": ""})

        async def start_kernel(self, *, kernel_id: str, kernel_name: str) -> None:
            self[kernel_id] = kernel

        def get_kernel(self, kernel_id: str) -> Any:
            return self[kernel_id]

        async def shutdown_kernel(self, kernel_id: str) -> None:
            ended.append(kernel_id)
            del self[kernel_id]

    async def story() -> None:
        kernels = Kernels()
        server: Any = SimpleNamespace(
            kernel_manager=kernels, init_httpserver=lambda: None, files=SimpleNamespace(copy=None)
        )
        server.packages = server.io_loop = server.saver = Mock()
        monkeypatch.setattr(interpreter_module.PageConnection.gate, "conditions", [])
        monkeypatch.setattr(interpreter_module.PageConnection, "masks", None)
        monkeypatch.setattr(interpreter_module, "CHECK_INTERVAL_S", 0)
        now = interpreter_module.CLOCK.now() + 24 * 3_600_000
        monkeypatch.setattr(interpreter_module, "CLOCK", SimpleNamespace(now=lambda: now))
        serving = asyncio.create_task(InterpreterServer.run_kernel(server, "k", "python3", 3600))
        for _ in range(5):
            await asyncio.sleep(0)
        assert ended == []
        kernels.clear()
        assert await serving == 0

    asyncio.run(story())
