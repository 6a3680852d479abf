"""Which processes that a task leaves behind count as unfinished jobs."""

import os
import signal
import socket
import subprocess

import pytest

from grampus.worker.process.background_jobs import find_job

JOB = "sh -c 'echo; sleep 600; true'"


def job_of(script, **options):
    """Runs `script` as the child of another shell, and looks once it has printed a line."""
    options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, **options}
    with subprocess.Popen(["sh", "-c", f"{script}; true"], process_group=0, **options) as shell:
        try:
            shell.stdout.readline()
            return find_job(shell.pid)
        finally:
            os.killpg(shell.pid, signal.SIGKILL)


def test_a_job_counts_unless_it_is_a_helper():
    assert job_of(JOB) == "sh"
    assert job_of(JOB, stdin=subprocess.PIPE) == ""
    assert job_of(f"{JOB} 'from multiprocessing.resource_tracker import main'") == ""


def test_a_leftover_sleep_does_not_count():
    assert job_of("sh -c 'printf sleep >/proc/self/comm; echo; sleep 600; true'") == ""


@pytest.mark.parametrize(
    ("family", "address", "job"),
    [(socket.AF_INET, ("127.0.0.1", 0), "sh"), (socket.AF_UNIX, "", "")],
)
def test_a_server_counts_but_a_local_agent_does_not(family, address, job):
    with socket.socket(family) as sock:
        sock.bind(address)
        assert job_of(JOB, pass_fds=[sock.fileno()]) == "sh"
        sock.listen()
        assert job_of(JOB, pass_fds=[sock.fileno()]) == job
