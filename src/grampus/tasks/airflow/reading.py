"""Reads all DAG files of a folder, each in a fork with a deadline."""

from __future__ import annotations

import ast
import gc
import os
import signal
import sys
import tempfile
import time
import traceback
from collections import deque
from functools import cache, partial
from pathlib import Path
from typing import IO, Any, NamedTuple

import msgspec
import pendulum
from airflow.timetables.trigger import CronTriggerTimetable
from airflow.utils.file import list_py_file_paths
from msgspec.structs import replace

from grampus.clock import SystemClock
from grampus.domain.airflow.dates import first_other_tick, to_datetime, to_ms
from grampus.domain.airflow.facts import DagFacts, FileFacts, Finding, Timetable
from grampus.domain.airflow.imported_dags import (
    count_siblings,
    has_logic,
    with_findings,
    without_imported_dags,
)
from grampus.domain.airflow.tables import MINOR, likely_failures
from grampus.tasks.airflow.dag_params import describe_params
from grampus.tasks.airflow.describing import Lines, describe, options_digest, with_variables
from grampus.tasks.airflow.engine.attempt import Supervising
from grampus.tasks.airflow.hooks import uncalled_hooks, with_hooks
from grampus.tasks.airflow.image_paths import complete_home, uses_of_missing_homes
from grampus.tasks.airflow.library import version
from grampus.tasks.airflow.names import DAG, TaskGroup, conf
from grampus.tasks.airflow.parsing import BrokenFile, parse, record_origins, replace_schedule
from grampus.tasks.failure import one_line

_MAX_FORKS = 4
#: How long a fork may outlive Airflow's own import timeout, which reports the line.
_GRACE_S = 10


class _Fork(NamedTuple):
    name: str
    answer: IO[bytes]
    deadline: float


def read_folder(root: Path, supervisor: Supervising) -> list[FileFacts]:
    paths = list_py_file_paths(root / supervisor.settings.dags)
    # Airflow would follow the links, and list files twice.
    complete_home(root, supervisor.attempt.step.home, with_links=True)
    todo = deque(os.path.relpath(path, root) for path in paths)
    timeout = conf.getfloat("core", "dagbag_import_timeout")
    limit = timeout + _GRACE_S if timeout > 0 else 600
    forks: dict[int, _Fork] = {}
    found = []
    gc.freeze()
    while todo or forks:
        while todo and len(forks) < min(len(os.sched_getaffinity(0)), _MAX_FORKS):
            fork = _Fork(todo.popleft(), tempfile.TemporaryFile(), time.monotonic() + limit)
            forks[_start(fork, root, supervisor)] = fork
        time.sleep(0.002)
        for pid, fork in list(forks.items()):
            ended, status = os.waitpid(pid, os.WNOHANG)
            if ended:
                found.append(_collect(forks.pop(pid), os.waitstatus_to_exitcode(status), limit))
            elif time.monotonic() > fork.deadline:
                os.kill(pid, signal.SIGKILL)
    hooks = uncalled_hooks()

    def complete(dag: DagFacts) -> DagFacts:
        return with_hooks(_with_ticks_compared(dag), hooks)

    found = [replace(file, dags=tuple(map(complete, file.dags))) for file in found]
    return sorted(without_imported_dags(found), key=lambda file: file.path)


def _start(fork: _Fork, root: Path, supervisor: Supervising) -> int:
    sys.stdout.flush()
    if pid := os.fork():
        return pid
    try:
        try:
            answer = msgspec.json.encode(_read_file(root, fork.name, supervisor))
        except Exception as error:
            traceback.print_exc()
            answer = msgspec.json.encode(FileFacts(fork.name, error=Finding(one_line(error))))
        fork.answer.write(answer)
        fork.answer.flush()
        sys.stdout.flush()
    finally:
        os._exit(0)


def _collect(fork: _Fork, code: int, limit: float) -> FileFacts:
    with fork.answer as answer:
        answer.seek(0)
        try:
            return msgspec.json.decode(answer.read(), type=FileFacts)
        except msgspec.ValidationError as error:
            return FileFacts(fork.name, error=Finding(f"an argument has the wrong type: {error}"))
        except msgspec.DecodeError:
            text = f"importing it ended the process with exit code {code}"
            if time.monotonic() > fork.deadline:
                text = f"importing it takes over {limit:.0f} seconds: move slow code into tasks"
            return FileFacts(fork.name, error=Finding(text))


