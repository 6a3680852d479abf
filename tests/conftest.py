"""Options and profiles of the tests."""

from __future__ import annotations

import inspect
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Generator
from importlib.util import find_spec
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from grampus.system import garbage_collector
from tests.support.requirements import REQUIREMENTS, requirements_of
from tests.support.shortcuts import certificate_cache, ledger_copies, own_mounts
from tests.support.shortcuts.forks import Forks

pytest_plugins = ["tests.tiers.plugin", "tests.witnesses.plugin"]

# Until `pytest_collection_finish`.
garbage_collector.begin_start()

_SLOW = [HealthCheck.too_slow, HealthCheck.data_too_large]
settings.register_profile("ci", deadline=None, suppress_health_check=_SLOW, max_examples=20)
settings.register_profile(
    "soak",
    deadline=None,
    suppress_health_check=_SLOW,
    max_examples=1_000 * int(os.environ.get("SOAK", "1")),
)
settings.load_profile("ci")

# `nohup make test &` starts everything with SIGINT ignored, and programs inherit that. Tests that
# interrupt a program need it to have the default effect, as on a terminal.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)


#: The temporary folders of the tests are in memory if it has this many bytes free there: many tests
#: wait for `fsync`, which takes long on a busy disk.
_MEMORY, _MIN_FREE_BYTES = Path("/dev/shm"), 2 << 30


def _has_room(folder: Path) -> bool:
    """Returns whether tests can have their folders there, with programs that they execute."""
    if not os.access(folder, os.W_OK):
        return False
    found = os.statvfs(folder)
    return found.f_bavail * found.f_frsize >= _MIN_FREE_BYTES and not found.f_flag & os.ST_NOEXEC


# Each worker tries the container engine when it starts. Keep it away from the machine's daemon.
os.environ["DOCKER_HOST"] = "unix:///nonexistent/docker.sock"
os.environ["CONTAINER_HOST"] = "unix:///nonexistent/podman.sock"

# By default, idle threads of OpenMP and OpenBLAS spin for a while, which starves other tests.
os.environ.setdefault("OMP_WAIT_POLICY", "passive")
os.environ.setdefault("OPENBLAS_THREAD_TIMEOUT", "4")

if "TMPDIR" not in os.environ and _has_room(_MEMORY):
    os.environ.setdefault("PYTEST_DEBUG_TEMPROOT", str(_MEMORY))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite", action="store_true", help="write what came into the transcripts; read the diff"
    )
    parser.addoption(
        "--no-forks", action="store_true", help="start each process of grampus from scratch"
    )


#: Packages that `make test` doesn't install.
_EXTRAS = ("grampus_raft", "jupyter_server", "mlflow", "nbformat", "onnxruntime", "playwright")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.tier == "quick":
        # A test that needs a marker then fails here as it would in a fresh clone.
        sys.modules.update(dict.fromkeys(filter(find_spec, _EXTRAS)))
    if hasattr(config, "workerinput"):
        own_mounts.enter()
    ledger_copies.install()
    certificate_cache.install()
    if not config.option.no_forks:
        forks = Forks()
        forks.install()
        config.add_cleanup(forks.close)


def pytest_collection_finish() -> None:
    """Lets garbage collections skip the modules of all tests. They took a tenth of the time."""
    garbage_collector.end_start()


_IS_CI = os.environ.get("CI") == "true"


def pytest_runtest_setup(item: pytest.Item) -> None:
    for requirement in requirements_of(item):
        if reason := requirement.missing():
            if _IS_CI:
                pytest.fail(reason, pytrace=False)
            pytest.skip(reason)


def _refuse_missing_import(report):
    """CI runs the quick tests before it installs the extras. A test that is skipped for the lack of
    one would never run."""
    if _IS_CI and report.skipped and "could not import" in str(report.longrepr):
        report.outcome = "failed"
        advice = "Give the test a marker from tests/support/requirements.py"
        report.longrepr = f"{report.longrepr[2]}. {advice}"


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_makereport():
    report = yield
    _refuse_missing_import(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Skips modules that cannot import what is missing."""
    report = yield
    _refuse_missing_import(report)
    if report.failed and not _IS_CI and collector.config.option.tier != "quick":
        for requirement in REQUIREMENTS.values():
            module = requirement.module
            if module and f"No module named '{module}'" in str(report.longrepr):
                report.outcome = "skipped"
                reason = requirement.missing()
                report.longrepr = (str(collector.path), 0, f"Skipped: {reason}")
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    skipped = [str(report.longrepr) for report in terminalreporter.stats.get("skipped", [])]
    for requirement in REQUIREMENTS.values() if skipped else ():
        reason = requirement.missing()
        count = sum(reason in text for text in skipped) if reason else 0
        if count:
            terminalreporter.write_line(
                f"SKIPPED: {requirement.tests} ({count} modules and tests): {reason}. "
                f"{requirement.advice}",
                yellow=True,
            )


@pytest.fixture(autouse=True)
def _forget_shared_graphs():
    """A graph lives until it is collected, and some tests patch what it is computed with."""
    if graph_cache := sys.modules.get("grampus.ledger.runs.graph_cache"):
        graph_cache._shared.clear()


@pytest.fixture(autouse=True, scope="module")
def _remove_guard_of_team_folders():
    """A worker in this process replaces the functions of `os`, which later files would notice."""
    yield
    guard = sys.modules.get("grampus.worker.teams.guard")
    if guard and guard.guard_team_folders.cache_info().currsize:
        for owner, name, stand_in in list(guard.make_stand_ins()):
            setattr(owner, name, inspect.unwrap(stand_in))
        guard.guard_team_folders.cache_clear()


@pytest.fixture(scope="module")
def eager_forks():
    """Makes the file's nodes fork Python attempts from the first one on."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TESTS_EAGER_FORKS", "1")
        yield


@pytest.fixture(scope="module")
def mlflow_forks(tmp_path_factory):
    """Lets the file's servers share one import of MLflow, which takes seconds."""
    folder = tmp_path_factory.mktemp("mlflow")
    path, script = str(folder / "s"), Path(__file__).parent / "support/shortcuts/fork_shortcuts.py"
    env = os.environ | {"MLFLOW_DISABLE_TELEMETRY": "true", "OMP_NUM_THREADS": "1"}
    with socket.create_server(path, family=socket.AF_UNIX) as listener:
        command = [sys.executable, "-P", "-Wignore", script, str(listener.fileno())]
        server = subprocess.Popen(
            command, cwd=folder, env=env, stdin=subprocess.PIPE, pass_fds=[listener.fileno()]
        )
    with server, pytest.MonkeyPatch.context() as patch:
        patch.setenv("TESTS_MLFLOW_FORKS", path)
        try:
            yield
            with socket.socket(socket.AF_UNIX) as last:
                last.connect(path)
            server.wait(90)
        finally:
            server.kill()
