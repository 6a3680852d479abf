"""A terminal: a real shell in an interpreter, and a page that talks to it as `terminal.js` does."""

from __future__ import annotations

import itertools
import json
import re
import urllib.error
import urllib.request

import psutil
import pytest
import websocket

from tests.support.processes.workbench_ground import PATIENCE, interpreter

pytestmark = pytest.mark.workbench
MARKS = itertools.count(1)


class TerminalPage:
    def __init__(self, started, name="a"):
        self._url = f"ws://127.0.0.1:{started.port}/workbench/api/kernels/{started.id}/terminal"
        self._headers, self._name = started.headers, name
        self.text, self.position, self.number, self.has_ended = "", 0, 0, False
        self.connect()

    def connect(self):
        url = f"{self._url}?page={self._name}&position={self.position}"
        self.socket = websocket.create_connection(
            url, header=self._headers, timeout=PATIENCE, skip_utf8_validation=True
        )

    def send(self, *message):
        self.socket.send(json.dumps(message))

    def type(self, text):
        self.number += 1
        self.send("stdin", text, self.number)

    def receive(self):
        kind, *rest = json.loads(self.socket.recv())
        self.has_ended = kind == "disconnect"
        if kind == "stdout":
            self.text, self.position = self.text + rest[0], rest[1]
            self.send("shown", self.position)

    def wait_for(self, pattern):
        while not (found := re.search(pattern, self.text[-20_000:])):
            self.receive()
        return found

    def run(self, command):
        """Returns the output of a command."""
        mark = next(MARKS)
        self.type(f"echo begin$(({mark})); {command}; echo end$(({mark}))\r")
        return self.wait_for(rf"(?s)begin{mark}\r\n(.*)end{mark}\r")[1].strip()


@pytest.fixture(scope="module")
def terminal(tmp_path_factory):
    folder = tmp_path_factory.mktemp("terminal")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HOME", str(folder))
        patch.setenv("SHELL", "/usr/sbin/nologin")
        patch.setenv("GRAMPUS_API_CREDENTIAL", "credential-of-this-attempt")
        with interpreter(folder, "--kernel", "terminal") as started:
            yield started


@pytest.fixture
def page(terminal, request):
    made = TerminalPage(terminal, request.node.name[-40:])
    yield made
    made.socket.close()


def test_only_the_gateway_reaches_a_terminal(terminal):
    url = f"://127.0.0.1:{terminal.port}/workbench/api/kernels/{terminal.id}"
    with pytest.raises(websocket.WebSocketBadStatusException, match="403"):
        websocket.create_connection(f"ws{url}/terminal", timeout=PATIENCE)
    with pytest.raises(urllib.error.HTTPError, match="403") as refused:
        urllib.request.urlopen(f"http{url}", timeout=PATIENCE)
    refused.value.close()
    assert terminal.request("GET")["use"]["memory"] > 0


def test_the_shell_has_no_credential(page):
    assert page.run("env | grep -c of-this-attempt") == "0"


def test_the_size_fits_all_pages(terminal, page):
    page.send("set_size", 40, 100)
    assert page.run("stty size") == "40 100"
    other = TerminalPage(terminal, "other")
    other.send("set_size", 50, 90)
    assert other.run("stty size") == "40 90"
    other.socket.close()


def test_a_broken_connection_loses_and_repeats_nothing(page):
    command = 'for i in $(seq 40); do echo "<$i é>"; sleep 0.01; done\r'
    page.type(command)
    page.wait_for("<3 é>")
    page.socket.sock.close()
    page.connect()
    page.send("stdin", command, page.number)
    page.run("true")
    assert re.findall(r"<(\d+) é>", page.text) == [str(each) for each in range(1, 41)]


def test_a_new_page_gets_the_scrollback_without_questions(terminal, page):
    assert page.run(r"printf 'one\033[6ntwo\n'") == "one\x1b[6ntwo"
    late = TerminalPage(terminal, "late")
    late.wait_for("onetwo")
    late.socket.close()


def test_endless_output_waits_for_the_page_and_can_be_interrupted(terminal, page):
    page.type("yes $((6 * 7))abcdefghijklmnopqrstuvwxyz\r")
    while page.position < 3_000_000:
        page.receive()
    assert "left out" not in page.text
    page.type("\x03")
    page.wait_for(r"\^C")
    assert page.run("echo back") == "back"
    late = TerminalPage(terminal, "later")
    late.wait_for("back")
    late.socket.close()
    assert "earlier output was left out" in late.text[:50]
    assert len(late.text) < 1_200_000


@pytest.mark.parametrize("message", ["{", '["set_size", 0, 70000]', '["stdin", 1, 1]'])
def test_a_wrong_message_closes_only_its_connection(terminal, message):
    wrong = TerminalPage(terminal, "wrong")
    wrong.socket.send(message)
    while wrong.socket.recv():
        pass
    wrong.socket.shutdown()
    assert terminal.request("GET")["name"] == "terminal"


def test_exit_ends_the_terminal_and_its_processes(terminal, page):
    pid = page.run("nohup sleep 600 >/dev/null 2>&1 & echo pid=$!").rpartition("=")[2]
    sleeper = psutil.Process(int(pid))
    page.type("exit\r")
    while not page.has_ended:
        page.receive()
    assert terminal.process.wait(PATIENCE) == 0
    assert not sleeper.is_running() or sleeper.status() == "zombie"


def test_an_unused_terminal_ends_but_not_while_a_program_runs(tmp_path):
    with interpreter(tmp_path, "--kernel", "terminal", "--idle", "2") as started:
        page = TerminalPage(started)
        assert page.run("sleep 3; echo awake") == "awake"
        assert started.process.wait(PATIENCE) == 0
        page.socket.shutdown()
        assert "was not used" in started.log.read_text()
