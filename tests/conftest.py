"""Options and profiles of the tests."""

from __future__ import annotations

import os
import re
import signal
import sys
from collections.abc import Generator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from grampus.system import garbage_collector
from tests.forks import Forks
from tests.requirements import REQUIREMENTS, requirements_of

# Until `pytest_collection_finish`.
garbage_collector.begin_start()

_SLOW = [HealthCheck.too_slow, HealthCheck.data_too_large]
settings.register_profile("ci", deadline=None, suppress_health_check=_SLOW, max_examples=40)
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

if "TMPDIR" not in os.environ and _has_room(_MEMORY):
    os.environ.setdefault("PYTEST_DEBUG_TEMPROOT", str(_MEMORY))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite", action="store_true", help="write what came into the transcripts; read the diff"
    )
    parser.addoption(
        "--no-forks", action="store_true", help="start each process of grampus from scratch"
    )


_ALL_ARE_FAULTS = re.compile(r"^pytestmark = (\[[^]]*|.*)mark\.faults", re.MULTILINE)
#: Packages that `make test` does not install.
_ONLY_FOR_FAULTS = ("playwright", "pyspark")


def pytest_configure(config: pytest.Config) -> None:
    """Hides from `make test` what it lacks in a new clone, so that it has the same result there."""
    if config.option.markexpr == "not faults":
        sys.modules.update(dict.fromkeys(_ONLY_FOR_FAULTS))
    if not config.option.no_forks:
        forks = Forks()
        forks.install()
        config.add_cleanup(forks.close)


def _is_wanted(module: Path, markers: str) -> bool:
    if module.name.endswith("teeth.py"):
        # Planted bugs test the simulations, not the product. They belong to `make soak`.
        return False
    text = module.read_text()
    return (
        not _ALL_ARE_FAULTS.search(text) if markers == "not faults" else f"mark.{markers}" in text
    )


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skips modules and folders without any test that this target of `make` wants.
    Importing all modules takes each process of pytest ten seconds, and the `conftest.py` of a
    folder may import a package that is not installed."""
    markers = config.option.markexpr
    if markers not in ("faults", "not faults", "peers"):
        return None
    if collection_path.is_dir():
        modules = list(collection_path.rglob("test_*.py"))
    elif collection_path.suffix == ".py":
        modules = [collection_path]
    else:
        return None
    return None if any(_is_wanted(module, markers) for module in modules) else True


#: Folders whose tests take long on average, the longest first.
_SLOW_FOLDERS = ("acceptance", "browser", "simulation", "integration", "properties")


def _rank(module: Path) -> int:
    folder = module.parent.name
    return _SLOW_FOLDERS.index(folder) if folder in _SLOW_FOLDERS else len(_SLOW_FOLDERS)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Lets each process of xdist begin with slow tests and end with quick ones, because a slow one
    that is left would run alone at the end. At first, each process gets a part of the list, and
    all parts have the same number of tests. Leaves out what belongs to `make soak` and to
    `make test-peers`."""
    others = [] if "SOAK" in os.environ else ["more_seeds"]
    if config.option.markexpr in ("faults", "not faults"):
        others.append("peers")
    items[:] = [item for item in items if not any(map(item.get_closest_marker, others))]
    processes: int = getattr(config, "workerinput", {}).get("workercount", 1)
    if processes == 1:
        return
    modules: dict[Path, list[pytest.Item]] = {}
    for item in items:
        modules.setdefault(item.path, []).append(item)
    order = sorted(modules, key=_rank)
    order = [path for first in range(processes) for path in order[first::processes]]
    items[:] = [item for path in order for item in modules[path]]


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


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Skips modules that cannot import what is missing."""
    report = yield
    if report.failed and not _IS_CI:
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
