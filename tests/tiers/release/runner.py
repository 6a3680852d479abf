"""Runs jobs, and sees to it that each one gets a record, however its process ends."""

import os
import platform
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import suppress

import msgspec
import pytest

from tests.tiers.release.recorder import Order
from tests.tiers.release.records import COLLECTION, Case, Record
from tests.tiers.release.suites import PLATFORM_FILES, SOAK, Suite

#: A process gets so many seconds to run, and then to clean up. It may have all of CI's files.
DEADLINE, GRACE = 4 * 3600, 30
#: These would change which tests run. With `CI`, no missing program could be excused.
_UNSET = ("CI", "SOAK", "ROTATION", "ONLY", "FUZZ", "RESUME", "MAKEFLAGS", "PYTEST_ADDOPTS")


class Runner:
    def __init__(self, root, records):
        self._root, self._records = root, records
        self._env = {name: text for name, text in os.environ.items() if name not in _UNSET}

    def collect(self):
        """Lists all cases, without regard to the suites and their files."""
        name = COLLECTION + platform.node()
        suite = Suite(name, ("--collect-only", "-qq", *PLATFORM_FILES), variables=SOAK)
        self._records.delete(name)
        log = self._records.folder / f"{name}.log"
        with log.open("w") as output:
            code = self._pytest(suite, [], output)
        if code:
            self._conclude(name, Case("failed", f"pytest exited with {code}, see {log}"))

    def run(self, suite, jobs):
        for job in jobs:
            self._records.delete(job.name)
        if obstacle := self._prepare(suite):
            for job in jobs:
                self._conclude(job.name, obstacle)
        elif suite.name == "ci":
            print(f"ci: {len(jobs)} files", flush=True)
            self._run_files(suite, jobs)
        else:
            for job in jobs:
                self._run_alone(job)

    def _prepare(self, suite):
        """Returns the outcome of all the suite's jobs if they can't run."""
        if suite.requires:
            done = subprocess.run(
                suite.requires, cwd=self._root, env=self._env, capture_output=True, timeout=60
            )
            if done.returncode:
                return Case("skipped", done.stderr.decode().partition("\n")[0])
        if suite.install and self._call(suite.install, {}):
            return Case("failed", f"the installation failed: {' '.join(suite.install)}")
        return None

    def _run_alone(self, job):
        print(job.name, flush=True)
        began = time.monotonic()
        if job.file:
            self._run_files(job.suite, [job])
        else:
            code = self._call(job.suite.arguments, job.suite.variables)
            self._conclude(job.name, Case("failed" if code else "passed", f"exit code {code}"))
        record = self._records.get(job.name)
        record.seconds = time.monotonic() - began
        self._records.put(record)

    def _run_files(self, suite, jobs):
        """After a crash, another pytest continues with the files that haven't begun."""
        while jobs:
            code = self._pytest(suite, [job.file for job in jobs])
            begun = {job.name: record for job in jobs if (record := self._records.get(job.name))}
            outcomes = {
                case.outcome for each in begun.values() for case in each.outcomes().values()
            }
            is_clean = code in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)
            if not begun or not (is_clean or "failed" in outcomes):
                # Any of the files may have caused it, for example by leaking a socket.
                for job in jobs:
                    self._conclude(job.name, Case("failed", f"pytest exited with {code}"))
                return
            jobs = [job for job in jobs if job.name not in begun]

    def _conclude(self, name, outcome):
        record = self._records.get(name) or Record(name, self._records.tree)
        record.whole = outcome
        self._records.put(record)

    def _pytest(self, suite, files, output=None):
        with tempfile.NamedTemporaryFile(buffering=0) as order:
            tree, commit = self._records.tree, self._records.commit
            order.write(msgspec.json.encode(Order(tree, commit, suite.name, files)))
            command = [sys.executable, "-m", "pytest", "-p", "tests.tiers.release.recorder"]
            command += [f"--release-order={order.name}", "--continue-on-collection-errors"]
            return self._call([*command, *suite.arguments], suite.variables, output)

    def _call(self, command, variables, output=None):
        process = subprocess.Popen(
            command,
            cwd=self._root,
            env=self._env | variables,
            stdin=subprocess.DEVNULL,
            stdout=output,
            start_new_session=True,
        )
        try:
            return process.wait(DEADLINE)
        except subprocess.TimeoutExpired:
            return -signal.SIGKILL
        finally:
            _stop(process)


def _stop(process):
    """SIGINT comes first, so that fixtures stop their nodes."""
    for number in (signal.SIGINT, signal.SIGKILL):
        if process.poll() is None:
            os.killpg(process.pid, number)
            with suppress(subprocess.TimeoutExpired):
                process.wait(GRACE)
