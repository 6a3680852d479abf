"""The conditions and the short steps of `SURROUNDINGS` in `runner.py`.

A step imports what only some tasks need when it runs. Longer steps have modules of their own.
"""

from __future__ import annotations

import io
import os
import sys
from collections.abc import Callable
from typing import Any

from grampus.domain.definition.import_path import import_path
from grampus.domain.tracking.mlflow_address import OFFER_VARIABLE, URI_VARIABLE, client_variables
from grampus.domain.workflow import Python
from grampus.tasks.cache.hints import watch_imports
from grampus.tasks.own_temporary import enter_temporary_folder
from grampus.tasks.secret_values import receive_secrets
from grampus.tasks.spec import runs_batch
from grampus.tasks.startup.host import Host
from grampus.tasks.startup.own_layer import enter_layer

_BOOT = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "boot.py")
UNLISTABLE = "_GRAMPUS_UNLISTABLE"

Condition = Callable[[Host], bool]


def has(*options: str) -> Condition:
    """Returns the condition that a task sets one of these options."""
    return lambda host: any(getattr(host.spec.task, option) for option in options)


def has_variable(name: str) -> Condition:
    return lambda host: bool(os.environ.get(name))


def has_bundle(host: Host) -> bool:
    return host.spec.bundle is not None


def on_worker(host: Host) -> bool:
    """`local()` and `run debug` prepare their own process, and want the result itself."""
    return host.is_on_worker


def is_function(host: Host) -> bool:
    """Airflow's tasks don't count, because Airflow imports their files and sets up their logs."""
    return isinstance(host.spec.task.action, Python) and host.spec.task.airflow is None


def is_new_batch(host: Host) -> bool:
    """With `reuse: true`, seeds carry over. With `reuse: run`, the process notes them itself."""
    assert isinstance(host.spec.task.action, Python)
    is_imported = host.spec.task.action.call.partition(":")[0] in sys.modules
    return host.hooks is None and not is_imported and runs_batch(host.spec)


def connect_mlflow(host: Host) -> None:
    """An import in a shared process may have named another server."""
    offer = os.environ[OFFER_VARIABLE]
    if os.environ.get(URI_VARIABLE, offer).endswith(offer.rpartition("@")[2]):
        os.environ.update(client_variables(offer))


def prepare_process(host: Host) -> None:
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper) and not stream.line_buffering:
            # A file name that is not UTF-8 must not make `print` fail.
            stream.reconfigure(line_buffering=True, errors="backslashreplace")
    # A warm attempt has no main file. Some libraries take that for an interactive session.
    vars(sys.modules["__main__"]).setdefault("__file__", _BOOT)
    sys.argv = [host.spec.task.name]


def move_to_temporary_folder(host: Host) -> None:
    enter_temporary_folder(host.spec.task.env, is_shared=host.hooks is not None)


def move_to_layer(host: Host) -> None:
    task = host.spec.task
    is_same_python = isinstance(task.action, Python) and task.python is None
    enter_layer(task.env, is_shared=host.hooks is not None, is_same_python=is_same_python)


def take_secrets(host: Host) -> None:
    receive_secrets(int(os.environ.pop("GRAMPUS_SECRETS")))


def set_up_logging(host: Host) -> None:
    from grampus.tasks.reports.stream_order import ORDER_RECORDER
    from grampus.tasks.startup.default_logging import DEFAULT_LOGGING

    DEFAULT_LOGGING.install()
    ORDER_RECORDER.start(os.environ["GRAMPUS_OUTPUT"])


def limit_exit(host: Host, run: Callable[[], int]) -> int:
    """After a failure, an exit handler may wait for the other members, which wait for this one."""
    if code := run():
        import faulthandler

        # This timer needs no GIL, and shows where the process was stuck.
        faulthandler.dump_traceback_later(max(host.spec.task.grace, 1) / 1000, exit=True, file=2)
    return code


def flush_metrics(host: Host, run: Callable[[], int]) -> int:
    """A warm or reused process doesn't call the functions of `atexit` after each attempt."""
    code = run()
    if metrics := sys.modules.get("grampus.tasks.tracking.metric_writer"):
        metrics.flush()
    return code


def note_start_folder(host: Host) -> None:
    host.start_folder = os.getcwd()


def watch_driver(host: Host, run: Callable[[], Any]) -> Any:
    from grampus.tasks.dynamic.attempt import driving

    with driving(host.spec):
        return run()


def set_import_path(host: Host) -> None:
    assert host.spec.bundle is not None
    folders = import_path(host.spec.bundle, host.spec.task.env)
    is_set_up = host.hooks is not None and host.hooks.has_import_path
    if sys.path[: len(folders)] != folders and not is_set_up:
        sys.path[:0] = folders


def mark_imports(host: Host) -> None:
    assert host.spec.bundle is not None
    watch_imports(host.spec.bundle)


def watch_listings(host: Host) -> None:
    from grampus.tasks.startup import refused_listings

    refused_listings.watch_listings(os.environ[UNLISTABLE])


def import_module(host: Host) -> None:
    assert isinstance(host.spec.task.action, Python)
    host.import_module(host.spec.task.action)
