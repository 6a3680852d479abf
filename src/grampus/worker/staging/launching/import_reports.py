"""Combines a module's source with what its attempts report, to decide what is preloaded for it."""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from grampus.domain.definition.import_path import IMPORT_PATH
from grampus.domain.definition.workflow_module import first_module
from grampus.domain.workflow import Python, Task
from grampus.tasks.launch import Plan, Process
from grampus.tasks.startup.import_check import ImportReport
from grampus.tasks.startup.import_variables import CHECKED_IMPORTS, IMPORT_REPORT
from grampus.tasks.startup.libraries import FOLDER, SLOW, is_read_on_load, package_of
from grampus.worker.process.warden_messages import WarmLibraries
from grampus.worker.staging.launching.preloading import SourceImports, find_imports

#: If a module's report is dropped, one more of its attempts starts cold.
MAX_REPORTS = 1024
_MAX_REPORT_BYTES = 1 << 16


class ImportReports:
    """Has a file for each module that needs an `ImportCheck`."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder.absolute()
        self._paths: dict[object, Path] = {}
        #: The indirect imports of each report so far. An attempt lists only unexpected ones.
        self._indirect: dict[Path, dict[str, None]] = {}
        with suppress(RecursionError):
            shutil.rmtree(folder, ignore_errors=True)

    def choose_libraries(
        self, plan: Plan, process: Process, bundle: str
    ) -> tuple[WarmLibraries | None, str]:
        """Returns what to preload, and what keeps it from being more. Adds the request for a check
        to the variables of `process`. Raises OSError."""
        task = plan.task
        assert isinstance(task.action, Python)
        first = first_module(task.action.call, task.env)
        if (found := imports_of(task, bundle)) is None:
            return None, ""
        imports, report, obstacle = found.imports, None, ""
        if found.needs_check:
            path = self._path_of((bundle, first, task.action.call.partition(":")[0], imports))
            report = _read(path)
            if report is not None and report.conflict:
                obstacle = f"its module {report.conflict} before it imports a library"
                imports, report = found.leading, ImportReport()
            else:
                indirect = self._indirect.setdefault(path, {})
                indirect |= dict.fromkeys(() if report is None else report.indirect)
                imports += tuple(indirect)
                process.env.update({IMPORT_REPORT: str(path), CHECKED_IMPORTS: " ".join(imports)})
        libraries = describe_libraries(plan, process, bundle, imports, is_shared=found.is_shared)
        if report is None:
            return replace(libraries, is_checked=not found.needs_check), obstacle
        return replace(libraries, changed=libraries.changed + report.variables), obstacle

    def _path_of(self, key: object) -> Path:
        if key not in self._paths:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            if len(self._paths) >= MAX_REPORTS:
                oldest = self._paths.pop(next(iter(self._paths)))
                self._indirect.pop(oldest, None)
                oldest.unlink(missing_ok=True)
            # It is random, because attempts of an earlier worker process may still write theirs.
            self._paths[key] = self._folder / os.urandom(8).hex()
        return self._paths[key]


def imports_of(task: Task, bundle: str) -> SourceImports | None:
    assert isinstance(task.action, Python)
    first = first_module(task.action.call, task.env)
    return find_imports(bundle, task.action.call, task.env.get(IMPORT_PATH, "."), first)


def describe_libraries(
    plan: Plan, process: Process, bundle: str, imports: tuple[str, ...], *, is_shared: bool
) -> WarmLibraries:
    own = tuple(name for name in plan.templated_env if not is_read_on_load(name))
    return WarmLibraries(
        imports,
        bundle,
        is_shared=is_shared,
        is_slow=any(package_of(each) in SLOW for each in imports),
        own_variables=tuple(name for name in own if name not in process.unrendered),
        changed=own if plan.task.cwd is None else (*own, FOLDER),
        python=process.python,
        watcher=process.watcher,
    )


def _read(path: Path) -> ImportReport | None:
    with suppress(OSError, msgspec.DecodeError), open(path, "rb") as file:
        return msgspec.json.decode(file.read(_MAX_REPORT_BYTES), type=ImportReport)
    return None
