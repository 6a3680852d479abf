"""The pytest plugin that runs the files of an `Order`, and writes a record for each."""

from pathlib import Path

import msgspec
import pytest

from tests.tiers.release.records import Case, Record, Records, file_of
from tests.tiers.release.suites import job_name


class Order(msgspec.Struct):
    tree: str
    commit: str
    suite: str
    #: In the order in which they run.
    files: list[str]


def pytest_addoption(parser):
    parser.addoption("--release-order", type=str, help="a JSON file that says what to run")


def pytest_configure(config):
    order = msgspec.json.decode(Path(config.option.release_order).read_bytes(), type=Order)
    kind = CollectionRecorder if config.option.collectonly else FileRecorder
    config.pluginmanager.register(kind(config, order))


def _reason(report):
    if isinstance(report.longrepr, tuple):
        _path, _line, reason = report.longrepr
        return reason.removeprefix("Skipped: ")
    crash = getattr(report.longrepr, "reprcrash", None)
    text = crash.message if crash else report.longreprtext.rpartition("\n")[2]
    return text.partition("\n")[0][:300]


class CollectionRecorder:
    def __init__(self, config, order):
        self._records = Records(config.rootpath, order.tree, order.commit)
        self._record = Record(order.suite, order.tree)

    def pytest_itemcollected(self, item):
        markers = {marker.name for marker in item.iter_markers()}
        self._record.cases[item.nodeid] = Case(markers=tuple(sorted(markers)))

    def pytest_collection_finish(self):
        self._records.put(self._record)


class FileRecorder:
    """With xdist, one process runs a whole file, and writes its record."""

    def __init__(self, config, order):
        self._root, self._records = (
            config.rootpath,
            Records(config.rootpath, order.tree, order.commit),
        )
        self._files = {
            file: Record(job_name(order.suite, file), order.tree) for file in order.files
        }
        self._places = {self._root / file: place for place, file in enumerate(order.files)}
        self._folders = {folder for path in self._places for folder in path.parents}
        self._current = None

    def pytest_ignore_collect(self, collection_path):
        is_planned = collection_path in self._places or collection_path in self._folders
        return None if is_planned else True

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_make_collect_report(self, collector):
        report = yield
        if not report.passed:
            for file, record in self._files.items():
                if (self._root / file).is_relative_to(collector.path):
                    record.whole = Case(report.outcome, _reason(report))
        return report

    @pytest.hookimpl(wrapper=True)
    def pytest_collection_modifyitems(self, items):
        result = yield
        items.sort(key=lambda item: self._places[item.path])
        for item in items:
            self._files[file_of(item.nodeid)].cases[item.nodeid] = Case()
        for record in self._files.values():
            if not record.cases:
                self._records.put(record)
        return result

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        record = self._files[file_of(item.nodeid)]
        # This stays if the process dies or is interrupted.
        record.cases[item.nodeid] = Case("failed", "pytest ended during this test")
        self._records.put(record)
        self._current = case = Case("passed")
        result = yield
        record.cases[item.nodeid] = case
        self._records.put(record)
        return result

    def pytest_runtest_logreport(self, report):
        case = self._current
        if case and not report.passed and case.outcome != "failed":
            case.outcome, case.reason = report.outcome, _reason(report)
