"""The driver of `make demo`, with a stand-in for the `grampus` command: what it starts, it ends."""

from __future__ import annotations

import os
import pty
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.waiting import until

DEMO = Path(__file__).parents[3] / "examples" / "flights" / "demo.py"

#: A node that writes its pid and answers `ready`, and a run that does what `$RUN` says.
STANDIN = """#!/bin/sh
echo "$@" >> "$SEEN"
case "$*" in
  *" run start "*) eval "$RUN" ;;
  *" run show last") echo "train  cached from run a1" ;;
  *" run list "*) echo "${RUNS:-[]}" ;;
  *" service show delay -o json") echo '{"url": "http://127.0.0.1:9/services/delay/"}' ;;
  *" service token delay") echo delay.1.secret ;;
  *" service apply "*) eval "$APPLY" ;;
  *" console --print last --metrics") echo http://127.0.0.1:9/#code=c ;;
  up*) eval "$NODE" ;;
esac
"""
#: What the service would answer.
CURL = '#!/bin/sh\nprintf "%s\\n" "$@" >> "$SEEN.curl"; echo "{\\"predictions\\": [0.27]}"\n'
SOUND = 'echo $$ > "$SEEN.pid"; echo ready http://127.0.0.1:9; exec sleep 60'
WRITES = 'for word; do case $word in out=*) echo page > "${word#out=}/report.html" ;; esac; done'