def _read_file(root: Path, name: str, supervisor: Supervising) -> FileFacts:
    path, missing = root / name, supervisor.missing_variables
    lines, origins = _record_lines(str(path)), record_origins(root)
    try:
        dags = parse(root / supervisor.settings.dags, path)
    except BrokenFile as error:
        text = supervisor.refusal or error.cause.replace(f"{root}/", "")
        if missing and f"Variable {missing[-1]} " in text:
            text = (
                f"the variable {missing[-1]} isn't set, or {supervisor.attempt.spec.workflow} may"
                " not read it: add it with `grampus variable put` or `grampus import airflow`"
            )
        return FileFacts(name, error=Finding(text, error.line))
    if supervisor.refusal:
        return FileFacts(name, error=Finding(supervisor.refusal))
    module = ast.parse(path.read_bytes() if path.suffix == ".py" else "")
    find = partial(likely_failures, library=version())
    facts = [_describe(dags[each], lines, supervisor) for each in sorted(dags)]
    facts = with_findings(facts, module, find)
    facts = [replace(dag, origin=origins.get(id(dags[dag.id]), "")) for dag in facts]
    facts = [replace(dag, dag_count=count_siblings(dag.id, dags, origins)) for dag in facts]
    mask = supervisor.cluster.masked
    facts = [replace(dag, params=describe_params(dags[dag.id], mask)) for dag in facts]
    homes = uses_of_missing_homes(root, path) if facts else {}
    return FileFacts(
        name,
        tuple(facts),
        missing=_without_caches(missing),
        missing_homes=homes,
        has_logic=has_logic(module),
    )


def _without_caches(variables: list[str]) -> tuple[str, ...]:
    """Leaves out those in which Cosmos keeps what it has read from the project's own files."""
    return tuple(x for x in dict.fromkeys(variables) if not x.startswith("cosmos_cache__"))


def _describe(dag: Any, lines: Lines, supervisor: Supervising) -> DagFacts:
    settings = supervisor.settings
    replace_schedule(dag, settings)
    try:
        facts = describe(dag, lines, SystemClock().now())
    except Exception as error:  # The file's other DAGs can still be deployed.
        traceback.print_exc()
        line = lines.get((dag.dag_id, ""))
        return DagFacts(dag.dag_id, (), line, findings=(Finding(one_line(error), line),))
    read = _without_caches(sorted(supervisor.cluster.variables))
    facts = replace(facts, options=options_digest(facts))
    if read:
        facts = with_variables(facts, dag, read)
    return replace(facts, is_rescheduled=dag.dag_id in settings.schedules)


def _record_lines(file: str) -> Lines:
    """Returns a table that gets the line of each DAG and task that the file then creates."""
    lines: dict[tuple[str, str], int | None] = {}
    create_root, add_task = TaskGroup.create_root, DAG.add_task

    def current_line() -> int | None:
        frames = traceback.walk_stack(sys._getframe())
        return next((line for frame, line in frames if frame.f_code.co_filename == file), None)

    def create_and_record(dag: Any) -> Any:
        lines[dag.dag_id, ""] = current_line()
        return create_root(dag)

    def add_and_record(dag: Any, task: Any) -> None:
        add_task(dag, task)
        lines.setdefault((dag.dag_id, task.task_id), current_line())

    TaskGroup.create_root, DAG.add_task = staticmethod(create_and_record), add_and_record
    return lines


def _with_ticks_compared(dag: DagFacts) -> DagFacts:
    if dag.timetable and dag.timetable.cron and (text := _other_tick(dag.timetable)):
        serious = _other_tick(dag.timetable, by_clock=True)
        finding = Finding(serious or text, dag.line, "", "other_ticks" if serious else MINOR)
        return replace(dag, findings=(*dag.findings, finding))
    return dag


@cache
def _other_tick(timetable: Timetable, *, by_clock: bool = False) -> str:
    theirs = CronTriggerTimetable(timetable.cron, timezone=timetable.tz)

    def next_of_airflow(after: int) -> int:
        return to_ms(theirs._get_next(pendulum.instance(to_datetime(after))))

    now = SystemClock().now() // 60_000 * 60_000
    return first_other_tick(timetable, next_of_airflow, now, by_clock=by_clock)
