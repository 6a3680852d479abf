"""The entry points for the runner and the fork server.

The other modules import Airflow, so they are imported only after `_load` has configured it.
"""

from __future__ import annotations

import os
import sys
import traceback
from functools import cache, partial
from pathlib import Path
from typing import Any

import msgspec

from grampus.clock import SystemClock
from grampus.domain.airflow.facts import Settings
from grampus.tasks.airflow import library
from grampus.tasks.airflow.airflow_2.library import load_airflow_2
from grampus.tasks.airflow.engine.attempt import Attempt, Outcome
from grampus.tasks.airflow.image_paths import complete_home, warn_of_other_home
from grampus.tasks.airflow.links import link_to_console
from grampus.tasks.airflow.own_version import OwnVersion, deploy_again
from grampus.tasks.airflow.secrets_backends import watch_backends
from grampus.tasks.airflow.virtualenvs import share_packages
from grampus.tasks.failure import TaskFailure, one_line
from grampus.tasks.reports.run_warnings import warn


@cache
def _load() -> None:
    if library.is_airflow_2():
        library.hide_worker_packages()
        load_airflow_2()
    else:
        library.load_airflow_3()


def warm_up() -> None:
    """Loads everything that attempts share, without running any of the user's code."""
    _load()
    from grampus.tasks.airflow import parsing, reading, runtime  # noqa: F401

    library.import_providers()
    parsing.unnamed_roots()
    runtime.rehearse()


def run(attempt: Attempt) -> Outcome:
    settings = msgspec.convert(attempt.step.settings, Settings)
    library.check_version(settings)
    root = Path(attempt.spec.bundle or ".").absolute()
    # Without a fork server, importing Airflow may need the project's code: an XCom backend, say.
    library.import_from(root, settings)
    if own := OwnVersion.of_attempt(root):
        library.import_from(own.code, settings)  # For modules that a deployment has removed.
        own.pin_modules()
        own.pin_templates()
    if attempt.step.file:
        complete_home(root, attempt.step.home, with_links=own is None)
    _load()
    from grampus.tasks.airflow import names, parsing, reading, runtime

    library.add_own_sections()
    library.export_paths(root, settings)
    watch_backends(names.conf, attempt.cluster)
    if own and attempt.step.home:
        attempt.cluster.on_read = cache(partial(warn_of_other_home, root, attempt.step.home))
        for name in attempt.spec.task.env:  # Their values may be secrets.
            attempt.cluster.on_read(f"environment variable {name}", os.environ.get(name, ""))
    if not attempt.step.file:
        _check_library()
    supervisor = runtime.Supervisor(attempt, settings)
    supervisor.install()
    link_to_console(runtime.TaskInstance, attempt, supervisor.runs)
    parsing.enter(root, settings)
    if not attempt.step.file:
        library.import_providers()
        files = reading.read_folder(root, supervisor)
        files = [msgspec.structs.replace(file, library=library.version()) for file in files]
        return Outcome("success", xcom={"files": msgspec.json.decode(msgspec.json.encode(files))})
    dag = parsing.deployed_dag(root, attempt.step, settings)
    if settings.options:
        _compare_options(dag, settings)
        if own and (added := own.generated_dag_files(settings.dags, parsing.may_have_dags)):
            warn(f"a task has written {added[0]}, which may have undeployed DAGs: {deploy_again()}")
    if attempt.step.role == "callbacks":
        return runtime.run_callbacks(dag, supervisor)
    task = dag.task_dict[attempt.step.task]
    share_packages()
    if attempt.killed:
        runtime.report_retry(task, supervisor)
    return runtime.run_task(task, supervisor)


def _compare_options(dag: Any, settings: Settings) -> None:
    from grampus.tasks.airflow.describing import describe, options_digest

    if options_digest(describe(dag, {}, SystemClock().now())) != settings.options:
        warn(
            "the DAG's schedule, operators, retries or limits have changed since it was deployed:"
            f" {deploy_again()}"
        )


def _check_library() -> None:
    """Runs a trivial task, so that packages that don't work fail the deployment."""
    from grampus.tasks.airflow import runtime

    if "AIRFLOW__CORE__XCOM_BACKEND" in os.environ or "airflow_local_settings" in sys.modules:
        return  # The task would write to that backend, or violate a cluster policy.
    try:
        reason = runtime.rehearse()
    except Exception as error:
        traceback.print_exc()
        reason = one_line(error)
    if reason:
        raise TaskFailure(f"a trivial task fails with Airflow {library.version()}: {reason}")
