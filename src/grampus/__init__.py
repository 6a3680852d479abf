"""Grampus runs workflows on a self-contained cluster.

    from grampus import Client, task, workflow

    @task
    def greet(name: str) -> str:
        return f"hello {name}"

    @workflow
    def hello(name: str = "world"):
        greet(name)

    if __name__ == "__main__":
        hello.local(name="Ada")  # in this process
        Client().start(hello, {"name": "Ada"}, wait=True)  # on a node, see `grampus up`

Declare a workflow with `workflow`, and its tasks with `task`, `shell`, `http`, `sql`, `notebook`,
`score`, `wait` and `sleep`. `approve` asks a person for approval, and `start` runs another
workflow. To branch on how other tasks ended, use `either`, `failed`, `ended`, `state` and
`default`. `at_publish` marks code that is meant to run only when you publish.

`@workflow(dynamic=True)` runs as plain Python on real results. See `Future`, `now`, `TaskFailed`
and `Cancelled`.

Schedule a workflow with `cron`, `every`, `after` or `on_event`. Configure retries with `Retry`, and
alerts with `Notify` and `Deadline`.

Inside a task, `context()` describes the current attempt, `log_metric` and `log_metrics` record
metrics, `models` adds and loads models, and `fetch_folder` downloads stored files. `files` passes
one task's files to another.

`service` declares a long-running program, and `model_service` serves a model. `Client` starts and
controls runs and services. Errors are subclasses of `GrampusError`, in `grampus.errors`.

The manual is installed with this package, in `manual/docs`. `grampus --help` prints its path.
"""

from __future__ import annotations

import importlib
import os
import sys

TYPE_CHECKING = False  # Importing `typing` would take longer than all the rest here.
if TYPE_CHECKING:
    from grampus.errors import GrampusError, InvalidInput
    from grampus.sdk import task_models as models
    from grampus.sdk.approvals import approve
    from grampus.sdk.at_publish import at_publish
    from grampus.sdk.calls import http, notebook, score, shell, sleep, sql, wait
    from grampus.sdk.client import Client
    from grampus.sdk.context import Context, context
    from grampus.sdk.declarations.start import start
    from grampus.sdk.declarations.timing import after, cron, every, on_event, template
    from grampus.sdk.declarations.upstream import default, either, ended, failed, files, state
    from grampus.sdk.declare import Retry, task
    from grampus.sdk.dynamic.current import now
    from grampus.sdk.dynamic.futures import Cancelled, Future, TaskFailed
    from grampus.sdk.fetched_folders import fetch_folder
    from grampus.sdk.flow import Deadline, Notify, workflow
    from grampus.sdk.service_declarations.model_service import model_service
    from grampus.sdk.service_declarations.service import service
    from grampus.sdk.stop_notice import should_stop
    from grampus.tasks.failure import NotYet
    from grampus.tasks.tracking.metric_writer import log_metric, log_metrics

__all__ = [
    "Cancelled",
    "Client",
    "Context",
    "Deadline",
    "Future",
    "GrampusError",
    "InvalidInput",
    "NotYet",
    "Notify",
    "Retry",
    "TaskFailed",
    "after",
    "approve",
    "at_publish",
    "context",
    "cron",
    "default",
    "either",
    "ended",
    "every",
    "failed",
    "fetch_folder",
    "files",
    "http",
    "log_metric",
    "log_metrics",
    "model_service",
    "models",
    "notebook",
    "now",
    "on_event",
    "score",
    "service",
    "shell",
    "should_stop",
    "sleep",
    "sql",
    "start",
    "state",
    "task",
    "template",
    "wait",
    "workflow",
]

#: The module of each public name.
_MODULES = {
    "Cancelled": "grampus.sdk.dynamic.futures",
    "Client": "grampus.sdk.client",
    "Context": "grampus.sdk.context",
    "Deadline": "grampus.sdk.flow",
    "Future": "grampus.sdk.dynamic.futures",
    "GrampusError": "grampus.errors",
    "InvalidInput": "grampus.errors",
    "NotYet": "grampus.tasks.failure",
    "Notify": "grampus.sdk.flow",
    "Retry": "grampus.sdk.declare",
    "TaskFailed": "grampus.sdk.dynamic.futures",
    "after": "grampus.sdk.declarations.timing",
    "approve": "grampus.sdk.approvals",
    "at_publish": "grampus.sdk.at_publish",
    "context": "grampus.sdk.context",
    "cron": "grampus.sdk.declarations.timing",
    "default": "grampus.sdk.declarations.upstream",
    "either": "grampus.sdk.declarations.upstream",
    "ended": "grampus.sdk.declarations.upstream",
    "every": "grampus.sdk.declarations.timing",
    "failed": "grampus.sdk.declarations.upstream",
    "fetch_folder": "grampus.sdk.fetched_folders",
    "files": "grampus.sdk.declarations.upstream",
    "http": "grampus.sdk.calls",
    "log_metric": "grampus.tasks.tracking.metric_writer",
    "log_metrics": "grampus.tasks.tracking.metric_writer",
    "model_service": "grampus.sdk.service_declarations.model_service",
    "models": "grampus.sdk.task_models",
    "score": "grampus.sdk.calls",
    "service": "grampus.sdk.service_declarations.service",
    "shell": "grampus.sdk.calls",
    "notebook": "grampus.sdk.calls",
    "now": "grampus.sdk.dynamic.current",
    "on_event": "grampus.sdk.declarations.timing",
    "should_stop": "grampus.sdk.stop_notice",
    "sleep": "grampus.sdk.calls",
    "wait": "grampus.sdk.calls",
    "sql": "grampus.sdk.calls",
    "start": "grampus.sdk.declarations.start",
    "state": "grampus.sdk.declarations.upstream",
    "task": "grampus.sdk.declare",
    "template": "grampus.sdk.declarations.timing",
    "workflow": "grampus.sdk.flow",
}


def __getattr__(name: str) -> object:
    """Imports a public name when it is first used, so that `import grampus` is fast."""
    module = _MODULES.get(name)
    if module is None:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    found = importlib.import_module(module)
    value: object = found if name == "models" else getattr(found, name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return sorted([*globals(), *__all__])


def _hand_over() -> None:
    """In an attempt, replaces this package with the worker's copy of the release that started it.

    An environment with a Grampus of its own keeps that. See `system/kept_release.py`, which can't
    be imported before this is settled."""
    copy = os.environ.get("_GRAMPUS_RELEASE")
    packages, here = f"{copy}/site-packages", os.path.dirname(__file__)
    wanted = f"{packages}/grampus"
    if not copy or here == wanted or (here := os.path.realpath(here)) == wanted:
        return
    try:
        with open(f"{copy}/origin", "rb") as file:
            installed = os.fsdecode(file.readline().rstrip(b"\n"))
    except OSError:
        return  # An image sees the copy at another path.
    is_other_copy = here.startswith(os.path.dirname(copy) + "/")
    if (here == installed or is_other_copy) and os.path.isfile(f"{wanted}/__init__.py"):
        from importlib.util import module_from_spec, spec_from_file_location

        spec = spec_from_file_location(__name__, f"{wanted}/__init__.py")
        assert spec is not None
        assert spec.loader is not None
        package = module_from_spec(spec)
        spec.loader.exec_module(package)
        sys.modules[__name__] = package
        sys.path.append(packages)  # multiprocessing passes the path on to its children.


_hand_over()
