"""The pytest plugin behind `make test`, `make test-all`, `make test-peers` and `make soak`."""

import os
import time
import uuid
from collections import Counter, defaultdict

import pytest

from tests.support.requirements import REQUIREMENTS
from tests.tiers import manifest, rotation, selection
from tests.tiers.cpu_time import CpuTime
from tests.tiers.results import Result, Results, fingerprint

#: The markers by which tiers other than CI's find their files.
_SELECTING = {rotation.MARKER, *manifest.OUTSIDE_CI}
_REST = """\
Left to `make test-all`: the other packages' unit tests, crashes, clusters, browsers, models and
Airflow; also mypy, import-linter and the docs.
Left to `make test-peers`: tests with heavy programs such as Spark.
To run the tests of one subject from every tier: make test ONLY=word"""


def pytest_addoption(parser):
    group = parser.getgroup("tiers")
    group.addoption("--tier", choices=selection.TIERS, help="run the test files of this tier")
    group.addoption("--only", default="", help="with --tier: only paths and tests with this word")
    group.addoption(
        "--resume", action="store_true", help="skip files that have passed on this very tree"
    )


def pytest_configure(config):
    if not config.option.tier:
        if config.option.only or config.option.resume:
            raise pytest.UsageError("--only and --resume need --tier, such as --tier all")
        return
    if config.args_source == pytest.Config.ArgsSource.ARGS or config.option.setuponly:
        # A part of a file would count as the whole.
        raise pytest.UsageError("--tier runs whole files; select paths or tests with --only")
    plan = config.workerinput["plan"] if hasattr(config, "workerinput") else _plan(config)
    config.pluginmanager.register(TierRun(config, plan))


@pytest.hookimpl(wrapper=True)
def pytest_cmdline_main(config):
    """An error at the very end, such as a leaked file, belongs to no test. Any file of this run may
    have caused it, so none of them counts as passed."""
    try:
        return (yield)
    except Exception as error:
        if config.option.tier and not isinstance(error, pytest.UsageError):
            Results(config.rootpath).replace([])
        raise


def pytest_collection_modifyitems(config, items):
    if not config.option.tier and "SOAK" not in os.environ:
        items[:] = [item for item in items if not item.get_closest_marker("more_seeds")]


def _plan(config):
    """Selects the files. The main process does it once, and tells the others."""
    root, option = config.rootpath, config.option
    costs, results = manifest.read_durations(root), Results(root).latest()
    Results(root).replace(results.values())
    files = manifest.files_with(option.only, root) if option.only else manifest.files_of_tests(root)
    files = [file for file in files if selection.belongs_to(option.tier, file, root)]
    if option.only and not files:
        raise pytest.UsageError(f"no test of this tier has {option.only!r} in its path or its name")
    tree, passed = fingerprint(root), []
    if tree:
        # Passing with one choice of variants says nothing about another that you ask for.
        tree += os.environ.get("ROTATION", "")
    if option.resume and option.tier == "quick" and selection.has_ended(root, results, tree):
        Results(root).replace([])
    elif option.resume and os.environ.get("CI") != "true":
        passed = [file for file in files if selection.has_passed(results.get(file), tree)]
    rotates = option.tier in ("quick", "slow") and not option.only
    return {
        "turn": rotation.current_turn(root) if rotates else None,
        "files": selection.in_order(set(files) - set(passed), costs, results),
        "passed": len(passed),
        "tree": tree,
        "run": uuid.uuid4().hex[:8],
    }