class Stage:
    """A folder with the stand-in beside a Python of its own."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.out = folder / "my demo"
        binaries = folder / "bin"
        binaries.mkdir()
        (binaries / "python").symlink_to(sys.executable)
        (binaries / "grampus").write_text(STANDIN)
        (binaries / "curl").write_text(CURL)
        for name in ("grampus", "curl"):
            (binaries / name).chmod(0o755)

    def start(
        self, node: str = SOUND, run: str = WRITES, *options: str, terminal: int | None = None
    ) -> subprocess.Popen[str]:
        env = {**os.environ, "SEEN": str(self.folder / "seen"), "NODE": node, "RUN": run}
        env |= {"GRAMPUS_SERVER": "http://elsewhere", "GRAMPUS_TOKEN": "secret"}
        env["PATH"] = f"{self.folder / 'bin'}:{env['PATH']}"
        command = [self.folder / "bin" / "python", DEMO, "--out", self.out, *options]
        return subprocess.Popen(
            command,
            stdin=terminal or subprocess.DEVNULL,
            stdout=terminal or subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=env,
            cwd=self.folder,
            start_new_session=True,
        )

    def go(self, node: str = SOUND, run: str = WRITES, *options: str) -> tuple[int, str, str]:
        """Exit code, stdout, stderr."""
        process = self.start(node, run, *options)
        out, err = process.communicate(timeout=60)
        return process.returncode, out, err

    def seen(self) -> list[str]:
        return (self.folder / "seen").read_text().splitlines()

    def pid(self) -> int:
        return int((self.folder / "seen.pid").read_text())

    def node_runs(self) -> bool:
        try:
            os.kill(self.pid(), 0)
        except ProcessLookupError:
            return False
        return True


@pytest.fixture
def stage(tmp_path):
    return Stage(tmp_path)


def test_the_demo_starts_a_node_runs_the_workflow_and_stops_the_node(stage):
    code, out, err = stage.go(SOUND, WRITES, "--slots", "3")
    assert code == 0, err
    up, listed, run, again, _, apply, *_ = stage.seen()
    assert listed.endswith("run list --workflow flights --limit 50 -o json")
    assert re.fullmatch(rf"up --data {stage.out}/node --listen 127\.0\.0\.1:\d+ --slots 3", up), up
    assert run.startswith("--server http://127.0.0.1:9 run start ")
    assert run == f"{again} --fresh"
    assert "  train  cached from run a1\n" in out
    assert again.endswith(f"flights.py -p out={stage.out} --wait")
    assert apply.endswith("delay.yaml --wait --timeout 120s")
    assert not stage.node_runs()
    assert (stage.out / "report.html").as_uri() in out
    assert "#code" not in out
    for command in ("up --data", "console last", "run show last", "run logs last train"):
        assert f"bin/grampus {command}" in out


def test_the_model_is_asked_with_the_command_that_is_shown(stage):
    code, out, err = stage.go()
    assert code == 0, err
    asked = (stage.folder / "seen.curl").read_text().splitlines()
    assert asked[:4] == [
        "-s", "-H", "Authorization: Bearer delay.1.secret",
        "http://127.0.0.1:9/services/delay/invocations",
    ]  # fmt: skip
    assert '{"predictions": [0.27]}' in out


def test_a_service_that_does_not_start_says_why(stage, monkeypatch):
    monkeypatch.setenv("APPLY", "echo no module named steps >&2; exit 1")
    code, _, err = stage.go()
    assert code == 1
    assert "no module named steps" in err
    assert not stage.node_runs()


def test_the_demo_works_again_in_the_same_folder(stage):
    assert stage.go()[0] == 0
    assert stage.go()[0] == 0
    assert not stage.node_runs()


def test_settings_for_other_servers_do_not_reach_the_demo(stage):
    spy = 'echo "[$GRAMPUS_SERVER$GRAMPUS_TOKEN]" >&2; ' + WRITES
    assert "\n[]\n" in stage.go(SOUND, spy)[2]


def test_a_failed_run_is_not_covered_up(stage):
    code, out, _ = stage.go(SOUND, "exit 1")
    assert code == 1
    assert "did not succeed" in out
    assert "report.html" not in out
    assert not stage.node_runs()


def test_an_old_report_does_not_pass_for_a_new_one(stage):
    stage.out.mkdir()
    (stage.out / "report.html").write_text("old")
    os.utime(stage.out / "report.html", (1, 1))
    code, _, err = stage.go(SOUND, "exit 0")
    assert code == 1
    assert "was not written" in err


def test_a_node_that_does_not_start_says_why(stage):
    code, _, err = stage.go("echo the folder is in use >&2; exit 4")
    assert code == 1
    assert "the node ended before it was ready:\nthe folder is in use" in err
    assert len(stage.seen()) == 1


def test_runs_that_an_earlier_demo_left_are_cancelled_first(stage, monkeypatch):
    left = '[{"id": "a1", "state": "RUNNING"}, {"id": "b2", "state": "SUCCEEDED"}]'
    monkeypatch.setenv("RUNS", left)
    code, _, err = stage.go()
    assert code == 0
    assert "cancelling run a1" in err
    words = [line.split()[-2:] for line in stage.seen()]
    assert words.index(["cancel", "a1"]) < len(words) - 1
    assert ["cancel", "b2"] not in words


def test_keep_leaves_the_node_and_says_how_to_end_it(stage):
    code, out, err = stage.go(SOUND, WRITES, "--keep")
    try:
        assert code == 0
        assert stage.node_runs()
        assert f"kill {stage.pid()}" in err
        assert "--server http://127.0.0.1:9 run show last" in out
        assert "http://127.0.0.1:9/#code=c" in out
    finally:
        os.kill(stage.pid(), signal.SIGKILL)


@pytest.mark.parametrize("key", ["enter", "ctrl-c", "ctrl-c that interrupts no read"])
def test_at_a_terminal_the_node_runs_until_a_key_is_pressed(stage, key):
    master, terminal = pty.openpty()
    process = stage.start(terminal=terminal)
    os.close(terminal)
    out = b""
    while b"Curves    http://127.0.0.1:9/#code=c" not in out:
        out += os.read(master, 4096)
    while "until you press Enter" not in process.stderr.readline():
        pass
    assert stage.node_runs()
    if key == "enter":
        os.write(master, b"\n")
    elif key == "ctrl-c":
        process.send_signal(signal.SIGINT)
    else:
        until(lambda: ") S " in Path(f"/proc/{process.pid}/stat").read_text())
        (other_thread,) = set(map(int, os.listdir(f"/proc/{process.pid}/task"))) - {process.pid}
        os.kill(other_thread, signal.SIGINT)
    process.communicate(timeout=60)
    os.close(master)
    assert process.returncode == 0
    assert not stage.node_runs()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_demo_leaves_nothing_running(stage, number):
    process = stage.start(SOUND, 'echo $$ > "$SEEN.run"; exec sleep 60')
    mark = stage.folder / "seen.run"
    deadline = time.monotonic() + 30
    while not (mark.exists() and mark.read_text().strip()):
        assert time.monotonic() < deadline, "the run did not start"
        time.sleep(0.02)
    if number is signal.SIGINT:
        # A terminal sends it to the whole group in front.
        os.killpg(process.pid, number)
    else:
        process.send_signal(number)
    _, err = process.communicate(timeout=30)
    assert process.returncode == 130
    assert "interrupted" in err
    assert not stage.node_runs()
    assert not lives(int(mark.read_text()))


def lives(pid: int) -> bool:
    """A zombie does not."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def test_a_killed_demo_leaves_nothing_running(stage):
    """Nobody is left who could end them: they have asked to be told."""
    process = stage.start(SOUND, 'echo $$ > "$SEEN.run"; exec sleep 60')
    mark = stage.folder / "seen.run"
    deadline = time.monotonic() + 30
    while not (mark.exists() and mark.read_text().strip()):
        assert time.monotonic() < deadline, "the run did not start"
        time.sleep(0.02)
    process.kill()
    process.wait(30)
    # The pipes are held by whoever is left.
    process.communicate(timeout=30)
    while lives(stage.pid()) or lives(int(mark.read_text())):
        assert time.monotonic() < deadline, "they are left"
        time.sleep(0.02)
