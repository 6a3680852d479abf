"""Gives each of the `KINDS` in `runner.py` what it needs from the host, and imports its code."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any

from grampus.domain.workflow import Http, Notebook, Python, Score, Shell, Sql, Wait
from grampus.tasks.changes.objects import SCALARS
from grampus.tasks.kinds import python
from grampus.tasks.startup.host import Host

Scope = dict[str, Any]


def run_airflow(host: Host, action: Python, scope: Scope) -> Any:
    return python.find(action.call)(host.spec)


def run_dynamic(host: Host, action: Python, scope: Scope) -> Any:
    return host.run_dynamic(action)


def run_batch(host: Host, action: Python, scope: Scope) -> Any:
    from grampus.tasks.batch.calls import BatchCalls

    calls = BatchCalls(host.spec, host.function(action), host.hooks, host.checks())
    return calls.run_in_graph(action, scope)


def run_function(host: Host, action: Python, scope: Scope) -> Any:
    with (checks := host.checks()).joins():
        arguments = python.arguments_of(action, scope)
    return python.call(host.function(action), arguments, host.hooks, checks)


def run_with_arguments(host: Host, arguments: Mapping[str, Any]) -> Any:
    """Does the same as `run_function`, in a fork whose shim has computed the arguments."""
    assert isinstance(host.spec.task.action, Python)
    is_plain = not host.spec.later_uses and SCALARS.issuperset(map(type, arguments.values()))
    checks = None if is_plain else host.checks()
    return python.call(host.function(host.spec.task.action), arguments, host.hooks, checks)


def run_shell(host: Host, action: Shell, scope: Scope) -> Any:
    host.record_inputs(scope)
    return host.run_shell(action, scope)


def run_sql(host: Host, action: Sql, scope: Scope) -> Any:
    host.record_inputs(scope)
    from grampus.tasks.kinds import sql

    folder, kept = host.folder_of(action.file), host.spec.writes.values()
    return sql.run(action, scope, folder, host.owns_process, kept)


def run_http(host: Host, action: Http, scope: Scope) -> Any:
    host.record_inputs(scope)
    from grampus.tasks.kinds import http

    return http.run(action, scope, host.spec.task.timeout)


def run_notebook(host: Host, action: Notebook, scope: Scope) -> Any:
    host.record_inputs(scope)
    from grampus.tasks.kinds import notebook
    from grampus.tasks.notebook.with_secrets import with_secrets

    spec, folder = host.spec, host.folder_of(action.file)
    content = notebook.read_note(action, spec, folder)
    run = partial(notebook.run, action, scope, content, folder, spec.kernel)
    run = partial(with_secrets, spec.task, host.secrets(), run)
    if not action.report:
        return run()
    from grampus.tasks.notebook.report import with_report

    return with_report(run, host.start_folder)


def run_score(host: Host, action: Score, scope: Scope) -> Any:
    return host.run_score(action, scope)


def run_wait(host: Host, action: Wait, scope: Scope) -> Any:
    from grampus.tasks.kinds import wait

    return wait.run(action, scope, host.spec.seen)