class TierRun:
    """Runs the planned files in their order, and notes the outcome and the cost of each."""

    def __init__(self, config, plan):
        self._config, self._plan = config, plan
        self._root, self._option = config.rootpath, config.option
        self._is_main = not hasattr(config, "workerinput")
        worker = getattr(config, "workerinput", {"workerid": "gw0", "workercount": 1})
        #: How far into each folder this process begins to collect, from 0 to 1.
        self._start = int(worker["workerid"][2:]) / worker["workercount"]
        self._places = {self._root / file: place for place, file in enumerate(plan["files"])}
        self._folders = {folder for path in self._places for folder in path.parents}
        self._results = Results(self._root)
        self._cpu_time = CpuTime()
        config.add_cleanup(self._cpu_time.close)
        #: By file: the cases that CI runs, and what has run so far.
        self._cases_of_ci = defaultdict(set)
        self._finished = defaultdict(set)
        self._cpu, self._wall = Counter(), Counter()
        self._outcomes = {}
        #: In the main process: the files with a failure, a crash or an error on import.
        self._failed = set()

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node):
        node.workerinput["plan"] = self._plan

    def pytest_sessionstart(self):
        if self._is_main and self._plan["turn"] is not None:
            self._config.get_terminal_writer().line(
                f"Variants: ROTATION={self._plan['turn']}. To run every variant, set ROTATION=all."
            )
        if self._is_main and self._plan["passed"]:
            self._config.get_terminal_writer().line(
                f"Resuming. Files that have already passed on this tree: {self._plan['passed']}."
                f" To run them again, delete {self._results.path.relative_to(self._root)}."
            )

    def pytest_ignore_collect(self, collection_path):
        is_planned = collection_path in self._places or collection_path in self._folders
        return None if is_planned else True

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self, collector):
        """Each process begins with other files, so that in a fresh clone they share the work of
        compiling them. A module or folder that is skipped as a whole is noted here,
        because it has no cases."""
        report = yield
        if report.skipped:
            for file in self._plan["files"]:
                if (self._root / file).is_relative_to(collector.path):
                    self._note(file, "incomplete")
        if isinstance(collector, pytest.Directory):
            first = int(self._start * len(report.result))
            report.result[:] = report.result[first:] + report.result[:first]
        return report

    @pytest.hookimpl(wrapper=True)
    def pytest_collection_modifyitems(self, items):
        markers_by_file = defaultdict(set)
        left_out = rotation.left_out(items, self._plan["turn"])
        items[:] = [item for item in items if item.nodeid not in left_out]
        for item in items:
            file, markers = self._file_of(item), {marker.name for marker in item.iter_markers()}
            markers_by_file[file] |= markers & _SELECTING
            if markers.isdisjoint(manifest.OUTSIDE_CI):
                self._cases_of_ci[file].add(item.nodeid)
        for file, markers in markers_by_file.items():
            if markers and (hidden := markers - manifest.markers_of(file, self._root)):
                raise pytest.UsageError(
                    f"{file} gets the marker {min(hidden)} from elsewhere, so its tier wouldn't"
                    " find it; add that decorator to tests/tiers/manifest.py"
                )
            if not self._cases_of_ci[file]:
                self._note(file, "incomplete")
        result = yield
        items[:] = sorted(filter(self._is_wanted, items), key=lambda item: self._places[item.path])
        return result

    def _is_wanted(self, item):
        tier = self._option.tier
        if self._option.only not in item.nodeid:
            return False
        if item.get_closest_marker("peers"):
            return tier in ("peers", "all")
        if any(map(item.get_closest_marker, manifest.SOAK_MARKERS)):
            # Cases that are only for `make soak` run with ONLY if their file has no others.
            is_alone = not self._cases_of_ci[self._file_of(item)]
            return tier == "soak" or (tier == "all" and is_alone)
        return tier != "peers" or bool(item.get_closest_marker(rotation.MARKER))

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        file = self._file_of(item)
        cpu, wall = self._cpu_time.seconds(), time.monotonic()
        result = yield
        if item.nodeid in self._cases_of_ci[file]:
            self._cpu[file] += self._cpu_time.seconds() - cpu
            self._wall[file] += time.monotonic() - wall
            self._finished[file].add(item.nodeid)
            if self._finished[file] == self._cases_of_ci[file]:
                self._note(file, self._outcomes.get(file, "passed"))
        return result

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item):
        report = yield
        file = self._file_of(item)
        if report.failed:
            self._outcomes[file] = "failed"
            self._note(file, "failed")
        elif report.skipped and _lacks_something(report):
            self._outcomes.setdefault(file, "incomplete")
        return report

    def pytest_runtest_logreport(self, report):
        if report.failed:
            self._failed.add(report.nodeid.partition("::")[0])

    def pytest_collectreport(self, report):
        self.pytest_runtest_logreport(report)

    def _file_of(self, item):
        return item.path.relative_to(self._root).as_posix()

    def _note(self, file, outcome):
        cost = manifest.Cost(self._cpu[file], self._wall[file], len(self._cases_of_ci[file]))
        self._results.add(Result(file, self._plan["tree"], self._plan["run"], outcome, cost))

    def pytest_sessionfinish(self, session, exitstatus):
        if not self._is_main:
            return
        for file in self._failed.intersection(self._plan["files"]):
            self._note(file, "failed")
        if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and not self._plan["files"]:
            session.exitstatus = pytest.ExitCode.OK

    def _this_run(self):
        return [each for each in self._results.latest().values() if each.run == self._plan["run"]]

    @pytest.hookimpl(trylast=True)
    def pytest_unconfigure(self):
        """Writes below the last line of pytest."""
        if not self._is_main or self._option.collectonly:
            return
        write = self._config.get_terminal_writer().line
        cpu = sum(result.cost.cpu for result in self._this_run())
        if cpu:
            write(f"Tier {self._option.tier}: these tests took {cpu:,.0f} s of CPU time.")
        if self._option.tier == "quick" and not self._option.resume:
            write(_REST)


def _lacks_something(report):
    """Returns whether a test was skipped for the lack of a program that can be installed."""
    reasons = [requirement.missing() for requirement in REQUIREMENTS.values()]
    return any(reason and reason in str(report.longrepr) for reason in reasons)
