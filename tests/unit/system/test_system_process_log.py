"""Repeated lines of a node's log are counted."""

from __future__ import annotations

import json
import logging
import subprocess
import sys

import pytest

from grampus.config import load_config
from grampus.errors import InvalidInput
from grampus.system import recent_log
from grampus.system.process_log import MAX_LINES, SHOWN, WINDOW_S, RepeatFilter


class Log(logging.Handler):
    def __init__(self):
        super().__init__()
        self.lines, self.now = [], 0.0
        self.repeats = RepeatFilter(self.handle, lambda: self.now)
        self.addFilter(self.repeats)

    def emit(self, record):
        self.lines.append(record.getMessage())

    def warning(self, text, *args):
        self.handle(logging.LogRecord("grampus", logging.WARNING, "", 0, text, args, None))


def test_repeats_are_counted_whatever_the_port_of_the_client():
    log = Log()
    for port in range(40_000, 42_000):
        log.warning("connection to %s closed: 100%% gone", f"10.0.0.5:{port}")
    log.warning("connection to 10.0.0.6:40000 closed: 100% gone")
    assert len(log.lines) == SHOWN + 1
    log.now = WINDOW_S
    log.warning("connection to 10.0.0.5:40000 closed: 100% gone")
    assert log.lines[SHOWN + 1 :] == [
        "connection to 10.0.0.5 closed: 100% gone (1,997 more times in 60 s)",
        "connection to 10.0.0.5:40000 closed: 100% gone",
    ]


def test_no_line_is_lost_beyond_the_limit_or_at_the_exit():
    log = Log()
    for _ in range(SHOWN + 1):
        log.warning("again")
    for number in range(2 * MAX_LINES):
        log.warning("line %d", number)
    log.now = 2
    log.repeats.flush(0)
    assert len(log.lines) == SHOWN + 2 * MAX_LINES + 1
    assert log.lines[-1] == "again (1 more time in 2 s)"


NODE = """
import logging, subprocess, sys, threading, warnings
from grampus.system.process_log import *

start_logging(*sys.argv[1:])
log = logging.getLogger("grampus.node")
log.debug("detail")
log.info("news")
log.warning("two\\nlines")
logging.getLogger("library").info("a request with its token")
print(RECENT_LOG.read(1000))
"""
OTHER_WRITERS = """
print("error:", "no disk", file=sys.stderr)
print("stopping", file=sys.stderr)
warnings.warn("old")
thread = threading.Thread(target=lambda: 1 / 0)
thread.start(), thread.join()
child = "from grampus.system.process_log import *; start_child_logging(); {}['key']"
subprocess.run([sys.executable, "-c", child], env=os.environ | CHILD_VARIABLES)
"""


def run(code, *settings):
    return subprocess.run(
        [sys.executable, "-c", code, *settings], capture_output=True, text=True, check=True
    )


def test_everything_on_stderr_is_json():
    done = run(NODE + OTHER_WRITERS, "debug", "json")
    *plain, warning, thread, child = map(json.loads, done.stderr.splitlines())
    assert [(line["level"], line["message"]) for line in plain] == [
        ("debug", "detail"), ("info", "news"), ("warning", "two\nlines"),
        ("error", "error: no disk"), ("info", "stopping"),
    ]  # fmt: skip
    assert (warning["level"], warning["time"][-1]) == ("warning", "Z")
    assert "ZeroDivisionError" in thread["exception"]
    assert "KeyError" in child["exception"]
    assert child["pid"] != thread["pid"]


def test_the_recent_log_has_info_at_a_higher_level_too():
    done = run(NODE, "warning", "text")
    assert done.stderr.split(" ", 2)[2] == "WARNING grampus.node: two\nlines\n"
    assert done.stdout.splitlines()[0].endswith("Z INFO grampus.node: news")


def test_the_recent_log_is_limited_and_keeps_the_newest_lines():
    recent = recent_log.RecentLog()
    for text in (*["é" * 50_000 + "end"] * 40, "last"):
        recent.handle(logging.makeLogRecord({"msg": text}))
    everything = recent.read(10**9)
    assert recent_log.MAX_BYTES / 2 < len(everything.encode()) <= recent_log.MAX_BYTES
    *_, long, last = everything.splitlines(keepends=True)
    assert "…" in long
    assert long.endswith("end\n")
    assert recent.read(1000) == recent.read(len(last)) == last
    assert recent.read(len(everything.encode())) == everything
    assert recent.read(0) == ""


def test_the_settings_are_checked(tmp_path):
    environ = {"HOME": str(tmp_path), "GRAMPUS_LOG_LEVEL": "DEBUG"}
    assert load_config({}, environ).log_level == "debug"
    with pytest.raises(InvalidInput, match="text, json"):
        load_config({"log_format": "xml"}, environ)


def test_the_error_of_a_node_comes_after_the_counts_of_its_lines():
    code = f"""{NODE}
from grampus.cli.foreground import run_node

async def fail():
    for _ in range(SHOWN + 2):
        log.warning("refused")
    raise ValueError

try:
    run_node(fail())
except ValueError:
    print("error: it was replaced", file=sys.stderr)
"""
    *_, count, last = run(code, "info", "text").stderr.splitlines()
    assert "refused (2 more times" in count
    assert last == "error: it was replaced"
