import signal
import subprocess
import sys

import pytest

PROGRAM = """
import os, signal
from grampus.tasks.airflow.engine.term_watch import ending_after_term
with ending_after_term(lambda: None):
    signal.signal(signal.SIGTERM, lambda *_: print("on_kill", flush=True))
    {}
    print("callbacks")
"""
TERM = "signal.raise_signal(signal.SIGTERM)"


@pytest.mark.parametrize(
    ("operator", "code", "printed"),
    [
        ("pass", 0, ["callbacks"]),
        (TERM, -signal.SIGTERM, ["on_kill", "callbacks"]),
        (f"os.wait() if os.fork() else ({TERM}, os._exit(0))", 0, ["on_kill", "callbacks"]),
    ],
)
def test_only_its_own_term_keeps_an_attempt_from_succeeding(operator, code, printed):
    command = [sys.executable, "-c", PROGRAM.format(operator)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout.split()) == (code, printed), done.stderr
